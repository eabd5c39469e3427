package mover

import (
	"slices"
	"testing"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
)

// Dead messages outlast a policy without a dead-letter queue, also those of a move. They need no mover and no Tick.
func TestDeadMessagesWaitForADeadLetterQueue(t *testing.T) {
	t.Parallel()
	for _, purge := range []bool{false, true} {
		w := newMoveWorld(t)
		q, d := w.apply("q", deadLettersTo("d")), w.apply("d", holding(1))
		q.reject("a", "b")
		q.wantLastingTrouble("is full")
		q.reject("c")
		w.apply("q", control.QueueSpec{})
		q.do(queue.Command{Kind: queue.Tick, Time: 1000})
		q.reject("removed")
		idle := q.move()
		if _, timed := q.state.NextDeadline(); !idle || timed || q.MoveDue() || q.MoveTrouble() == "" {
			t.Errorf("idle %v, a deadline %v, due %v, trouble %q", idle, timed, q.MoveDue(), q.MoveTrouble())
		}
		q.wantPayloads("b", "c")
		want := []string{"a"}
		if purge {
			q.do(queue.Command{Kind: queue.Purge})
		} else {
			want = append(want, "b", "c")
			w.apply("d", control.QueueSpec{})
			w.apply("q", deadLettersTo("d"))
		}
		q.wantIdle()
		q.wantPayloads()
		d.wantPayloads(want...)
	}
}

// unfitTargets take the message "a", refuse "large", and have room for "c".
var unfitTargets = map[string]control.QueueLimits{
	"raise its limits.messageBytes, or name another dead-letter queue": {MessageBytes: 1},
	"raise its limits.bytes, or name another dead-letter queue":        {Bytes: 2 * (queue.MessageCost + 100)},
}

var large = string(make([]byte, 1000))

// The policy names another dead-letter queue after a mover has failed at any point. Each message arrives in one of
// the two, although the old one is now too weak for the source.
func TestMoveLeavesAnUnfitTarget(t *testing.T) {
	t.Parallel()
	for trouble, limits := range unfitTargets {
		for n, reached := 0, true; reached; n++ {
			w := newMoveWorld(t)
			q, d := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{Limits: limits})
			q.reject("a", large, "c")
			failed := w.failAt(n)
			if q.move(); !failed() {
				reached, w.fault = false, func() bool { return false }
				q.wantTrouble(trouble)
			}
			spec := deadLettersTo("e")
			spec.Replicas = 3
			e := w.apply("e", control.QueueSpec{Replicas: 3})
			w.apply("q", spec)
			q.wantIdle()
			q.wantPayloads()
			first, _ := d.contents()
			second, _ := e.contents()
			if !slices.Equal(slices.Sorted(slices.Values(slices.Concat(first, second))), []string{large, "a", "c"}) {
				t.Errorf("%+v, point %d: %.5q, then %.5q", limits, n, first, second)
			}
		}
	}
}

// A deposed leader still has the move that its successor took back, and the old target has room again.
func TestDeposedMoverStoresNothingAfterAnAbort(t *testing.T) {
	t.Parallel()
	for _, wasOpen := range []bool{false, true} {
		w := newMoveWorld(t)
		q, d, e := w.apply("q", deadLettersTo("d")), w.apply("d", control.QueueSpec{}), w.apply("e", control.QueueSpec{})
		q.reject("x")
		stale := New(q.Queue, q)
		if stale.Step(t.Context()); !wasOpen {
			stale.closeStream()
		}
		old := q.deposed()
		stale.q, stale.port = old.Queue, deposedPort{old}

		w.apply("q", deadLettersTo("e"))
		q.wantIdle()
		old.run(stale)
		old.run(stale)
		d.wantPayloads()
		e.wantPayloads("x")
	}
}

// The registry has a new dead-letter routing key, and the queue's spec still has the old one.
func TestDeadLetterWaitsForItsNewRoutingKey(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ before, after control.DeliveryPolicy }{
		{control.DeliveryPolicy{DeadLetterRoutingKey: "old"}, control.DeliveryPolicy{DeadLetterRoutingKey: "new"}},
		{control.DeliveryPolicy{}, control.DeliveryPolicy{DeadLetterEmptyKey: true}},
	} {
		w := newRoutedWorld(t)
		d := w.apply("d", control.QueueSpec{})
		q := w.fanOut("q", control.QueueSpec{Delivery: c.before}, d)
		q.reject("a")
		old := q.Spec()
		w.fanOut("q", control.QueueSpec{Delivery: c.after})
		adopted := q.Spec()
		q.SetSpec(old, false)
		q.move()
		d.wantPayloads()

		q.SetSpec(adopted, false)
		q.wantIdle()
		_, headers := d.contents()
		if len(headers) != 1 || headers[0].Get(wire.HeaderRoutingKey) != c.after.DeadLetterRoutingKey {
			t.Errorf("with the key %q, the dead letters have the headers %v", c.after.DeadLetterRoutingKey, headers)
		}
	}
}
