package engine

import (
	"testing"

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
