//go:build full

package clienttest_test

import (
	"errors"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// ask is a request that has one answer.
func (h *mockCluster) ask(c *client.Client) error { return c.Unsubscribe(h.ctx, "demo", "s") }

// Two redirects are followed, and what was learned is used the next time.
func TestRedirectsAreFollowed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 4)
		h.nodes[0].says(h.nodes[1].to(0)) // has no replica, and knows one
		h.nodes[1].says(h.nodes[2].to(5))
		h.nodes[2].says(&wire.Done{})
		c := h.client()
		for range 2 {
			must(t, h.ask(c))
		}
		h.asked(1, 1, 2, 0)
		// What is known is of one queue, and the redirects are of "demo".
		if err := c.Retire(h.ctx, "other", "p1"); err == nil {
			t.Error("a redirect of another queue was followed")
		}
		h.asked(2, 1, 2, 0)
	})
}

// The client stops after two redirects, even in a cycle, and the error names the last target.
func TestThirdRedirectFails(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 4)
		h.nodes[0].says(h.nodes[1].to(5))
		h.nodes[1].says(h.nodes[2].to(5))
		h.nodes[2].says(h.nodes[0].to(5))
		err := h.ask(h.client())
		refusedWith(t, err, wire.LedElsewhere)
		if !strings.Contains(err.Error(), h.nodes[0].addr) {
			t.Errorf("%v", err)
		}
		h.asked(1, 1, 1, 0)
	})
}

// A redirect with an older term than the known one is not followed.
func TestOlderTermIsDiscarded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 4)
		h.nodes[0].says(h.nodes[1].to(6))
		h.nodes[1].says(&wire.Done{}, h.nodes[2].to(5), h.nodes[2].to(6), &wire.Done{})
		h.nodes[2].says(&wire.Done{})
		c := h.client()
		must(t, h.ask(c))
		refusedWith(t, h.ask(c), wire.LedElsewhere)
		h.asked(1, 2, 0, 0)
		if err := h.ask(c); err != nil { // of the same term: somebody may have been mistaken about the address
			t.Fatal(err)
		}
		h.asked(1, 3, 1, 0)
	})
}

// A redirect to an untrusted key fails without a dial. A redirect to a node that proves another key fails too.
func TestUntrustedRedirect(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 4)
		stranger := h.nodes[3]
		stranger.says(&wire.Done{})
		h.nodes[0].says(stranger.to(5))
		c := h.client()
		refusedWith(t, h.ask(c), wire.Untrusted)
		h.asked(1, 0, 0, 0)
		if stranger.contacted() {
			t.Error("the stranger was contacted")
		}
		swapped := h.nodes[1].to(5) // the address of the stranger, with a trusted key
		swapped.Host, swapped.Port = stranger.to(5).Host, stranger.to(5).Port
		h.nodes[0].says(swapped)
		var untrusted *endpoint.UntrustedError
		if err := h.ask(c); !errors.As(err, &untrusted) || untrusted.Peer != stranger.id.Fingerprint() {
			t.Errorf("%v", err)
		}
		other := h.nodes[2].to(5) // the address of one trusted node, with the key of another
		other.Node = [32]byte(h.nodes[1].id.Fingerprint())
		h.nodes[0].says(other)
		h.nodes[2].says(&wire.Done{})
		if err := h.ask(c); !errors.As(err, &untrusted) {
			t.Errorf("%v", err)
		}
		h.asked(3, 0, 0, 0)
	})
}

// The client forgets a dead leader but keeps its term, and asks the home node again.
func TestLeaderIsGone(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 4)
		h.nodes[0].says(h.nodes[1].to(5), h.nodes[1].to(4), h.nodes[2].to(6))
		h.nodes[1].says(&wire.Done{})
		h.nodes[2].says(&wire.Done{})
		c := h.client()
		must(t, h.ask(c))
		h.nodes[1].gone()
		refusedWith(t, h.ask(c), wire.LedElsewhere) // of an older term
		must(t, h.ask(c))
		h.asked(3, 1, 1, 0)
	})
}

