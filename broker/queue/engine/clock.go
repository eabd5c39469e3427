package engine

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/queue"
)

const (
	// stampEvery is how often proposals get a Tick although no deadline depends on them. It bounds the error of a
	// message's age and of a client's last activity.
	stampEvery = queue.TickInterval * time.Millisecond
	// leadMin is the least that the clock may run ahead of an unapplied Tick, in milliseconds. Without it, one client's
	// tiny ack timeout would slow the clock at ordinary commit latencies.
	leadMin = 50
	// wallDoubt is added to the wall time of a Tick whose leader has reason to doubt its clock. Every release finds such
	// a Tick in the future, and adds no wall time to it.
	wallDoubt = 1 << 62
	// wallSlack is how far a wall clock may go back before it is in doubt, in milliseconds.
	wallSlack = 5000
	// frozenPoll is how often a queue with a deadline looks for the end of a restore. It misses the call of
	// ClocksCompared if it is being opened then.
	frozenPoll = 5 * time.Second
)

// reading is the queue time at a moment of the monotonic clock. The zero value is no reading.
type reading struct {
	time uint64 // in milliseconds; at least 1
	at   time.Time
}

// advanced returns the queue time at a later moment, rounded down.
func (r reading) advanced(now time.Time) uint64 {
	return r.time + uint64(max(now.Sub(r.at).Milliseconds(), 0))
}

// when returns the moment at which the queue time reaches t.
func (r reading) when(t uint64) time.Time { return r.at.Add(Duration(t - min(t, r.time))) }

// Duration converts milliseconds. It returns about 35 years for anything longer.
func Duration(ms uint64) time.Duration { return time.Duration(min(ms, 1<<40)) * time.Millisecond }

// queueClock is one replica's clock of queue time. The leader writes its readings into Ticks. [Queue.Time] states what
// the clock guarantees.
type queueClock struct {
	source    Clock
	wall      func() time.Time         // Options.WallClock
	earliest  func() (time.Time, bool) // Options.EarliestWallClock
	fixed     func() (time.Time, bool) // Options.FixedWallClock
	awaits    func() bool              // Options.AwaitsClocks or Options.Restoring
	restoring func() bool              // Options.Restoring or spec.restoring
	epoch     time.Time                // the origin of nextStamp

	ticked    atomic.Bool  // the log has a Tick
	compared  atomic.Bool  // the wall time that was added last rests on the clocks of several nodes
	always    atomic.Bool  // every proposal needs a Tick
	nextStamp atomic.Int64 // nanoseconds from epoch until any proposal gets a Tick

	mu sync.Mutex
	// guarded by mu
	now       reading       // the clock advances from here
	live      reading       // the last Tick that was applied as it was made
	fromWall  time.Duration // how much of now the wall clock has supplied
	last      tick          // the last one applied
	missed    missedTick    // zero unless the age of last may change when the node has read more clocks
	assumed   uint64        // the queue time up to which the wall clock has advanced last, or 0
	earlier   *pastClock    // see Past; may be nil
	issued    uint64        // the time of the last Tick that this leader made
	leading   bool
	stopped   bool // by Queue.StopTime
	frozen    bool // Options.Restoring held at the last reading
	policy    timing
	holds     int      // polls, and policies that are proposed and not yet applied
	heldAck   uint64   // the shortest timeout since there was no hold and no lease, in milliseconds; 0 for none
	unapplied []uint64 // this leader's Ticks whose entries may start an ack timeout, in rising order
}

// tick is the content of a Tick.
type tick struct {
	time uint64
	wall int64
}

// doubted reports whether the wall time includes wallDoubt.
func (t tick) doubted() bool { return t.wall > wallDoubt/2 }

// wallAt returns the wall time that the Tick implies for a later queue time, without wallDoubt.
func (t tick) wallAt(later uint64) int64 {
	wall := t.wall + int64(later-min(later, t.time))
	if t.doubted() {
		wall -= wallDoubt
	}
	return wall
}

// missedTick describes a Tick whose age only the wall clock can tell.
type missedTick struct {
	appliedAt time.Time
	ageMax    uint64 // at that moment, in milliseconds
}

// pastClock is the clock of a replica that was closed in order to be opened again.
type pastClock struct {
	last     tick
	now      reading
	fromWall time.Duration
	missed   missedTick
	assumed  uint64
	start    time.Time // zero unless the log has been closed since the node's start at that moment
}

