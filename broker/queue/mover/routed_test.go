package mover

import (
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/fuzz/testbed/tier"
)

// newRoutedWorld returns a world whose queues are restored from a snapshot after each step of a move.
func newRoutedWorld(t *testing.T) *moveWorld {
	w := newMoveWorld(t)
	w.snapshots = true
	return w
}

// fanOut creates a queue whose dead letters go through a fanout exchange to the targets.
func (w *moveWorld) fanOut(name string, spec control.QueueSpec, targets ...*worldQueue) *worldQueue {
	w.control(control.Command{Mutation: &control.Mutation{
		Verb: control.Apply, Kind: control.KindExchange, Name: name, At: 1,
		Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout},
	}})
	for _, target := range targets {
		w.bind(name, target, false)
	}
	spec.Delivery.DeadLetterExchange = name
	return w.apply(name, spec)
}

func (w *moveWorld) bind(exchange string, target *worldQueue, remove bool) {
	w.control(control.Command{Bind: &control.Bind{
		Exchange: exchange, Remove: remove, Bindings: []control.Binding{{Queue: target.Name()}},
	}})
}

// exclusive creates an exclusive queue.
func (w *moveWorld) exclusive(name string, limits control.QueueLimits) *worldQueue {
	if _, found := w.registry.Node("n1"); !found {
		birth, err := control.Genesis([]control.Seed{{Name: "n1", Fingerprint: strings.Repeat("ab", 32)}})
		if err != nil {
			w.Fatal(err)
		}
		w.control(birth.Command(1))
	}
	owner := control.Exclusive{Node: "n1", Incarnation: 1, Connection: 1}
	return w.apply(name, control.QueueSpec{
		Durability: control.Written, Limits: limits, Lifetime: control.Lifetime{Exclusive: owner},
	})
}

// persist runs one mover through its waits, as long as a passing failure may last. It returns the trouble.
func (q *worldQueue) persist() string {
	m := New(q.Queue, q)
	for i := 0; i < 12 && !q.run(m); i++ {
	}
	return q.MoveTrouble()
}

func (q *worldQueue) wantLastingTrouble(text string) {
	q.w.Helper()
	if got := q.persist(); !strings.Contains(got, text) || text == "" && got != "" {
		q.w.Errorf("the trouble of %s is %q, want %q", q.Name(), got, text)
	}
}

// A mover fails before or after each of its commands and publishes. Then it goes on, or a new leader's does while it
// is still running.
func TestEachTargetGetsOneCopy(t *testing.T) {
	t.Parallel()
	for _, deposed := range []bool{false, true} {
		for n := 0; ; n++ {
			w := newRoutedWorld(t)
			targets := []*worldQueue{
				w.exclusive("exclusive", control.QueueLimits{}), w.apply("weak", control.QueueSpec{}),
				w.apply("strong", control.QueueSpec{Replicas: 3}),
				w.apply("written", control.QueueSpec{Durability: control.Written}),
			}
			q := w.fanOut("q", control.QueueSpec{Replicas: 3}, targets...)
			q.reject("same", "same", "other")
			reached, m := w.failAt(n), New(q.Queue, q)
			if q.run(m); !reached() {
				break
			}
			old := q.deposed()
			if q.reject("later"); deposed {
				q.wantIdle()
				old.run(New(old.Queue, deposedPort{old}))
			} else if idle := q.run(m); !idle && !q.run(m) {
				t.Fatalf("point %d: %s", n, q.MoveTrouble())
			}
			for _, target := range targets {
				got, _ := target.contents()
				if slices.Sort(got); !slices.Equal(got, []string{"later", "other", "same", "same"}) {
					t.Fatalf("point %d, deposed %v: %s has %q", n, deposed, target.Name(), got)
				}
			}
			if c := q.Counts(); c.Present() != 0 || c.DeadLettered != 4 || q.state.View().CopyTargets() != nil {
				t.Fatalf("point %d, deposed %v: %+v", n, deposed, c)
			}
		}
	}
}

