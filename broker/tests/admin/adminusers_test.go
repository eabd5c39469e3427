//go:build full

package admin_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func demoUID(r *rig.Frames) uint64 { return uint64(r.Replica("demo").ID()) }

// endUsers returns the ids that a request has ended in the queue demo.
func endUsers(r *rig.Frames, request status.EndRequest) []string {
	r.T.Helper()
	ids, err := rig.ViewOf(r.Nodes[0]).End(r.Ctx, demoUID(r), request)
	r.Check(err)
	return ids
}

// fillDemo logs the commands of n abandoned users, without a stream for each.
func fillDemo(r *rig.Frames, n int, commands func(id string, session uint64) []queue.Command) {
	r.T.Helper()
	q := r.Replica("demo")
	var logged sync.WaitGroup
	for i := range n {
		for _, c := range commands(fmt.Sprintf("old-%05d", i), q.Leadership().Local.NewSession()) {
			logged.Add(1)
			done := func(queue.Effect, *wire.Error) { logged.Done() }
			r.Check(q.RetryWhileFull(r.Ctx, func() error { return q.Propose(c, done) }))
		}
	}
	logged.Wait()
}

// endsWith expects the end of a stream with a code, and with a text in the error that a user reads.
func endsWith(l *rig.Line, code wire.Code, text string) {
	l.T.Helper()
	f := rig.Frame[*wire.ErrorFrame](l)
	if e := (&wire.Error{Code: f.Code, Detail: f.Detail}); e.Code != code || !strings.Contains(e.Error(), text) {
		l.T.Fatalf("the stream ended with %v; want %v and %q", e, code, text)
	}
}

func TestAdminClearsTheLimitOfProducers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		live := r.Named("live")
		fillDemo(r, queue.ProducersMax-2, func(id string, session uint64) []queue.Command {
			return []queue.Command{{Kind: queue.Register, Producer: id, Identity: [32]byte{1}, Session: session}}
		})
		mover := queue.MoverID(demoUID(r)) // of a queue that exists
		fillDemo(r, 1, func(_ string, session uint64) []queue.Command {
			return []queue.Command{{Kind: queue.Register, Producer: mover, Identity: [32]byte{2}, Session: session}}
		})
		endsWith(r.Ask(&wire.OpenProducer{Queue: "demo", Producer: "new", Want: wire.Accepted()}), wire.TooManyProducers,
			"weida delete producers QUEUE --idle")

		var ids []string
		for page := (status.UsersPage{Limit: status.UsersPageMax}); ; {
			list, err := rig.ViewOf(r.Nodes[0]).Producers(r.Ctx, demoUID(r), page)
			r.Check(err)
			for _, p := range list.Items {
				if ids = append(ids, p.ID); p.Connected != (p.ID == "live") {
					t.Fatalf("listed %+v", p)
				}
			}
			if list.Next == "" {
				break
			}
			if _, err := fmt.Sscanf(list.Next, "%x", &page.From); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.IsSorted(ids) || len(ids) != queue.ProducersMax || len(slices.Compact(ids)) != queue.ProducersMax {
			t.Fatalf("the pages have %d ids, or are not in order", len(ids))
		}

		if ids := endUsers(r, status.EndRequest{Kind: status.Producers, Idle: 24 * time.Hour}); len(ids) > 0 {
			t.Errorf("%d ids were idle for a day", len(ids))
		}
		for _, dry := range []bool{true, false} {
			if n := len(endUsers(r, status.EndRequest{Kind: status.Producers, DryRun: dry})); n != queue.ProducersMax-2 {
				t.Errorf("dry run %v: ended %d ids, want all but the connected one and the mover's", dry, n)
			}
		}
		byID := status.EndRequest{Kind: status.Producers, ID: []byte(mover)}
		if _, err := rig.ViewOf(r.Nodes[0]).End(r.Ctx, demoUID(r), byID); err == nil {
			t.Error("the mover's id was ended")
		}
		r.Named("new")
		live.Say(1, 1, "one")
		live.StoredAt(1, 0)
	})
}

func TestAdminClearsTheLimitOfSubscriptions(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		live := r.DemoConsumer("live", 1)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "one")
		held := live.Get(0, 1, "one")
		fillDemo(r, queue.RaisedSubscriptionsMax-1, func(id string, session uint64) []queue.Command {
			return []queue.Command{
				{Kind: queue.Attach, Subscription: id, Session: session}, {Kind: queue.Detach, Subscription: id, Session: session},
			}
		})
		endsWith(r.Ask(&wire.OpenConsumer{Queue: "demo", Subscription: "new"}, &wire.Credit{Limit: 1}), wire.TooManySubs,
			"weida delete subscriptions QUEUE --idle")

		list, err := rig.ViewOf(r.Nodes[0]).Subscriptions(r.Ctx, demoUID(r), status.UsersPage{Limit: status.UsersPageMax})
		if err != nil || len(list.Items) != status.UsersPageMax {
			t.Fatalf("listed %d: %v", len(list.Items), err)
		}
		if s := list.Items[0]; s.ID != "live" || !s.Attached || !s.Active || s.Unsettled != 1 || s.LastActivity == "" ||
			s.Client != r.Key.Fingerprint().String() || list.Items[1].Attached {
			t.Errorf("listed %+v", list.Items[:2])
		}
		ended := 0
		r.Until("the idle ones have ended", func() bool {
			ended += len(endUsers(r, status.EndRequest{Kind: status.Subscriptions}))
			return ended >= queue.RaisedSubscriptionsMax-1
		})
		live.Settle(held, wire.Accept, wire.OK)
		r.DemoConsumer("new", 1)
	})
}

func TestAdminEndsAConnectedSubscription(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		hung := r.DemoConsumer("hung", 1)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "one")
		hung.Get(0, 1, "one")
		if ids := endUsers(r, status.EndRequest{Kind: status.Subscriptions, ID: []byte("hung")}); len(ids) != 1 {
			t.Fatalf("ended %q", ids)
		}
		endsWith(hung, wire.Unsubscribed, "by an admin")
		r.DemoConsumer("next", 1).Get(0, 2, "one")
	})
}

// After an admin has ended an id, no retry stores a message twice, and another key can take the id.
func TestEndedProducerIDRefusesRetries(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		rotated, err := endpoint.NewIdentity("rotated")
		rig.Must(t, err)
		r := rig.NewFrames(t, func(c *broker.Config) {
			c.Trust = c.Trust.With(map[endpoint.Fingerprint]endpoint.Role{rotated.Fingerprint(): endpoint.RoleClient})
		})
		p, old := r.Instance(7, 0).Admitted(), r.Key
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		r.Key = rotated
		endsWith(r.Instance(8, 0), wire.ProducerOwned, "weida delete producer QUEUE ID")

		if ids := endUsers(r, status.EndRequest{Kind: status.Producers, ID: []byte("svc")}); len(ids) != 1 {
			t.Fatalf("ended %q", ids)
		}
		endsWith(p, wire.ProducerFenced, `An admin deleted the id "svc"`)
		r.Reopen()
		r.Key = old
		r.Instance(7, 2).End(wire.UnknownProducer) // the producer reconnects

		r.Key = rotated
		p = r.Instance(8, 0).Admitted()
		if p.Opened.Next != 2 {
			t.Errorf("the id starts again: %+v", p.Opened)
		}
		p.Say(1, 1, "one")
		p.Refused(1, wire.SequenceRetired)
		p.Say(2, 2, "two")
		p.StoredAt(2, 1)
	})
}
