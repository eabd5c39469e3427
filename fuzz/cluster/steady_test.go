//go:build system

package cluster

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

var steadyFor = flag.Duration("steady-for", time.Duration(soakCount(1, 60))*time.Minute,
	"how long the load of TestSteadyLoadHasNoElection lasts")

const (
	steadyQueues = 900 // have a consumer and a producer, so they stay open
	steadyRate   = 100 // messages a second for all of them
	rareQueues   = 100 // close between two visits
	// visitEvery lets a rare queue rest for 20 s.
	visitEvery = 20 * time.Second / rareQueues
)

// A thousand queues have a light load and no fault. Most stay open, and quiesce between two messages. The others close
// and open again. No group that stays open has an election, and no message is lost.
func TestSteadyLoadHasNoElection(t *testing.T) {
	tier.Long(t)
	r := newRigOn(t, testbed.Options{Bin: weida, Configure: func(_ *testbed.Node, file testbed.NodeFile) {
		file["closeIdleAfter"] = dormant.CrowdedCloseAfter.String()
	}}, make([]*powercut.Disk, 3))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout+*steadyFor)
	defer cancel()
	r.ctx = ctx
	r.shared = r.client()
	names := queueNames(steadyQueues + rareQueues)
	r.applyMany(control.QueueSpec{Replicas: 3}, names)
	var all []*recorder
	for _, name := range names {
		all = append(all, r.record(name))
	}
	open, rare := all[:steadyQueues], all[steadyQueues:]

	want := wire.Replicated(2, wire.Flushed)
	var consumers, producers []func(context.Context)
	for _, l := range open {
		p := &producer{r: r, l: l, id: "p", want: want, size: 256, meanPause: steadyQueues * time.Second / steadyRate}
		producers = append(producers, p.run)
		consumers = append(consumers, (&consumer{r: r, l: l, id: "k"}).run)
	}
	stopConsuming, stopProducing := r.background(consumers...), r.background(producers...)
	for _, l := range open {
		r.await(l, "one is accepted", func(c tally) bool { return c.accepted > 0 })
	}
	r.ledAsPlaced(names[:steadyQueues]...)

	terms := r.terms()
	for _, l := range rare {
		delete(terms, status.QueueGroup(l.queue))
	}
	var reopened int
	stopVisiting := r.background(func(ctx context.Context) { reopened = r.visitInTurn(ctx, want, rare) })
	r.watchTerms(terms, *steadyFor)
	stopVisiting()
	stopProducing()
	if reopened == 0 {
		t.Error("no visit found its queue closed")
	}

	for _, l := range open {
		r.await(l, "all are accepted", func(c tally) bool { return c.accepted == c.sent })
	}
	stopConsuming()
	confirmed := 0
	for _, l := range all {
		confirmed += r.drain(l).confirmed
		r.checkStoredCount(l)
	}
	t.Logf("%d groups were watched for %v; %d messages were confirmed; %d sampled visits found their queue closed",
		len(terms), *steadyFor, confirmed, reopened)
}

// watchTerms fails the test for each change of the given terms within a span of time.
func (r *rig) watchTerms(terms map[string]uint64, span time.Duration) {
	r.t.Helper()
	for began := time.Now(); time.Since(began) < span; {
		// The pause is random, so that the requests for the status meet the groups in any state.
		time.Sleep(min(rand.N(time.Minute), span-time.Since(began)))
		now := r.terms()
		for group, was := range terms {
			if now[group] != was {
				r.t.Errorf("%s: %s went from term %d to %d", time.Now().Format(time.TimeOnly), group, was, now[group])
				terms[group] = now[group]
			}
		}
	}
}

// visitInTurn publishes one message to each queue in turn until ctx ends. It returns how many of every 25th visit
// found their queue closed.
func (r *rig) visitInTurn(ctx context.Context, want wire.Want, queues []*recorder) (closed int) {
	for i := 0; testbed.Sleep(ctx, visitEvery); i++ {
		l := queues[i%len(queues)]
		if i%25 == 0 && r.dormant(l) { // the report of all groups is too large for each visit
			closed++
		}
		(&producer{r: r, l: l, id: fmt.Sprint("p", i), want: want, size: 256, most: 1}).run(r.ctx)
	}
	return closed
}

// dormant reports whether the first node's replica of a queue is closed. Asking opens none.
func (r *rig) dormant(l *recorder) bool {
	facts, err := r.api().LocalGroups(r.ctx)
	closed := func(g status.Group) bool { return g.ID == l.uid && g.Dormant }
	return err == nil && slices.ContainsFunc(facts.Groups, closed)
}