// A target that takes no copies holds the originals, and no other target. Each remedy releases them.
func TestBlockedTargetHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		trouble string
		remedy  func(w *moveWorld, blocked *worldQueue)
		want    []string
	}{
		"room":    {"is full", func(w *moveWorld, _ *worldQueue) { w.apply("blocked", holding(9)) }, numbered(3)},
		"unbound": {"is full", func(w *moveWorld, b *worldQueue) { w.bind("q", b, true) }, numbered(1)},
		"deleted": {"is full", func(w *moveWorld, b *worldQueue) { w.remove(b) }, numbered(1)},
		"returns": {"is unavailable", func(_ *moveWorld, b *worldQueue) { b.down = false }, numbered(3)},
	} {
		w := newRoutedWorld(t)
		blocked, free := w.apply("blocked", holding(1)), w.apply("free", control.QueueSpec{})
		if blocked.down = name == "returns"; blocked.down {
			w.apply("blocked", control.QueueSpec{})
		}
		q := w.fanOut("q", control.QueueSpec{}, blocked, free)
		q.reject(numbered(3)...)
		q.wantLastingTrouble(`the queue "blocked" ` + c.trouble)
		free.wantPayloads(numbered(3)...)
		q.do(queue.Command{Kind: queue.HoldMoves, Token: 1, Delay: 1000})
		c.remedy(w, blocked)
		if e := q.do(queue.Command{Kind: queue.EndDead, Move: &queue.MoveRequest{Offsets: []uint64{2}}}); e.Count != 0 {
			t.Errorf("%s: a message has left during a hold", name)
		}
		q.do(queue.Command{Kind: queue.HoldMoves, Token: 1})
		q.wantIdle()
		q.wantPayloads()
		free.wantPayloads(numbered(3)...)
		blocked.wantPayloads(c.want...)
	}
}

func TestWeakerCopyDoesNotReleaseItsOriginal(t *testing.T) {
	t.Parallel()
	w := newRoutedWorld(t)
	weak := w.apply("weak", control.QueueSpec{})
	q := w.fanOut("q", control.QueueSpec{Replicas: 3}, weak)
	q.reject("x")
	q.wantTrouble("raise its replicas to 3")
	q.wantPayloads("x")
	w.apply("weak", control.QueueSpec{Replicas: 3})
	q.wantIdle()
	q.wantPayloads()
	weak.wantPayloads("x")
}

func TestExclusiveQueueDoesNotReleaseAnOriginal(t *testing.T) {
	t.Parallel()
	w := newRoutedWorld(t)
	first := w.exclusive("first", control.QueueLimits{})
	q := w.fanOut("q", control.QueueSpec{}, first)
	q.reject("x")
	q.wantTrouble("only exclusive queues")
	q.wantTrouble("only exclusive queues")
	first.wantPayloads("x")
	w.remove(first)
	if q.wantTrouble("reaches no queue"); q.state.View().CopyTargets() != nil {
		t.Error("the copies of a deleted queue are still recorded")
	}
	second := w.exclusive("second", control.QueueLimits{})
	w.bind("q", second, false)
	w.fanOut("q", control.QueueSpec{Durability: control.Written}) // it is no stronger now
	q.wantIdle()
	q.wantPayloads()
	second.wantPayloads("x")
}

// The exclusive queue is full, or fails before or during its move.
func TestExclusiveQueueHoldsNoOriginal(t *testing.T) {
	t.Parallel()
	for n, reached := 0, true; reached; n++ {
		w := newRoutedWorld(t)
		exclusive, lasting := w.exclusive("e", control.QueueLimits{Messages: 2}), w.apply("d", control.QueueSpec{})
		q := w.fanOut("q", control.QueueSpec{}, exclusive, lasting)
		q.reject(numbered(3)...)
		points := 0
		w.fault = func() bool { points++; exclusive.down = points > n; return false }
		m := New(q.Queue, q)
		for waited := time.Duration(0); !q.run(m); waited += time.Second {
			if waited > 2*skipAfter {
				t.Fatalf("point %d: %s", n, q.MoveTrouble())
			}
			w.clock.now = w.clock.now.Add(time.Second)
		}
		q.wantPayloads()
		lasting.wantPayloads(numbered(3)...)
		got, _ := exclusive.contents()
		if reached = exclusive.down; !slices.Equal(got, numbered(len(got))) || !reached && len(got) != 2 {
			t.Errorf("point %d: the exclusive queue has %q", n, got)
		}
	}
}

