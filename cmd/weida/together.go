package main

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"sync"

	"weida/broker/wire"
)

// A change takes a flush on a majority of the nodes, and changes that come together share it. So of a long list
// several are asked for at a time.
const (
	// singlyFirst are asked for one after the other: the ids of a short list are in its order, and a node that refuses
	// everything is not asked much.
	singlyFirst = 16
	// togetherMax is how many are asked for at a time after that; half of what a node takes.
	togetherMax = 64
)

// independent is how many of all, from the one at from on, may be asked for together: they are of one kind, for a
// connector needs its queue, and no name stands twice.
func independent(all []*manifest, from int) int {
	if from < singlyFirst {
		return 1
	}
	next := all[from:min(from+togetherMax, len(all))]
	for n, m := range next {
		if m.kind != next[0].kind || slices.ContainsFunc(next[:n], func(o *manifest) bool { return o.name == m.name }) {
			return n
		}
	}
	return len(next)
}

// reply is what one request ended with.
type reply struct {
	item *item
	err  error
}

// together asks for all of list at once, and returns the replies in its order. What the node did not take, as
// when others ask for much as well, is asked for again by itself, until that does not help.
func together[T any](a *api, list []T, ask func(*api, T) (*item, error)) []reply {
	replies := make([]reply, len(list))
	var others sync.WaitGroup
	for i := 1; i < len(list); i++ {
		own := &api{bases: slices.Clone(a.bases), http: a.http} // each goes on to the next node by itself
		others.Go(func() { replies[i].item, replies[i].err = ask(own, list[i]) })
	}
	replies[0].item, replies[0].err = ask(a, list[0])
	others.Wait()
	for i := range replies {
		if r := &replies[i]; len(list) > 1 && r.notTaken() {
			if r.item, r.err = ask(a, list[i]); r.notTaken() {
				break
			}
		}
	}
	return replies
}

// notTaken says that a change is certainly not made, and not for a fault of its own.
func (r *reply) notTaken() bool {
	refused, ok := errors.AsType[*apiError](r.err)
	return ok && refused.code() == wire.NotCommitted
}

// listing is resources as they were last listed, by uid. To show one resource a node asks all others for all they have,
// so who waits for many takes lists from the one node.
type listing map[uint64]*item

// done is the function of that name, where left resources are still to be waited for.
func (l listing) done(ctx context.Context, a *api, asked *item, left int) (*item, error) {
	tries := 0
	err := poll(ctx, func() (bool, error) {
		if tries++; l[asked.Metadata.UID].fulfils(asked) || left == 1 || tries > patienceTold {
			return true, nil
		}
		items, _, err := a.pages(ctx, kindOf(asked.Kind), url.Values{"local": {"1"}})
		for _, it := range items {
			l[it.Metadata.UID] = it
		}
		return l[asked.Metadata.UID].fulfils(asked), err
	})
	if it := l[asked.Metadata.UID]; err != nil || it.fulfils(asked) {
		return it, err
	}
	return done(ctx, a, asked) // which says why it takes so long
}
