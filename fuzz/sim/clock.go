package main

import (
	"time"

	"weida/broker/cluster/clocks"
	"weida/raftstore"
)

const (
	minute = 60 * second
	hour   = 60 * minute
	// wallOrigin is the true time of day when a run begins.
	wallOrigin = 1_800_000_000 * second
)

func (t micros) duration() time.Duration { return time.Duration(t) * time.Microsecond }

func microsOf[D ~int64](d D) micros { return micros(time.Duration(d).Microseconds()) }

// Now implements engine.Clock. Like a real monotonic clock, it has another origin in every process.
func (n *node) Now() time.Time {
	if n.o.bug == "wallAsMonotonic" {
		return n.wallClock()
	}
	return time.UnixMicro(int64(n.now + micros(n.id)*1000*hour - micros(n.incarnation)*hour))
}

// AfterFunc implements engine.Clock.
func (n *node) AfterFunc(d time.Duration, f func()) (stop func() bool) {
	pending := true
	stop = func() (was bool) {
		was, pending = pending, false
		return was
	}
	n.schedule(max(microsOf(d), 0), func() {
		if stop() {
			f()
			n.wake()
		}
	})
	return stop
}

// wallClock is the node's time of day.
func (n *node) wallClock() time.Time { return time.UnixMicro(int64(wallOrigin + n.now + n.wallError)) }

// stepWall moves the node's wall clock by d.
func (n *node) stepWall(d micros) {
	if n.wallError += d; d > 0 {
		n.stats.rule(wallForward)
	} else {
		n.stats.rule(wallBack)
	}
	n.note("%v wall clock steps by %v and is wrong by %v", n, d.duration(), n.wallError.duration())
}

// drawWallStep returns a step in either direction. Most are about as long as the deadlines of a run, because a much
// longer one excuses every early deadline of a leader that reads it.
func (l *loop) drawWallStep() micros {
	d := l.between(1, pick(l, []micros{10 * millisecond, 300 * millisecond, second, 3 * second, 24 * hour}))
	return pick(l, []micros{d, -d})
}

// skewWalls gives wall clocks their first errors. In half of the runs only one node's clock is ever wrong.
func (c *cluster) skewWalls() {
	if c.chance(2) {
		c.wrongClock = pick(c.loop, c.nodes)
		c.wrongClock.wallError = c.drawLargeStep()
		return
	}
	for _, n := range c.nodes {
		if c.chance(2) {
			n.wallError = c.drawWallStep()
		}
	}
}

// drawLargeStep returns a step that is longer than every deadline of a run.
func (l *loop) drawLargeStep() micros {
	d := pick(l, []micros{15 * minute, 2 * hour, 24 * hour})
	return pick(l, []micros{d, -d})
}

// startClocks is called when the process starts. It knows no peer's clock yet.
func (n *node) startClocks() { n.clocks = clocks.NewSet(n.Now, n.wallClock) }

// readClock records the wall clock of a peer, if the link to it is up.
func (n *node) readClock(id raftstore.NodeID) {
	if n.up && n.peers[id] && n.node(id).up {
		n.clocks.Record(uint64(id), n.node(id).wallClock(), n.Now())
	}
}

func (c *cluster) readClocks() {
	for _, n := range c.nodes {
		for _, peer := range c.nodes {
			n.readClock(peer.id)
		}
	}
}

// timeOfDay returns the bounds of the time of day that the node's queues use.
func (n *node) timeOfDay() (earliest func() (time.Time, bool), latest func() time.Time) {
	if n.o.bug == "ownWallClock" {
		return func() (time.Time, bool) { return n.wallClock(), false }, n.wallClock
	}
	return n.clocks.Earliest, n.clocks.Latest
}

// excusedError returns how wrong a bound of the node's time of day is, as far as the guarantee excuses that. It excuses
// nothing if only one clock is wrong and the node has read another.
func (n *node) excusedError(bound time.Time) micros {
	if n.wrongClock != nil && n.clocks.Compared() {
		return 0
	}
	return micros(bound.UnixMicro()) - wallOrigin - n.now
}

// stepWalls steps wall clocks while the faults last, after the nodes have read each other's. Half of the steps hit the
// leader of a queue, unless only one clock may be wrong. The clocks stay wrong afterwards.
func (c *cluster) stepWalls() {
	if c.calm {
		return
	}
	c.after(c.between(200*millisecond, 2*second), c.stepWalls)
	c.readClocks()
	if c.wrongClock != nil {
		c.wrongClock.stepWall(c.drawLargeStep())
		return
	}
	n := pick(c.loop, c.nodes)
	if r := c.leader(pick(c.loop, c.groups)); r != nil && c.chance(2) {
		n = r.n
	}
	n.stepWall(c.drawWallStep())
}