// timing is what the state and its delivery policy ask of the clock.
type timing struct {
	exact      bool   // the queue time matters to every command
	leased     bool   // leases are open, whose timeouts are not the policy's
	ackTimeout uint64 // in milliseconds; 0 for none
}

// Time returns the queue time in milliseconds, as this replica knows it. It is 0 until the queue's first Tick.
//
// Delays, times to live and ack timeouts count in queue time. It is the leader's monotonic clock, which the log records
// in Ticks. If the monotonic clocks of the nodes run at the same rate, these rules hold:
//
//  1. Queue time never runs faster than real time, so a delay or timeout never ends early. It counts from a moment
//     after the leader received the request. A step of a wall clock, or skew between nodes, changes nothing.
//  2. A new leader continues from the last Tick, and adds the monotonic time since it applied that Tick. The change
//     thus loses the time that the Tick took to reach it.
//  3. The one exception to rule 1 is a new leader that missed the last Tick: it read the Tick from disk after a
//     restart, got it in a snapshot, or caught up on it after it had no leader. It also adds the wall time between the
//     Tick and the moment at which it applied it, if that is positive. If it had applied an earlier Tick live, it adds
//     at most what its monotonic clock allows since that one. That wall time is from Options.WallClock of the Tick's
//     leader to Options.EarliestWallClock of the new one. Deadlines are early or late by at most the difference between
//     their errors. It does not count for idempotency keys or for the queue's lifetime. A replica that stays closed at
//     the node's start counts as if it had been opened then, by Options.FixedWallClock.
//     [Queue.TimeFromWall] reports such a leader. While Options.AwaitsClocks holds, a leader adds nothing, and nothing
//     is ever added to its Ticks. The same holds for the Ticks of a clock that has gone back and is not compared.
//  4. An ack timeout counts from the proposal of the command that made the delivery. While the log is slow to commit,
//     queue time stops at half the ack timeout after that proposal, or at 50 ms if that is more. The rest of the
//     timeout is therefore left when the delivery is made. Other deadlines are late by as long as queue time stopped.
//     While leases are open, their timeouts stop it too, so that a slow log leaves time to extend them.
//  5. While Options.Restoring holds, queue time stands still, and no wall time is added to it.
//
// Without rule 3, each restart would begin a day's delay again. A Tick has the upper bound of the time of day, and the
// new leader takes the lower bound, so one wrong clock ends nothing early. Only the next Tick records a stop by rule 4,
// so the wall time of rule 3 includes a stop after the last Tick.
func (q *Queue) Time() uint64 {
	c := &q.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.readLocked(c.source.Now())
}

// TimeFromWall returns how much wall time this replica has added to the last Tick of an earlier leader, by rule 3 of
// [Queue.Time]. On a leader it does not change after its first Tick.
func (q *Queue) TimeFromWall() time.Duration {
	q.clock.mu.Lock()
	defer q.clock.mu.Unlock()
	return q.clock.fromWall
}

// RecordWallClock makes a leader with messages or a deadline propose a Tick. The node calls it after a step of
// Options.WallClock, which a later leader would otherwise count as time that has passed.
func (q *Queue) RecordWallClock() {
	var waits bool
	q.Read(func(s *queue.State) {
		_, waits = s.NextDeadline()
		waits = waits || s.Counts().Present() > 0
	})
	if waits && q.Ready() && q.Leadership().Local != nil && q.clock.ticked.Load() {
		q.proposer.cleanUp(tickAlways, queue.Continue())
	}
}

// ClocksCompared tells the queue that Options.AwaitsClocks or Options.Restoring has ended. A leader that has made no
// Tick adds the wall time that it has missed. One that has made Ticks records the time of day in another.
func (q *Queue) ClocksCompared() {
	c := &q.clock
	c.mu.Lock()
	c.catchUpLocked()
	c.readLocked(c.source.Now())
	doubted := c.last.doubted()
	c.mu.Unlock()
	q.timer.update(func() {})
	if doubted {
		q.RecordWallClock()
	}
}

// StopTime stops the queue time for good. A node that stops calls it before it refuses requests, so that no deadline
// passes while clients cannot settle or extend.
func (q *Queue) StopTime() {
	c := &q.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.source.Now()
	c.now, c.stopped = reading{c.readLocked(now), now}, true
}

