//go:build full

package delivery_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/broker/wire/copies"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// newRoutingCluster returns a cluster that has exchanges, and whose client may use them.
func newRoutingCluster(t *testing.T, nodes int) *rig.Cluster {
	t.Helper()
	r := rig.NewCluster(t, nodes, inprocess.AdminRole, inprocess.AdminPort)
	r.AwaitNewestVersion()
	return r
}

func withKey(key, body string) client.Message {
	return client.Message{RoutingKey: key, Bytes: []byte(body)}
}

// summary lists the outcome of a message, and then that in each queue.
func summary(res client.Result) string {
	words := []string{string(res.Outcome)}
	for _, c := range res.Copies() {
		word := fmt.Sprintf("%s@%d", c.Queue, c.Offset)
		if c.Err != nil {
			word = c.Queue + ":" + c.Err.Code.String()
		}
		words = append(words, word)
	}
	if len(words) == 1 && res.Err != nil {
		words = append(words, res.Err.Code.String())
	}
	return strings.Join(words, " ")
}

// expectRouted publishes a message to the exchange x, and compares its summary.
func expectRouted(r *rig.Cluster, c *client.Client, m client.Message, want string) client.Result {
	r.T.Helper()
	res, err := c.PublishToExchange(r.Ctx, "x", m)
	if summary(res) != want || (err == nil) != (res.Outcome == client.OK) {
		r.T.Fatalf("key %q: %s (%v), want %s", m.RoutingKey, summary(res), err, want)
	}
	return res
}

func exchangeProducer(r *rig.Cluster, c *client.Client, o client.ProducerOptions) *client.Producer {
	r.T.Helper()
	p, err := c.ExchangeProducer(r.Ctx, "x", o)
	r.Check(err)
	r.T.Cleanup(func() { _ = p.Close(r.Ctx) }) // the tests check each result
	return p
}

// bodiesOf returns the bodies in a queue.
func bodiesOf(r *rig.Cluster, c *client.Client, queue string) (bodies []string) {
	r.T.Helper()
	for d := range r.Each(c.Peek(r.Ctx, queue, client.PeekOptions{})) {
		bodies = append(bodies, string(r.Body(d)))
	}
	return bodies
}

func TestRoutingGivesTheLowestEvidence(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutingCluster(t, 3)
		written := rig.On("n2")
		written.Durability = control.Written
		r.MakeQueue("safe", rig.On("n1", "n2", "n3"))
		r.MakeQueue("fast", written)
		r.MakeExchange("x", control.ExchangeTopic, control.Binding{Queue: "safe", Key: "order.#"},
			control.Binding{Queue: "safe", Key: "*.paid"}, control.Binding{Queue: "fast", Key: "*.paid"})
		c := r.Client(2)

		m := withKey("order.paid", "both")
		m.Priority, m.Headers = 4, wire.Headers{{Key: wire.HeaderExchange, Value: "forged"}, {Key: "k", Value: "v"}}
		res := expectRouted(r, c, m, "ok safe@0 fast@0")
		safe, fast := res.Copies()[0].Evidence, res.Copies()[1].Evidence
		if !safe.Covers(wire.Replicated(2, wire.Flushed)) || fast.Replicas != 1 || res.Evidence != fast {
			t.Errorf("the copies have %v and %v, and the message %v", safe, fast, res.Evidence)
		}
		for d := range r.Each(c.Peek(r.Ctx, "fast", client.PeekOptions{})) {
			if d.Exchange() != "x" || d.RoutingKey() != "order.paid" || d.Priority() != 4 || d.Headers.Get("k") != "v" {
				t.Errorf("the copy has the headers %v", d.Headers)
			}
		}

		m = withKey("order.paid", "nowhere")
		m.Want = wire.Replicated(3, wire.Flushed)
		if res := expectRouted(r, c, m, "refused not_offered"); !strings.Contains(res.Err.Detail, `"fast"`) {
			t.Errorf("the refusal does not name the queue: %v", res.Err)
		}
		m.RoutingKey, m.Bytes = "order.sent", []byte("one")
		if res := expectRouted(r, c, m, "ok safe@1"); res.Evidence != m.Want {
			t.Errorf("the evidence is %v", res.Evidence)
		}

		m = withKey("other", "nowhere")
		expectRouted(r, c, m, "refused unroutable")
		m.AllowUnroutable = true
		expectRouted(r, c, m, "ok")
		if got := bodiesOf(r, c, "safe"); !slices.Equal(got, []string{"both", "one"}) {
			t.Errorf("the queue has %q", got)
		}
		if metrics := r.Metrics(2); !strings.Contains(metrics, `weida_routed_total{outcome="ok"} 2`) {
			t.Error("the node has not counted two routed messages")
		}
	})
}

