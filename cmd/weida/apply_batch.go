package main

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"sync"

	"weida/broker/control"
	"weida/broker/wire"
)

// Each change costs a flush on a majority of nodes, and concurrent changes share one. Long lists are therefore sent in
// parallel batches.
const (
	// sequentialFirst is the number of resources sent one at a time before batching starts. A short list thus gets its
	// ids in order, and a node that refuses everything gets few requests.
	sequentialFirst = 16
	// batchMax is the batch size: half of the concurrent changes that a node accepts.
	batchMax = 64
)

// batchSize returns how many manifests from index from can be sent in parallel. A batch has one kind, because a
// connector needs its queue, and no repeated name.
func batchSize(all []*manifest, from int) int {
	if from < sequentialFirst {
		return 1
	}
	next := all[from:min(from+batchMax, len(all))]
	for n, m := range next {
		if m.kind != next[0].kind || slices.ContainsFunc(next[:n], func(o *manifest) bool { return o.name == m.name }) {
			return n
		}
	}
	return len(next)
}

// reply is the result of one request.
type reply struct {
	item *item
	err  error
}

// sendBatch sends all of list in parallel and returns the replies in order. Requests that a busy node did not commit
// are retried one by one, until a retry fails in the same way.
func sendBatch[T any](a *api, list []T, ask func(*api, T) (*item, error)) []reply {
	replies := make([]reply, len(list))
	var others sync.WaitGroup
	for i := 1; i < len(list); i++ {
		own := &api{bases: slices.Clone(a.bases), http: a.http} // each request fails over on its own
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

// notTaken reports whether a valid change was definitely not committed.
func (r *reply) notTaken() bool {
	refused, ok := errors.AsType[*apiError](r.err)
	return ok && refused.code() == wire.NotCommitted
}

// listing caches listed resources by uid. Getting one resource makes the node query all its peers, so a wait for many
// resources polls one node's local list instead.
type listing map[uint64]*item

// waitReady is the function waitReady, served from the cache. left is the number of resources still to wait for.
func (l listing) waitReady(ctx context.Context, a *api, asked *item, left int) (*item, error) {
	if asked.Kind == control.KindConnector { // a local list does not show that its node is down
		return waitReady(ctx, a, asked)
	}
	tries := 0
	err := poll(ctx, func() (bool, error) {
		if tries++; l[asked.Metadata.UID].fulfils(asked) || left == 1 || tries > silentPolls {
			return true, nil
		}
		items, _, err := a.listAt(ctx, kindOf(asked.Kind), url.Values{"local": {"1"}})
		for _, it := range items {
			l[it.Metadata.UID] = it
		}
		return l[asked.Metadata.UID].fulfils(asked), err
	})
	if it := l[asked.Metadata.UID]; err != nil || it.fulfils(asked) {
		return it, err
	}
	return waitReady(ctx, a, asked) // prints why the wait is long
}