// readLocked returns the queue time. It stops the clock at the limit, so it must be called before the limit changes.
func (c *queueClock) readLocked(now time.Time) uint64 {
	if c.frozen {
		c.now.at = now
		c.missed = missedTick{}
		c.frozen = c.restoring()
	}
	if c.now.time == 0 {
		return 0
	}
	t := c.now.advanced(now)
	if limit, ok := c.limitLocked(); ok && t > limit {
		c.now = reading{limit, now}
		return limit
	}
	return t
}

// limitLocked returns the queue time that the clock may not pass until the oldest unapplied Tick is applied, or
// after StopTime.
func (c *queueClock) limitLocked() (limit uint64, ok bool) {
	if c.stopped {
		return c.now.time, true
	}
	ack := c.ackTimeoutLocked()
	if ack == 0 || len(c.unapplied) == 0 {
		return 0, false
	}
	// A limit that a new poll has lowered must not take back a time that a Tick has.
	return max(c.unapplied[0]+max(ack/2, leadMin), c.issued, c.now.time), true
}

// ackTimeoutLocked returns the shortest timeout that a delivery has or may get now, or 0 if there is none.
func (c *queueClock) ackTimeoutLocked() uint64 {
	if !c.heldLocked() {
		return c.policy.ackTimeout
	}
	return shorter(c.policy.ackTimeout, c.heldAck)
}

// heldLocked reports whether heldAck applies.
func (c *queueClock) heldLocked() bool { return c.holds > 0 || c.policy.leased }

