package mover

import (
	"slices"

	"weida/broker/control"
)

// A message needs a move for each of its targets, and each step routes it again. With thousands of targets, that would
// hold the registry's lock for most of the time. A Mover therefore keeps wide routes until the registry changes.

const (
	// wideMin is the number of targets from which a route is kept.
	wideMin = 64
	// keptTargetsMax bounds the memory of the kept routes.
	keptTargetsMax = 1 << 16
)

// wideRoutes is what a Mover has read from one version of the registry.
type wideRoutes struct {
	basis      wideBasis
	byKeys     map[routedBy]*deadLetterRoute
	last       *deadLetterRoute
	targets    int             // the size of byKeys
	sufficient map[uint64]bool // by the uid of a queue that has copies
}

// wideBasis is what a route depends on, apart from its message.
type wideBasis struct {
	version    uint64
	policy     control.DeliveryPolicy
	replicas   int
	durability control.Durability
}

// renew forgets the routes of another basis.
func (w *wideRoutes) renew(basis wideBasis) {
	if w.byKeys == nil || w.basis != basis || w.targets > keptTargetsMax {
		*w = wideRoutes{basis: basis, byKeys: make(map[routedBy]*deadLetterRoute), sufficient: make(map[uint64]bool)}
	}
}

// keep remembers a route if it is wide. It returns an equal route, which the keys of a fanout all share.
func (w *wideRoutes) keep(keys routedBy, route *deadLetterRoute) *deadLetterRoute {
	if route.why != nil || route.requesters != nil || len(route.targets) < wideMin {
		return route
	}
	same := func(a, b deadLetterTarget) bool {
		return a.Metadata.UID == b.Metadata.UID && a.hashed == b.hashed && a.behindDelay == b.behindDelay
	}
	if w.last == nil || !slices.EqualFunc(w.last.targets, route.targets, same) {
		w.last = route
		w.targets += len(route.targets)
	}
	w.targets++
	w.byKeys[keys] = w.last
	return w.last
}
