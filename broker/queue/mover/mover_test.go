package mover

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
)

func numbered(n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprint(i))
	}
	return list
}

func (q *worldQueue) wantPayloads(want ...string) {
	q.w.Helper()
	if got, _ := q.contents(); !slices.Equal(got, want) {
		q.w.Errorf("%s holds %.20q, want %.20q", q.Name(), got, want)
	}
}

// wantTrouble runs a new mover until it has reported why it waits.
func (q *worldQueue) wantTrouble(text string) {
	q.w.Helper()
	if q.move() || !strings.Contains(q.MoveTrouble(), text) {
		q.w.Errorf("the trouble of %s is %q, want %q", q.Name(), q.MoveTrouble(), text)
	}
}

func (q *worldQueue) wantIdle() {
	q.w.Helper()
	if !q.move() || q.MoveTrouble() != "" {
		q.w.Errorf("%s is not idle: %s", q.Name(), q.MoveTrouble())
	}
}

// failAt makes the nth point of failure fail. It returns whether that point was reached.
func (w *moveWorld) failAt(n int) (reached func() bool) {
	w.fault = func() bool { n--; return n == -1 }
	return func() bool { return n < 0 }
}

func deadLetterHeaders(origin, offset, reason, attempts string) wire.Headers {
	return wire.Headers{
		{Key: wire.HeaderOriginQueue, Value: origin},
		{Key: wire.HeaderOriginOffset, Value: offset},
		{Key: wire.HeaderReason, Value: reason},
		{Key: wire.HeaderAttempts, Value: attempts},
	}
}

// A dead letter keeps its own headers. In a chain, the dead-letter headers name the last queue.
func TestDeadLetterHeaders(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	a, b, c := w.apply("a", deadLettersTo("b")), w.apply("b", deadLettersTo("c")), w.apply("c", control.QueueSpec{})
	own := wire.Headers{{Key: "k", Value: "v"}}
	a.publish(nil, "gone")
	a.settle(queue.Accept)
	a.publish(own, "x")
	for _, step := range []struct {
		from, to *worldQueue
		offset   string
	}{{a, b, "1"}, {b, c, "0"}} {
		step.from.reject()
		step.from.wantIdle()
		step.from.wantPayloads()
		step.to.wantPayloads("x")
		want := slices.Concat(own, deadLetterHeaders(step.from.Name(), step.offset, "rejected", "1"))
		if _, got := step.to.contents(); !slices.Equal(got[0].With(deaths.Header, ""), want) {
			t.Errorf("headers %v, want %v", got[0], want)
		}
	}
}

func TestRestoredDeadMessageKeepsItsReason(t *testing.T) {
	t.Parallel()
	expired := &queue.Message{Offset: 3, Dead: queue.DeadExpired}
	for _, c := range []struct {
		m         *queue.Message
		own, want wire.Headers
	}{
		{expired, deadLetterHeaders("q", "9", "max-attempts", "5"), deadLetterHeaders("q", "3", "max-attempts", "5")},
		{expired, deadLetterHeaders("p", "9", "max-attempts", "5"), deadLetterHeaders("q", "3", "expired", "0")},
		{expired, deadLetterHeaders("q", "9", "other", "5"), deadLetterHeaders("q", "3", "expired", "0")},
		{
			&queue.Message{Attempt: 1, Dead: queue.DeadRejected},
			deadLetterHeaders("q", "9", "expired", "0"), deadLetterHeaders("q", "0", "rejected", "1"),
		},
	} {
		if got := movedHeaders("q", c.m, slices.Clone(c.own), new(queue.MoveStamp)); !slices.Equal(got, c.want) {
			t.Errorf("%v became %v, want %v", c.own, got, c.want)
		}
	}
}