// shorter returns the shorter of two timeouts, of which 0 is the longest.
func shorter(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// due reports whether a proposal that is made now gets a Tick, whatever its commands are.
func (c *queueClock) due(now time.Time) bool {
	return c.always.Load() || int64(now.Sub(c.epoch)) >= c.nextStamp.Load()
}

// stamp returns the fields Time, Wall and Assumed of a new Tick. The caller passes the queue time to resolved when the
// Tick is applied or lost.
func (c *queueClock) stamp() (t uint64, wall int64, assumed uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.catchUpLocked(); c.leading {
		c.missed = missedTick{} // time that is added later would shorten the durations that count from this Tick
	}
	now := c.source.Now()
	if c.now.time == 0 {
		c.now = reading{1, now}
	}
	t = c.readLocked(now)
	if c.leading && c.ackTimeoutLocked() != 0 {
		c.unapplied = append(c.unapplied, t)
	}
	c.issued = t
	return t, c.wallLocked(t), c.assumed
}

// wallLocked returns the wall time for a Tick of queue time t. It is rounded up, so that no later leader adds too much.
// Only a clock that is compared with others can take it back behind what the last Tick implies.
//
// A single node marks its Ticks with wallDoubt while its clock is more than wallSlack behind.
func (c *queueClock) wallLocked(t uint64) int64 {
	read := func() int64 { return c.wall().Add(time.Millisecond - 1).UnixMilli() }
	awaits, wall, least := c.awaits(), read(), c.last.wallAt(t)
	switch {
	case awaits:
		return max(wall, least) + wallDoubt
	case wall >= least || c.last.time == 0:
		return wall
	}
	if _, compared := c.earliest(); compared {
		return read() // the first reading may be from before the comparison
	}
	if least-wall > wallSlack {
		return least + wallDoubt
	}
	return least
}

// proposed notes that the group has taken a Tick that was made at a moment or later. Until then other proposals get
// their own, because they may reach the log first.
func (c *queueClock) proposed(made time.Time) {
	c.nextStamp.Store(int64(made.Sub(c.epoch) + stampEvery))
}

// resolved notes the end of a Tick from stamp. If the Tick is lost, the next proposal gets one.
func (c *queueClock) resolved(t uint64, lost bool) {
	if lost {
		c.nextStamp.Store(0)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i, ok := slices.BinarySearch(c.unapplied, t); ok {
		c.readLocked(c.source.Now())
		c.unapplied = slices.Delete(c.unapplied, i, i+1)
	}
}

// applied notes a Tick that is not below the state's queue time. missed says that the Tick may be old, and stored that
// the log had it when it was opened.
//
// A follower continues from the last Tick alone. An earlier one could put it ahead, because the clock of a leader may
// have lost time since.
func (c *queueClock) applied(t uint64, wall int64, missed, stored bool) {
	c.ticked.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.source.Now()
	c.last, c.missed, c.assumed = tick{t, wall}, missedTick{}, 0
	if e := c.earlier; e != nil && missed && !c.leading && e.last == c.last {
		c.now, c.fromWall, c.missed, c.assumed = e.now, e.fromWall, e.missed, e.assumed
		return
	}
	if missed && !c.leading {
		c.missed = missedTick{now, math.MaxUint64}
		if c.live.time != 0 {
			c.missed.ageMax = max(c.live.advanced(now), t) - t
		}
		if stored && c.earlier != nil && !c.earlier.start.IsZero() {
			c.missed.appliedAt = c.earlier.start
			c.addMissedLocked(c.fixed)
		} else if c.addMissedLocked(c.earliest) && !c.awaits() {
			c.missed = missedTick{} // a later step of the clocks must not change its age
		}
		return
	}
	c.live = reading{t, now}
	if !c.leading {
		c.now, c.fromWall = c.live, 0
	}
}

// addMissedLocked sets the clock to the missed Tick plus its age, which is 0 while the node awaits its peers' clocks.
// It reports whether the wall clock rests on several nodes.
func (c *queueClock) addMissedLocked(wallClock func() (time.Time, bool)) bool {
	awaits := c.awaits()
	wall, compared := wallClock()
	c.compared.Store(compared)
	age := c.missedAgeLocked(wall)
	if awaits {
		age = 0
	}
	c.now, c.fromWall = reading{c.last.time + age, c.missed.appliedAt}, Duration(age)
	if c.assumed = 0; age > 0 {
		c.assumed = c.now.time
	}
	return compared
}

// missedAgeLocked returns how old the missed Tick was when it was applied. wall is the time of day now.
func (c *queueClock) missedAgeLocked(wall time.Time) uint64 {
	appliedAt := wall.Add(c.missed.appliedAt.Sub(c.source.Now()))
	return min(uint64(max(appliedAt.UnixMilli()-c.last.wall, 0)), c.missed.ageMax)
}

// catchUpLocked fixes the age of a leader's missed Tick, unless the node still awaits its peers' clocks.
func (c *queueClock) catchUpLocked() {
	if !c.leading || c.missed == (missedTick{}) || c.stopped || c.awaits() {
		return
	}
	if _, compared := c.fixed(); compared { // the node may have read its peers' clocks since
		c.addMissedLocked(c.fixed)
	}
	c.missed = missedTick{}
}

// setLeading starts or ends this replica's time as leader.
func (c *queueClock) setLeading(leading bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLocked(c.source.Now())
	c.leading, c.unapplied, c.issued = leading, nil, 0
	c.catchUpLocked()
	c.nextStamp.Store(0)
}

// setPolicy adopts the needs of the delivery policy.
func (c *queueClock) setPolicy(p timing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLocked(c.source.Now())
	c.policy = p
	c.always.Store(p.exact || c.heldLocked())
}

// hold gives every proposal a Tick until release, because of something that the state does not show yet. ackTimeout is
// what a delivery may get because of it, or 0.
func (c *queueClock) hold(ackTimeout uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLocked(c.source.Now())
	if !c.heldLocked() {
		c.heldAck = 0
	}
	c.holds++
	c.heldAck = shorter(c.heldAck, ackTimeout)
	c.always.Store(true)
}

func (c *queueClock) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLocked(c.source.Now())
	c.holds--
	c.always.Store(c.policy.exact || c.heldLocked())
}

// noteExtension tells the clock the new timeout of a lease, in milliseconds.
func (c *queueClock) noteExtension(timeout uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readLocked(c.source.Now())
	c.heldAck = shorter(c.heldAck, timeout)
}

// pin treats the applied Tick of time t as unapplied until resolved, because its deliveries are not passed on yet.
func (c *queueClock) pin(t uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leading {
		i, _ := slices.BinarySearch(c.unapplied, t)
		c.unapplied = slices.Insert(c.unapplied, i, t)
	}
}

// until returns how long the clock needs to reach queue time t. stopped reports that it has reached its limit before.
func (c *queueClock) until(t uint64, now time.Time) (wait time.Duration, stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	current := c.readLocked(now)
	if current >= t || current == 0 {
		return 0, false
	}
	if c.frozen {
		return frozenPoll, false
	}
	limit, ok := c.limitLocked()
	return c.now.when(t).Sub(now), ok && current >= limit
}