func TestRoutingRefusesBadInput(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutingCluster(t, 1)
		c := r.Client()
		expectRouted(r, c, withKey("k", ""), "refused unknown_exchange")
		r.MakeQueue("q", control.QueueSpec{Replicas: 1})
		r.MakeQueue("small", control.QueueSpec{Replicas: 1, Limits: control.QueueLimits{MessageBytes: 3}})
		r.MakeExchange("y", control.ExchangeFanout, control.Binding{Queue: "q"})
		r.MakeExchange("x", control.ExchangeDirect, control.Binding{Queue: "q", Key: "k"},
			control.Binding{Exchange: "y", Key: "k"}, control.Binding{Queue: "q", Key: "small"},
			control.Binding{Queue: "small", Key: "small"})
		r.Bind("y", control.Binding{Exchange: "x"})
		expectRouted(r, c, withKey("k", "a cycle"), "ok q@0")
		expectRouted(r, c, withKey("small", "four"), "refused too_large")
		expectRouted(r, c, withKey(strings.Repeat("k", 256), ""), "refused bad_routing_key")

		m := withKey("k", "")
		for i := range wire.HeaderCountMax - 1 { // the routing key fits, and the exchange does not
			m.Headers = append(m.Headers, wire.Header{Key: fmt.Sprint("h", i)})
		}
		expectRouted(r, c, m, "refused headers_too_large")

		for i, size := range []int{wire.InlineMax, wire.InlineMax + 1, 1<<20 + 1, wire.RoutedBodyMax} {
			expectRouted(r, c, client.Message{RoutingKey: "k", Bytes: rig.Pattern(size)}, fmt.Sprint("ok q@", i+1))
			for d := range r.Each(c.Peek(r.Ctx, "q", client.PeekOptions{From: uint64(i + 1)})) {
				if !bytes.Equal(r.Body(d), rig.Pattern(size)) {
					t.Errorf("the body of %d bytes has changed", size)
				}
			}
		}
		expectRouted(r, c, client.Message{RoutingKey: "k", Bytes: make([]byte, wire.RoutedBodyMax+1)}, "refused too_large")
		expectRouted(r, c, client.Message{RoutingKey: "none", Bytes: make([]byte, 1<<20)}, "refused unroutable")

		_, err := c.Producer(r.Ctx, "q", client.ProducerOptions{Want: rig.Flushed, ID: copies.ProducerID(1, [32]byte{}, "p")})
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.NotAllowed {
			t.Errorf("a client has opened the producer id of an exchange: %v", err)
		}
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindExchange, Name: "x"})
		expectRouted(r, c, withKey("k", ""), "refused unknown_exchange")
	})
}

// More queues than one ROUTED frame holds.
func TestRoutingToManyQueues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutingCluster(t, 1)
		var bindings []control.Binding
		want := "ok"
		for i := range wire.RoutedCopiesMax + 1 {
			name := fmt.Sprint("q", i)
			r.ApplyQueue(name, control.QueueSpec{Replicas: 1, Durability: control.Written})
			bindings, want = append(bindings, control.Binding{Queue: name}), want+" "+name+"@0"
		}
		for _, b := range bindings {
			r.Check(r.Any().AwaitQueue(r.Ctx, b.Queue))
		}
		r.MakeExchange("x", control.ExchangeFanout, bindings...)
		expectRouted(r, r.Client(), withKey("", "m"), want)
	})
}

// A retry adds only the missing copies, through whichever node it comes.
func TestRetryCompletesAPartialMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutingCluster(t, 3)
		small := rig.On("n2")
		small.Limits.Messages = 1
		r.MakeQueue("a", rig.On("n1"))
		r.MakeQueue("b", small)
		r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "a"}, control.Binding{Queue: "b"})
		first, second := r.Client(0), r.Client(2)
		expectRouted(r, first, withKey("", "fills b"), "ok a@0 b@0")

		byKey := rig.Keyed("k", []byte("by key"))
		res := expectRouted(r, first, byKey, "partial a@1 b:queue_full")
		if res.Err.Code != wire.PartlyStored || !strings.Contains(res.Err.Detail, `"b"`) || !res.Evidence.IsZero() {
			t.Errorf("the result is %+v", res)
		}
		bySequence := func(c *client.Client, want string) {
			t.Helper()
			p := exchangeProducer(r, c, client.ProducerOptions{ID: "p"})
			if res, err := p.Publish(r.Ctx, client.Message{Seq: 5000, Bytes: []byte("by sequence")}); summary(res) != want {
				t.Fatalf("%s (%v), want %s", summary(res), err, want)
			}
		}
		bySequence(first, "partial a@2 b:queue_full")

		r.MakeQueue("b", rig.On("n2"))
		r.Until("the retry is complete", func() bool {
			res, _ = second.PublishToExchange(r.Ctx, "x", byKey)
			return res.Outcome != client.Partial
		})
		if summary(res) != "ok a@1 b@1" || res.Repeat || !res.Copies()[0].Repeat {
			t.Fatalf("the retry gave %s: %+v", summary(res), res.Copies())
		}
		bySequence(second, "ok a@2 b@2")
		bySequence(first, "ok a@2 b@2")
		if !expectRouted(r, first, byKey, "ok a@1 b@1").Repeat {
			t.Error("the message is no repeat")
		}

		// The key of a direct publish and that of another client are other keys.
		r.ExpectKeyed(first, "a", byKey, 3, false)
		r.SetClient("other", "other", &control.ClientSpec{Exchanges: control.ExchangePermissions{Publish: []string{"x"}}})
		o := r.ClientOptions(2)
		o.Identity = r.Identity("other")
		other := r.Dial(o)
		expectRouted(r, other, byKey, "ok a@4 b@3")
		bySequence(other, "ok a@5 b@4")

		r.SetClient("other", "other", &control.ClientSpec{Publish: []string{"*"}})
		r.Until("the open stream has lost its permission", func() bool {
			res, _ = other.PublishToExchange(r.Ctx, "x", byKey)
			return summary(res) == "refused not_allowed"
		})
	})
}