func TestMoveWantsTheTargetsCommit(t *testing.T) {
	t.Parallel()
	written := control.QueueSpec{Durability: control.Written}
	for _, c := range []struct {
		source, target control.QueueSpec
		want           wire.Want
	}{
		{written, written, wire.Stored(wire.Written)},
		{written, control.QueueSpec{}, wire.Stored(wire.Flushed)},
		{control.QueueSpec{Replicas: 3}, control.QueueSpec{Replicas: 3}, wire.Replicated(2, wire.Flushed)},
		{control.QueueSpec{Replicas: 4}, control.QueueSpec{Replicas: 5}, wire.Replicated(3, wire.Flushed)},
	} {
		w := newMoveWorld(t)
		c.source.Delivery.DeadLetterQueue = "d"
		w.apply("d", c.target)
		q := w.apply("q", c.source)
		q.reject("x")
		if q.wantIdle(); !slices.Equal(w.wants, []wire.Want{c.want}) {
			t.Errorf("%+v to %+v: wanted %v", c.source, c.target, w.wants)
		}
	}
}

// A mover fails before or after each of its commands and publishes. Then it goes on, or a new leader's does while it
// is still running.
func TestMoveSurvivesAFailureAtEveryPoint(t *testing.T) {
	t.Parallel()
	for _, deposed := range []bool{false, true} {
		for n := 0; ; n++ {
			w := newMoveWorld(t)
			q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
			q.reject("same", "same", "other")
			reached, m := w.failAt(n), New(q.Queue, q)
			if q.run(m); !reached() {
				break
			}
			if deposed {
				old := q.deposed()
				q.wantIdle()
				q.reject("later")
				q.wantIdle()
				old.run(New(old.Queue, deposedPort{old}))
			} else {
				q.run(m)
				q.reject("later")
				q.run(m)
			}
			q.wantPayloads()
			got, _ := d.contents()
			if slices.Sort(got); !slices.Equal(got, []string{"later", "other", "same", "same"}) {
				t.Fatalf("point %d, deposed %v: %q", n, deposed, got)
			}
		}
	}
}

// A hold may come between the target's confirmation and the EndMove. The same mover goes on after it.
func TestMoveSurvivesAHoldAtEveryPoint(t *testing.T) {
	t.Parallel()
	for n := 1; ; n++ {
		w := newMoveWorld(t)
		q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
		q.reject("a", "b")
		left, m := n, New(q.Queue, q)
		w.fault = func() bool {
			if left--; left == 0 {
				q.do(queue.Command{Kind: queue.HoldMoves, Token: 1, Delay: 1000})
			}
			return false
		}
		if q.run(m); left > 0 {
			break
		}
		q.do(queue.Command{Kind: queue.HoldMoves, Token: 1})
		q.run(m)
		q.wantPayloads()
		d.wantPayloads("a", "b")
	}
}

// A full target frees the source as far as it has room.
func TestMoveToAFullTarget(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	q, d := w.apply("q", deadLettersTo("d")), w.apply("d", holding(200))
	all := numbered(300)
	q.reject(all...)
	q.wantLastingTrouble(`the queue "d" is full`)
	q.wantPayloads(all[200:]...)
	d.wantPayloads(all[:200]...)

	m := New(q.Queue, q)
	for want := moveWaitFirst; want < unfitCheckEvery; want *= 2 {
		if wait, _ := m.Step(t.Context()); wait == 0 {
			want /= 2
		} else if wait != want {
			t.Fatalf("waits %v, want %v", wait, want)
		}
	}
	d.settle(queue.Accept)
	if !q.run(m) || q.MoveTrouble() != "" {
		t.Errorf("trouble: %s", q.MoveTrouble())
	}
	d.wantPayloads(all[200:]...)
}

func TestMoveFollowsItsTarget(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	q := w.apply("q", deadLettersTo("d"))
	q.reject("purged")
	q.wantTrouble(`the dead-letter queue "d" does not exist`)
	if q.do(queue.Command{Kind: queue.Purge}); q.MoveTrouble() != "" {
		t.Errorf("trouble without messages: %s", q.MoveTrouble())
	}

	d := w.apply("d", holding(1))
	q.reject("a", "b", "c")
	q.wantLastingTrouble("is full")
	d.settle(queue.Accept)
	q.wantLastingTrouble("is full")
	d.wantPayloads("b")

	w.remove(d)
	again := w.apply("d", control.QueueSpec{})
	q.wantIdle()
	again.wantPayloads("c")
}

