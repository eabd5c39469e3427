package operations

import (
	"context"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/session/exchange"
	"weida/internal/host/wait"
)

// A node that cannot reach the control leader borrows the registry of a node that can, and routes by that.

// borrowAfter is how long a node waits for a control leader whose link seems to be up.
const borrowAfter = exchange.RoutesAge / 2

// loan is the answer to a node that has a version of the registry.
type loan struct {
	Current  bool   `json:"current"`            // the lender has caught up with the control leader
	Snapshot []byte `json:"snapshot,omitempty"` // only if the lender has a later version
}

var lendRegistry = nodeFunc("lendRegistry",
	func(o *Node, ctx context.Context, version uint64) (l loan, _ error) {
		if l.Current = o.cluster.CatchUp(ctx); !l.Current {
			return l, nil
		}
		var encode func() []byte
		o.registry.Read(func(s *control.State) {
			o.loanEnds.Store(new(time.Now().Add(exchange.RoutesAge)))
			if s.Version() > version {
				encode = s.Snapshotter()
			}
		})
		if encode != nil {
			l.Snapshot = encode()
		}
		return l, nil
	})

// awaitBorrowers waits until no node routes by what this one has lent so far. The node that has changed a binding may
// have no link to them.
func (o *Node) awaitBorrowers(ctx context.Context) {
	if end := o.loanEnds.Load(); end != nil {
		wait.Sleep(ctx, time.Until(*end))
	}
}

// CatchUpOrBorrow implements exchange.Options.CatchUp.
func (o *Node) CatchUpOrBorrow(ctx context.Context) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	delay := borrowAfter
	if !o.reachesControlLeader() {
		delay = 0
	}
	var borrowed atomic.Bool
	timer := time.AfterFunc(delay, func() {
		askAll(o.others(), func(lender *control.Node) none {
			if o.borrowFrom(ctx, lender.Number()) {
				borrowed.Store(true)
				cancel()
			}
			return none{}
		})
	})
	defer timer.Stop()
	return o.cluster.CatchUp(ctx) || borrowed.Load()
}

// borrowFrom reports whether this node now has all that the control leader had at the time of the call.
func (o *Node) borrowFrom(ctx context.Context, lender uint64) bool {
	var version uint64
	o.registry.ReadNewest(func(s *control.State) { version = s.Version() })
	l, err := lendRegistry.on(ctx, o, lender, version)
	if ctx.Err() == nil && o.reaches(lender) {
		o.loanFailed.Store(err != nil) // as for a snapshot that exceeds the size of a reply
	}
	return err == nil && l.Current && (l.Snapshot == nil || o.registry.Borrow(l.Snapshot) == nil)
}

// MayMissBindings implements exchange.Options.CutOff. With links to a majority, the node reaches a lender if the
// control group has a leader.
func (o *Node) MayMissBindings() bool {
	if !o.IsCutOff() {
		return false
	}
	others := o.others()
	lost := 0
	for i := range others {
		if !o.reaches(others[i].Number()) {
			lost++
		}
	}
	return 2*lost > len(others) || o.loanFailed.Load()
}