// A queue without a node holds up none of the messages for other queues, although more wait for it than a window has.
// The control group has no majority either.
func TestUnavailableQueueDelaysNoOther(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutingCluster(t, 3)
		r.MakeQueue("up", rig.On("n1"))
		r.MakeQueue("down", rig.On("n2"))
		r.MakeExchange("x", control.ExchangeTopic, control.Binding{Queue: "up", Key: "up.#"},
			control.Binding{Queue: "down", Key: "#.down"})
		c := r.Client(0)
		p := exchangeProducer(r, c, client.ProducerOptions{})
		r.Stop(1, 2)

		var stored, shed atomic.Bool
		for range 5000 {
			r.Check(p.Send(r.Ctx, withKey("down", "m"), func(res client.Result) {
				if res.Outcome != client.Refused {
					stored.Store(true)
				} else if res.Err.Code == wire.Overloaded {
					shed.Store(true)
				}
			}))
		}
		res, err := p.Publish(r.Ctx, withKey("up", "m"))
		if summary(res) != "ok up@0" {
			t.Fatalf("%s, %v", summary(res), err)
		}
		if !shed.Load() {
			t.Error("no waiting copy has made room in the window")
		}
		both := withKey("up.down", "both")
		both.IdempotencyKey = "k"
		if res, _ = p.Publish(r.Ctx, both); res.Outcome != client.Partial {
			t.Fatal(summary(res))
		}
		if r.Check(p.Flush(r.Ctx)); stored.Load() {
			t.Error("a message to the unavailable queue was not refused")
		}

		r.Start(1, 2)
		r.Until("the retry is complete", func() bool {
			res, _ = p.Publish(r.Ctx, both)
			return res.Outcome == client.OK
		})
		if summary(res) != "ok up@1 down@0" {
			t.Error(summary(res))
		}
	})
}

// A node that was stopped while the bindings changed routes by the new ones.
func TestRestartedNodeRoutesByNewBindings(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutingCluster(t, 3)
		r.MakeQueue("old", rig.On("n1"))
		r.MakeQueue("new", rig.On("n2"))
		r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "old"})
		r.Stop(2)
		r.Bind("x", control.Binding{Queue: "new"})
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "old"})
		r.Start(2)

		expectRouted(r, r.Client(2), withKey("", "m"), "ok new@0")
	})
}

func TestRollingRestartUnderAnExchange(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRoutingCluster(t, 3)
		r.MakeQueue("a", rig.On("n1", "n2", "n3"))
		r.MakeQueue("b", rig.On("n1", "n2", "n3"))
		r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "a"}, control.Binding{Queue: "b"})
		c := r.Client()
		p := exchangeProducer(r, c, client.ProducerOptions{ID: "p"})
		var load sync.WaitGroup
		var stop atomic.Bool
		var sent atomic.Int64
		load.Go(func() {
			for ; !stop.Load(); time.Sleep(5 * time.Millisecond) {
				n := sent.Load()
				res, err := p.Publish(r.Ctx, client.Message{Seq: uint64(n + 1), Bytes: fmt.Append(nil, "message ", n)})
				switch {
				case err != nil:
					t.Error(err)
					return
				case res.Outcome == client.OK:
					sent.Add(1)
				default: // a slow machine can use up the patience
					t.Logf("message %d is sent again: %s", n, summary(res))
				}
			}
		})
		for i := range r.Nodes {
			r.Restart(i)
			before := sent.Load()
			r.Until("messages pass", func() bool { return sent.Load() > before+5 || t.Failed() })
		}
		stop.Store(true)
		load.Wait()
		for _, queue := range []string{"a", "b"} {
			got := bodiesOf(r, c, queue)
			for i, body := range got {
				if body != fmt.Sprint("message ", i) {
					t.Fatalf("%s: message %d is %q", queue, i, body)
				}
			}
			if len(got) < int(sent.Load()) {
				t.Errorf("%s has %d of %d messages", queue, len(got), sent.Load())
			}
		}
	})
}
