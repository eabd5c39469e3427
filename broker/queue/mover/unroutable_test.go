package mover

import (
	"context"
	"testing"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
)

// laggingPort is a port whose registry changes when it catches up.
type laggingPort struct {
	*worldQueue
	catchUp func() bool
}

func (p laggingPort) CatchUp(context.Context) bool { return p.catchUp() }

// Of three messages, the first was dropped before the upgrade, and the second after it.
func TestOnlyCurrentBindingsDropALetter(t *testing.T) {
	for name, c := range map[string]struct {
		answers, binds       bool
		dead, dropped, moved uint64
	}{
		"no binding":                    {answers: true, dead: 1, dropped: 1},
		"a binding that the node lacks": {answers: true, binds: true, moved: 2},
		"no control leader":             {dead: 2},
	} {
		w := newRoutedWorld(t)
		target := w.apply("target", control.QueueSpec{})
		q := w.fanOut("q", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 1}})
		q.do(queue.Command{Kind: queue.SetPolicy, Policy: new(engine.PolicyOf(new(q.Spec())))})
		q.publish(nil, "a", "b")
		q.do(queue.Command{Kind: queue.Tick, Time: 1, OrdersDeaths: true})
		q.publish(nil, "c")
		q.run(New(q.Queue, laggingPort{q, func() bool {
			if c.binds {
				w.bind("q", target, false)
			}
			return c.answers
		}}))
		n, trouble := q.Counts(), q.MoveTrouble()
		if n.Dead != c.dead || n.Dropped != c.dropped || n.DeadLettered != c.moved || (trouble != "") != (c.dead > 0) {
			t.Errorf("%s: the counts are %+v, and the trouble is %q", name, n, trouble)
		}
	}
}
