package engine

import (
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/internal/cluster/feature"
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
			if n.commit(); len(r.settled) != 0 {
				t.Fatal("the accept was not held")
			}
			follows(n, r)
			if n.commit(); len(r.settled) != 1 || n.q.Counts().Accepted != 1 {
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
		busy, long bool
	}{
		"a busy disk":       {control.DeliveryPolicy{}, true, true},
		"a quiet disk":      {control.DeliveryPolicy{}, false, false},
		"message groups":    {control.DeliveryPolicy{GroupConcurrency: 1}, true, false},
		"a single consumer": {control.DeliveryPolicy{SingleActiveConsumer: true}, true, false},
		"a maximum length":  {control.DeliveryPolicy{MaxLength: 5}, true, false},
		"an ack timeout":    {control.DeliveryPolicy{AckTimeout: control.Duration(time.Minute)}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.version = feature.MessageGroups
			n := w.leader(c.policy)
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
