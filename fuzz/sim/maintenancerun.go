package main

import (
	"fmt"
	"slices"

	"weida/broker/control"
)

// maintenanceOptions turns the options of a seed into those of a maintenance run. The other runs prove the evidence.
//
// The run has only planned events and killed leaders, and at most one node is down at a time. Jobs take up to 15 s, and
// their workers extend them after each third of the ack timeout. Every job must run exactly once. One seed in four is a
// repair run (repairrun.go).
func maintenanceOptions(o *options) {
	o.maintenance = true
	o.heldEvery, o.proveEvery, o.fat, o.largePerMille, o.pace = 0, 100, false, 0, 100*millisecond
	o.snapshotBytes /= 8
	if o.repairs = o.seed%4 == 3; o.repairs {
		o.faultTime = repairAfter + 15*second
	}
}

// addMaintenanceQueues creates two queues in which a message is dead after one failed attempt.
func (c *cluster) addMaintenanceQueues() {
	for range 2 {
		spec := pinned(control.QueueSpec{}, c.shuffled()[:c.drawReplicas()]...)
		if c.o.repairs {
			spec = control.QueueSpec{Replicas: 3}
		}
		spec.Delivery = control.DeliveryPolicy{MaxAttempts: 1, SingleActiveConsumer: c.chance(4)}
		if !c.chance(3) {
			spec.Delivery.AckTimeout = control.Duration(c.between(400*millisecond, 1500*millisecond).duration())
		}
		c.addQueue(spec)
	}
}

func (c *cluster) drawReplicas() int { return pick(c.loop, []int{1, 3, 3, len(c.nodes)}) }

// startMaintenance starts the producers, the workers and the operator of a maintenance run.
func (c *cluster) startMaintenance() {
	for _, g := range c.groups {
		c.startProducer(g, "p")
		for i := range 1 + c.rng.IntN(3) {
			s := c.startConsumer(g, pick(c.loop, []string{fmt.Sprint("s", i), ""}))
			if c.ackTimeout(g) != 0 { // a delivery that waits for a handler is not extended
				s.handlers = s.credit
			}
		}
		c.after(0, c.newPoller(g, pick(c.loop, []micros{0, 400 * millisecond, 700 * millisecond})).run)
		c.after(0, c.newPoller(g, 400*millisecond).run) // its leases may end during a change of leader
	}
	operate := c.maintain
	if c.o.repairs {
		operate = c.loseNode
	}
	c.after(c.between(0, second), operate)
}

// maintain causes one planned event or leader's death after another. At most one node is down at a time.
func (c *cluster) maintain() {
	if c.calm {
		return
	}
	c.after(c.between(50*millisecond, 1200*millisecond), c.maintain)
	g := pick(c.loop, c.groups)
	leader := c.leader(g)
	allUp := !slices.ContainsFunc(c.nodes, func(n *node) bool { return !n.up || n.handingOver })
	switch k := c.rng.IntN(10); {
	case k < 2:
		c.registry.move(g, c.someVoters(g)...) // only the leader changes
	case k < 4:
		c.registry.move(g, c.shuffled()[:c.drawReplicas()]...)
	case !allUp || leader == nil:
	case k < 6:
		c.stats.rule(leaderKilled)
		leader.n.killed()
		c.after(c.drawDowntime(), leader.n.bootAgain())
	case k < 9:
		leader.n.restartInOrder()
	default:
		pick(c.loop, c.nodes).restartInOrder()
	}
}

func (l *loop) drawDowntime() micros {
	return l.between(50*millisecond, pick(l, []micros{500 * millisecond, 3 * second}))
}