// A registry that is too old to know the target does not show that it was deleted.
func TestMoveWaitsForAStaleRegistry(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	q := w.apply("q", deadLettersTo("d"))
	stale, err := control.Restore(w.registry.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	w.apply("d", control.QueueSpec{})
	q.reject("a", "b")
	New(q.Queue, q).Step(t.Context()) // begins the move
	w.registry = stale
	if q.move() || q.state.Moving() == 0 {
		t.Error("the move has ended")
	}
}

// After a recovery the source's offsets and sequences are used again, here for identical messages.
func TestMoveAfterTheSourceIsTakenBack(t *testing.T) {
	t.Parallel()
	for _, moving := range []bool{false, true} {
		w := newMoveWorld(t)
		q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
		before := q.state.Snapshot()
		q.reject("x")
		q.wantIdle()
		if moving {
			q.reject("y")
			q.wantIdle()
		}
		q.restore(before)
		q.reject("x")
		want := []string{"x", "x"}
		if moving { // the survivor had a BeginMove that the lost majority replaced
			q.do(queue.Command{Kind: queue.BeginMove, Move: &queue.MoveRequest{Target: d.uid()}})
			want = []string{"x", "y", "x"}
		}
		q.wantIdle()
		d.wantPayloads(want...)
	}
}

func TestMoveBoundsItsOpenBodies(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{})
	half := strings.Repeat("x", BytesMax/2)
	q.reject(half, half, half+half+"x", "small")
	var most int
	w.fault = func() bool { most = max(most, q.open); return false }
	if q.wantIdle(); most != 2 || d.Counts().In != 4 {
		t.Errorf("%d bodies were open at once, and %d arrived", most, d.Counts().In)
	}
}

func TestOrphanedMoverIsEnded(t *testing.T) {
	t.Parallel()
	w := newMoveWorld(t)
	d := w.apply("d", control.QueueSpec{})
	gone, stays := w.apply("gone", deadLettersTo("d")), w.apply("stays", deadLettersTo("d"))
	for _, q := range []*worldQueue{gone, stays} {
		q.reject("x")
		q.wantIdle()
	}
	d.do(queue.Command{Kind: queue.Register, Producer: "a/1"})
	d.do(queue.Command{Kind: queue.Register, Producer: queue.MoverID(1000)}) // newer than the registry
	w.remove(gone)
	if early := d.EndOrphanedMovers(d.Registry); len(early) > 0 {
		t.Fatalf("while its message is present: %+v", early)
	}
	d.settle(queue.Accept)
	got := d.EndOrphanedMovers(d.Registry)
	if want := []queue.Command{{Kind: queue.EndProducers, Producer: queue.MoverID(gone.uid())}}; !slices.Equal(got, want) {
		t.Fatalf("%+v", got)
	}
	if d.do(got[0]); d.state.Producers() != 3 {
		t.Errorf("%d producers", d.state.Producers())
	}
}

// redrive asks for parts until the redrive is done or fails, and returns their sum.
func (q *worldQueue) redrive(req RedriveRequest) RedriveResult {
	sum := RedriveResult{Moved: map[string]uint64{}, Skipped: map[string]uint64{}}
	for m := New(q.Queue, q); ; {
		res := m.Redrive(q.w.Context(), req)
		for name, n := range res.Moved {
			sum.Moved[name] += n
		}
		for reason, n := range res.Skipped {
			sum.Skipped[reason] += n
		}
		sum.Code, sum.Pending, req.Start, req.End = res.Code, res.Pending, res.Next, res.End
		if res.Code != 0 || res.Next >= res.End || req.Count != 0 {
			return sum
		}
		q.publish(deadLetterHeaders("a", "0", "rejected", "1"), "late")
	}
}

