package engine

import (
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
)

// A held accept reaches the log before the next proposal, at its consumer's request, and at the latest after the delay.
func TestHeldAccepts(t *testing.T) {
	t.Parallel()
	for name, follows := range map[string]func(*node, *recorder){
		"a publish": func(n *node, _ *recorder) { n.publish(0) },
		"a request": func(n *node, r *recorder) { r.ProposeDelayed() },
		"the delay": func(n *node, _ *recorder) { n.run(acceptDelay) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newWorld(t).leader(control.DeliveryPolicy{})
			r := n.consumer("s", 1)
			r.DelayAccepts()
			n.publish(0)
			check(t, r.settle(queue.Accept, 0))
			if n.commit(); len(r.settled) != 0 || !n.q.HasProposals() {
				t.Fatal("the accept was not held")
			}
			follows(n, r)
			if n.commit(); len(r.settled) != 1 || n.q.Counts().Accepted != 1 || n.q.HasProposals() {
				t.Errorf("the answers are %v, and the counts %+v", r.settled, n.q.Counts())
			}
		})
	}
}

// A release decides which message is next, so it is never held.
func TestReleaseIsNotHeld(t *testing.T) {
	t.Parallel()
	n := newWorld(t).leader(control.DeliveryPolicy{})
	r := n.consumer("s", 1)
	r.DelayAccepts()
	n.publish(0)
	check(t, r.settle(queue.Release, 0))
	if n.commit(); len(r.settled) != 1 {
		t.Errorf("the answers are %v", r.settled)
	}
}

// On a busy disk an accept waits longer, unless something could be waiting for it.
func TestAcceptsWaitLongerOnABusyDisk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		policy     control.DeliveryPolicy
		replicas   int
		busy, long bool
	}{
		"a busy disk":       {control.DeliveryPolicy{}, 3, true, true},
		"a quiet disk":      {control.DeliveryPolicy{}, 3, false, false},
		"one replica":       {control.DeliveryPolicy{}, 1, true, false},
		"message groups":    {control.DeliveryPolicy{GroupConcurrency: 1}, 3, true, false},
		"a single consumer": {control.DeliveryPolicy{SingleActiveConsumer: true}, 3, true, false},
		"a maximum length":  {control.DeliveryPolicy{MaxLength: 5}, 3, true, false},
		"an ack timeout":    {control.DeliveryPolicy{AckTimeout: control.Duration(time.Minute)}, 3, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			n := w.leader(c.policy)
			n.q.SetSpec(control.QueueSpec{Replicas: c.replicas, Delivery: c.policy}, false)
			r := n.consumer("s", 1)
			r.DelayAccepts()
			r.DelayAcceptsLonger(func() bool { return c.busy })
			n.publish(0)
			check(t, r.settle(queue.Accept, 0))
			n.run(longAcceptDelay / 2)
			if n.commit(); (len(r.settled) == 0) != c.long {
				t.Errorf("after half of the long delay, the answers are %v", r.settled)
			}
			n.run(longAcceptDelay / 2)
			if n.commit(); len(r.settled) != 1 {
				t.Errorf("after the long delay, the answers are %v", r.settled)
			}
		})
	}
}

// A consumer that was promised the short delay does not share another one's long wait.
func TestShortDelayEndsALongOne(t *testing.T) {
	t.Parallel()
	n := newWorld(t).leader(control.DeliveryPolicy{})
	n.q.SetSpec(control.QueueSpec{Replicas: 3}, false)
	patient, other := n.consumer("patient", 1), n.consumer("other", 1)
	patient.DelayAccepts()
	patient.DelayAcceptsLonger(func() bool { return true })
	other.DelayAccepts()
	n.publish(0)
	n.publish(0)
	check(t, patient.settle(queue.Accept, 0))
	check(t, other.settle(queue.Accept, 0))
	n.run(acceptDelay)
	if n.commit(); n.q.Counts().Accepted != 2 {
		t.Errorf("the counts are %+v", n.q.Counts())
	}
}