func TestPurgeForgetsCopies(t *testing.T) {
	t.Parallel()
	w := newRoutedWorld(t)
	q := w.fanOut("q", control.QueueSpec{Replicas: 3}, w.apply("weak", control.QueueSpec{}))
	q.reject("x", "y")
	q.wantTrouble("2 cannot be moved")
	before := q.state.View()
	q.do(queue.Command{Kind: queue.Purge})
	if targets := before.CopyTargets(); q.state.View().CopyTargets() != nil || !before.HasCopy(targets[0], 1) {
		t.Error("the state has kept the copies, or an earlier view has lost them")
	}
}

func TestMoveIntoAWrittenQueueWantsItsFlush(t *testing.T) {
	t.Parallel()
	w := newRoutedWorld(t)
	w.apply("d", control.QueueSpec{Replicas: 3, Durability: control.Written})
	spec := deadLettersTo("d")
	spec.Replicas = 3
	q := w.apply("q", spec)
	q.reject("x")
	if q.wantIdle(); !slices.Equal(w.wants, []wire.Want{wire.Replicated(2, wire.Flushed)}) {
		t.Errorf("wanted %v", w.wants)
	}
}

func expiringTo(target string) control.QueueSpec {
	spec := deadLettersTo(target)
	spec.Delivery.TTL = control.Duration(time.Second)
	return spec
}

// expire lets all ready messages expire, and moves them as far as it can.
func (q *worldQueue) expire() (trouble string) {
	q.do(queue.Command{Kind: queue.Tick, Time: q.state.Time() + 1})
	q.do(queue.Command{Kind: queue.SetPolicy, Policy: &queue.Policy{DeadLetter: true, TTL: 1}})
	q.do(queue.Command{Kind: queue.Tick, Time: q.state.Time() + 10_000})
	q.do(queue.Command{Kind: queue.SetPolicy, Policy: &queue.Policy{DeadLetter: true}})
	return q.persist()
}

func TestOnlyACircleByExpiryAloneIsHeld(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"work"}, {"work", "wait"}, {"work", "wait", "longer"}} {
		w := newRoutedWorld(t)
		var loop []*worldQueue
		for i, name := range names {
			loop = append(loop, w.apply(name, expiringTo(names[(i+1)%len(names)])))
		}
		work := loop[0]
		work.publish(nil, "job")
		for range 3 {
			work.reject()
			work.wantIdle()
			for _, q := range loop[1:] {
				q.expire()
			}
			work.wantPayloads("job")
		}
		if trouble := work.expire(); !strings.Contains(trouble, "by expiry alone") {
			t.Errorf("%q: the trouble is %q", names, trouble)
		}
		work.wantPayloads("job")
		w.apply(work.Name(), deadLettersTo(work.Delivery().DeadLetterQueue)) // the advice
		work.wantIdle()
		for _, q := range loop[1:] {
			q.expire()
		}
		if work.Counts().Ready != 1 {
			t.Errorf("%q: the message has not returned to its consumers", names)
		}
	}
}

// Publishers take all room that they get, and every job fails. Each job goes round many times.
func TestFullLoopGoesOnInBoundedSpace(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	for name, limits := range map[string][]control.QueueLimits{
		"one each":  {{Messages: 1}, {Messages: 1}},
		"unequal":   {{Messages: 3}, {Messages: 20}},
		"bytes":     {{Bytes: 2000}, {Bytes: 12_000}},
		"three":     {{Messages: 8}, {Bytes: 3000}, {Messages: 2}},
		"to itself": {{Messages: 8}},
	} {
		w := newRoutedWorld(t)
		w.snapshots = false
		var loop []*worldQueue
		for i := range limits {
			spec := deadLettersTo(numbered(3)[(i+1)%len(limits)])
			spec.Limits = limits[i]
			loop = append(loop, w.apply(numbered(3)[i], spec))
		}
		for round := range 30 {
			var before, after uint64
			for _, q := range loop {
				q.reject(numbered(50)...)
				before += q.Counts().DeadLettered
			}
			for i, q := range loop {
				q.persist()
				q.publish(nil, numbered(50)...)
				after += q.Counts().DeadLettered
				// The headers of a dead letter make these short messages twice as large.
				if c := q.Counts(); fill(limits[i], c.Present(), c.Bytes) > 2.5 {
					t.Fatalf("%s, round %d: queue %d has %+v", name, round, i, c)
				}
			}
			if after == before {
				t.Fatalf("%s: nothing has moved in round %d: %s", name, round, loop[0].MoveTrouble())
			}
		}
	}
}