// With Options.Single, the client sends SINGLE and follows no redirect.
func TestSingle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 3)
		h.dial.Single = true
		h.nodes[0].says(&wire.Done{}, h.nodes[1].to(5))
		c := h.client()
		must(t, h.ask(c))
		refusedWith(t, h.ask(c), wire.LedElsewhere)
		h.asked(6, 0, 0) // twice for the second, and each with what goes before it
		if _, ok := h.nodes[0].asked[0].(*wire.Single); !ok {
			t.Errorf("the stream starts with %+v", h.nodes[0].asked[0])
		}
	})
}

// A request that meets a leader change is repeated once, if it is idempotent.
func TestRequestRetriedAfterLeaderChange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 2)
		changed := &wire.ErrorFrame{Code: wire.LeaderChanged}
		h.nodes[0].says(changed, &wire.Done{}, changed, changed, changed, &wire.Purged{})
		c := h.client()
		must(t, h.ask(c))
		refusedWith(t, h.ask(c), wire.LeaderChanged)
		_, err := c.Purge(h.ctx, "demo") // could take what came since
		refusedWith(t, err, wire.LeaderChanged)
		h.asked(5)
	})
}

var hallOpened = &wire.Opened{
	Offer: wire.Replicated(3, wire.Flushed), MessageMax: 1 << 20, InFlight: 100, InFlightSize: 1 << 20, Low: 1, Next: 1,
}

// After a leader change, a producer with an id resends its unanswered messages to the new leader, in order and with the
// same sequences. Without an id they are indeterminate, with the reason.
func TestLeadershipMovesUnderAProducer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for _, id := range []string{"p1", ""} {
			h := newMockCluster(t, 3)
			h.nodes[0].says(hallOpened)
			h.nodes[1].says(knows(1, 4))
			p, err := h.client().Producer(h.ctx, "demo", client.ProducerOptions{
				Want: wire.Replicated(2, wire.Flushed), ID: id, Patience: testTimeout,
			})
			must(t, err)
			r := (&script{t: t, ctx: h.ctx}).results()
			send := func(body string) {
				must(t, p.Send(h.ctx, message(body), r.done))
			}
			b := h.nodes[0].stream()
			send("a")
			send("b")
			send("c")
			for seq := range uint64(3) {
				b.publish(seq + 1)
			}
			b.send(&wire.EvidenceFrame{First: 2, Count: 1, Evidence: wire.Replicated(2, wire.Flushed), Offset: 1, Term: 5})
			r.next(2, client.OK)
			b.send(h.nodes[1].to(6))
			if id == "" {
				b.close()
				for _, seq := range []uint64{1, 3} {
					if res := r.next(seq, client.Indeterminate); res.Err.Code != wire.LeaderChanged {
						t.Errorf("%+v", res)
					}
				}
				continue
			}
			b = h.nodes[1].stream()
			b.publishLow(1, 1)
			b.publishLow(3, 1)
			b.send(
				&wire.EvidenceFrame{First: 1, Count: 1, Evidence: wire.Replicated(3, wire.Flushed), Term: 5},
				&wire.EvidenceFrame{First: 3, Count: 1, Evidence: wire.Replicated(2, wire.Flushed), Offset: 2, Term: 6})
			r.next(1, client.OK)
			r.next(3, client.OK)
			h.asked(1, 1, 0)
		}
	})
}