func TestRedriveSelects(t *testing.T) {
	t.Parallel()
	type counts = map[string]uint64
	for name, c := range map[string]struct {
		req            RedriveRequest
		to             bool
		moved, skipped counts
	}{
		"all": {
			moved: counts{"a": 300, "b": 1},
			skipped: counts{
				SkipNotReady: 1, SkipNoOrigin: 1, SkipNotASource: 2, SkipNotAllowed: 1, SkipTooLarge: 1, SkipUntrustedOrigin: 1,
			},
		},
		"from":  {RedriveRequest{From: "b"}, false, counts{"b": 1}, counts{SkipOtherOrigin: 306, SkipTooLarge: 1}},
		"count": {RedriveRequest{Count: 3}, false, counts{"a": 2, "b": 1}, counts{SkipNotReady: 1, SkipTooLarge: 1}},
		"to":    {RedriveRequest{}, true, counts{"other": 307}, counts{SkipNotReady: 1}},
	} {
		for _, c.req.DryRun = range []bool{true, false} {
			w := newMoveWorld(t)
			d, other := w.apply("d", control.QueueSpec{}), w.apply("other", control.QueueSpec{})
			small := deadLettersTo("d")
			small.Limits.MessageBytes = 1
			a, b, denied := w.apply("a", deadLettersTo("d")), w.apply("b", small), w.apply("denied", deadLettersTo("d"))
			from := func(origin string) wire.Headers {
				return append(deadLetterHeaders(origin, "0", "rejected", "1"), wire.Header{Key: "k", Value: "v"})
			}
			d.publish(from("a"), "held")
			d.do(queue.Command{Kind: queue.Attach, Subscription: "s", Session: 1, Limit: 1})
			d.publish(from("b"), "xx", "x")
			d.publish(from("a"), numbered(300)...)
			for _, h := range []wire.Headers{nil, from("other"), from("missing"), from("denied")} {
				d.publish(h, "x")
			}
			d.store(queue.Command{Kind: queue.Publish}, from("a"), []byte("forged"))
			req := c.req
			if req.Allowed, req.Denied = []uint64{a.uid(), b.uid()}, []uint64{denied.uid()}; c.to {
				req.To = other.uid()
			}
			got := d.redrive(req)
			if got.Code != 0 || !maps.Equal(got.Moved, c.moved) || !maps.Equal(got.Skipped, c.skipped) {
				t.Errorf("%s, dry %v: %+v", name, req.DryRun, got)
			}
			for _, q := range []*worldQueue{a, b, denied, other} {
				want := c.moved[q.Name()]
				if req.DryRun {
					want = 0
				}
				_, headers := q.contents()
				if uint64(len(headers)) != want || want > 0 && !slices.Equal(headers[0], wire.Headers{{Key: "k", Value: "v"}}) {
					t.Errorf("%s, dry %v: %s has %d messages", name, req.DryRun, q.Name(), len(headers))
				}
			}
		}
	}
}

// What does not fit stays ready, so it can be consumed or go elsewhere.
func TestRedriveToAFullTarget(t *testing.T) {
	t.Parallel()
	for _, limits := range []control.QueueLimits{{Messages: 3}, {Bytes: 3 * (1 + queue.MessageCost)}} {
		w := newMoveWorld(t)
		q, d := w.apply("q", control.QueueSpec{Limits: limits}), w.apply("d", control.QueueSpec{})
		q.publish(nil, "x")
		d.publish(deadLetterHeaders("q", "0", "rejected", "1"), numbered(5)...)
		got := d.redrive(RedriveRequest{To: q.uid()})
		if got.Code != wire.QueueFull || got.Moved["q"] != 2 || got.Pending != 0 {
			t.Errorf("%+v: %+v", limits, got)
		}
		if q.wantPayloads("x", "0", "1"); d.Counts().Ready != 3 {
			t.Errorf("%+v: %+v", limits, d.Counts())
		}
	}
}

func TestRedriveSurvivesAFailureAtEveryPoint(t *testing.T) {
	t.Parallel()
	for n := 0; ; n++ {
		w := newMoveWorld(t)
		q, d := w.apply("q", control.QueueSpec{}), w.apply("d", control.QueueSpec{})
		d.publish(nil, "same", "same", "other")
		reached, req := w.failAt(n), RedriveRequest{To: q.uid()}
		first := d.redrive(req)
		if !reached() {
			break
		}
		second := d.redrive(req)
		moved := first.Moved["q"] + second.Moved["q"]
		got, _ := q.contents()
		if slices.Sort(got); first.Code == 0 || second.Code != 0 || !slices.Equal(got, []string{"other", "same", "same"}) ||
			moved != 3 && first.Code != wire.MutationIndeterminate || d.Counts().Redriven != 3 {
			t.Fatalf("point %d: %+v, then %+v: %q", n, first, second, got)
		}
	}
}