func TestFullQueueOutsideALoopKeepsItsLimit(t *testing.T) {
	t.Parallel()
	w := newRoutedWorld(t)
	first, second := deadLettersTo("second"), deadLettersTo("missing")
	first.Limits.Messages, second.Limits.Messages = 2, 2
	a, b := w.apply("first", first), w.apply("second", second)
	a.reject("a", "b")
	b.reject("c", "d")
	a.wantLastingTrouble("is full")
	b.wantPayloads("c", "d")
}

// A native message keeps its route in a dead-letter queue. AMQP's default exchange replaces it.
func TestDefaultExchangeReplacesTheRoute(t *testing.T) {
	t.Parallel()
	route := wire.Headers{{Key: wire.HeaderExchange, Value: "in"}, {Key: wire.HeaderRoutingKey, Value: "first"}}
	for _, c := range []struct {
		host string
		own  wire.Headers
		want string
	}{{"", route, "first"}, {"/", route, ""}, {"", route.With(wire.HeaderAMQPProperties, "\x00\x00"), ""}} {
		w := newRoutedWorld(t)
		spec := deadLettersTo("d")
		spec.VirtualHost = c.host
		q, d := w.apply("q", spec), w.apply("d", control.QueueSpec{})
		q.publish(c.own, "x")
		q.reject()
		q.wantIdle()
		if _, got := d.contents(); got[0].Get(wire.HeaderRoutingKey) != c.want {
			t.Errorf("%+v: %v", c, got[0])
		}
		d.redrive(RedriveRequest{To: q.uid()})
		if _, got := q.contents(); got[0].Get(wire.HeaderRoutingKey) != "first" {
			t.Errorf("%+v after a redrive: %v", c, got[0])
		}
	}
}

// A message that has died in a queue before dies there again, after it came in another way.
func TestRedriveRestoresTheLatestRoute(t *testing.T) {
	t.Parallel()
	const want = "second"
	w := newRoutedWorld(t)
	d := w.apply("d", control.QueueSpec{})
	q := w.fanOut("q", control.QueueSpec{}, d)
	q.publish(wire.Headers{
		{Key: deaths.Header, Value: "q;rejected;1;10;first;first"},
		{Key: wire.HeaderExchange, Value: "second"},
		{Key: wire.HeaderRoutingKey, Value: "second"},
	}, "x")
	q.reject()
	q.wantIdle()
	d.redrive(RedriveRequest{To: q.uid()})
	if _, got := q.contents(); got[0].Get(wire.HeaderExchange) != want || got[0].Get(wire.HeaderRoutingKey) != want {
		t.Errorf("the headers are %q", got[0])
	}
}

// Headers that are just below the size of large ones get their route and their deaths.
func TestMoveMakesHeadersLarge(t *testing.T) {
	t.Parallel()
	const want = "q"
	w := newRoutedWorld(t)
	d := w.apply("d", control.QueueSpec{})
	q := w.fanOut("q", control.QueueSpec{}, d)
	q.publish(wire.Headers{{Key: "k", Value: strings.Repeat("v", wire.HeaderBytesMax-4)}}, "x")
	q.reject()
	q.wantIdle()
	_, got := d.contents()
	if _, counted := got[0].Lookup(deaths.Header); got[0].Get(wire.HeaderExchange) != want || !counted {
		t.Errorf("the headers are %.40q", got[0])
	}
}

func TestLargeHeadersCountTowardsTheTargetsLimit(t *testing.T) {
	t.Parallel()
	w := newRoutedWorld(t)
	d := w.apply("d", control.QueueSpec{Limits: control.QueueLimits{Bytes: 50_000}})
	q := w.apply("q", deadLettersTo("d"))
	q.publish(wire.Headers{{Key: "trace", Value: strings.Repeat("v", 100_000)}}, "too large")
	q.reject("fits")
	q.wantLastingTrouble("raise its limits.bytes")
	d.wantPayloads("fits")
}