// After a leader dies, the client asks the remaining nodes until one leads, and retries their refusals.
func TestLeaderDiesUnderAProducer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 4)
		h.dial.Addrs = []string{h.nodes[0].addr, h.nodes[1].addr, h.nodes[2].addr}
		quorum := &wire.ErrorFrame{Code: wire.NoQuorum}
		h.nodes[0].says(hallOpened)
		h.nodes[1].says(quorum, &wire.ErrorFrame{Code: wire.LeaderChanged}, h.nodes[0].to(5), h.nodes[2].to(6))
		h.nodes[2].says(quorum, h.nodes[1].to(0), hallOpened)
		p, err := h.client().Producer(h.ctx, "demo", client.ProducerOptions{Want: written, ID: "p1", Patience: testTimeout})
		must(t, err)
		r := (&script{t: t, ctx: h.ctx}).results()
		b := h.nodes[0].stream()
		must(t, p.Send(h.ctx, message("a"), r.done))
		b.publish(1)
		h.nodes[0].gone()
		b = h.nodes[2].stream()
		b.publish(1)
		b.send(&wire.EvidenceFrame{First: 1, Count: 1, Evidence: written, Term: 6})
		r.next(1, client.OK)
	})
}

// A durable consumer resumes at the new leader. So does an ephemeral one, if it has a Patience or has settled what it
// took. Otherwise it ends, with an error that names the leader.
func TestLeadershipMovesUnderAConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			o                            client.ConsumerOptions
			settles, unanswered, resumes bool
		}{
			"durable":      {o: client.ConsumerOptions{Subscription: "s"}, resumes: true},
			"patient":      {o: client.ConsumerOptions{Patience: testTimeout}, resumes: true},
			"all settled":  {settles: true, resumes: true},
			"holds one":    {},
			"unanswered":   {settles: true, unanswered: true},
			"not resuming": {o: client.ConsumerOptions{Patience: -1}, settles: true},
		} {
			h := newMockCluster(t, 3)
			h.nodes[0].says(&wire.Opened{Offer: flushed, Limit: 0})
			h.nodes[1].says(&wire.Opened{Offer: flushed, Delivered: 2, Limit: 256})
			c.o.Limit = 2
			k, err := h.client().Consumer(h.ctx, "demo", c.o)
			must(t, err)
			defer k.Close()
			defer h.end() // else the consumer waits for the model to end its stream
			b, taken := h.nodes[0].stream(), (&script{t: t, ctx: h.ctx}).pull(k)
			b.credit(2)
			b.send(delivery(0, "a"))
			first := taken.get(0)
			if c.settles {
				must(t, first.Accept(h.ctx))
				if !c.unanswered {
					b.settle(0, wire.Accept, wire.OK)
				}
			}
			b.send(h.nodes[1].to(6))
			if !c.resumes {
				_, err, _ := taken.next()
				refusedWith(t, err, wire.LedElsewhere)
				continue
			}
			next := delivery(1, "b")
			if !c.settles { // the message comes again, and its first delivery can no longer be settled
				next = delivery(0, "a")
				next.Attempt = 2
			}
			h.nodes[1].stream().send(next)
			if d := taken.get(next.Offset); d.Attempt != next.Attempt {
				t.Errorf("%s: %+v", name, d)
			}
			refusedWith(t, first.Accept(h.ctx), wire.StaleSettle)
			if d, err, ok := taken.next(); ok {
				t.Errorf("%s: beyond the limit: %+v, %v", name, d, err)
			}
			h.asked(1, 1, 0)
		}
	})
}

// A redirect to an untrusted node ends the producer, without a retry.
func TestUntrustedRedirectUnderAProducer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 3)
		h.nodes[0].says(hallOpened)
		p, err := h.client().Producer(h.ctx, "demo", client.ProducerOptions{Want: written, ID: "p1", Patience: testTimeout})
		must(t, err)
		r := (&script{t: t, ctx: h.ctx}).results()
		must(t, p.Send(h.ctx, message("a"), r.done))
		b := h.nodes[0].stream()
		b.publish(1)
		b.send(h.nodes[2].to(6))
		r.next(1, client.Indeterminate)
		refusedWith(t, p.Close(h.ctx), wire.Untrusted)
		h.asked(1, 0, 0)
		if h.nodes[2].contacted() {
			t.Error("the stranger was contacted")
		}
	})
}
