package queue

import "math"

// A scheduled message is stored at its publish, but joins the queue only when it is due. Until then it counts as
// delayed, no time to live runs, and it has no place in its message group. When it arrives, it goes behind the messages
// that were published until then, although its offset is lower than theirs; see order.go.
//
// The header weida-due marks such a message, so copies, moves and backups need no field for it. A backup writes the due
// time there as a time of day, or the number of the arrival once the message has arrived. It gives that number to the
// ordinary messages behind it too, because a restore loads by offset. A move sends what is left of the delay, so that
// no wall clock matters. It writes the source's due time into the header, and the target keeps the order of those
// times.

// schedule holds the scheduled messages. The columns have offsets as keys.
type schedule struct {
	waiting column   // the due time of each message that waits for the end of a delay
	byWall  wallDues // the same for those that wait for a time of day
	moving  column   // the same for those of either kind that an operator is moving
	ttls    column   // the own time to live of all those, as a duration

	// A restored message may have arrived before queue time 0, so these hold queue times plus ageOffset.
	dues     column // of each message that has arrived
	arrivals column // when each of those did, or a waiting one before its backup; the policy's ttl counts from then

	arrived  uint64    // how many messages have ever arrived
	numbers  column    // of each message that has: the value of arrived after its arrival
	behind   column    // and the next offset at that moment
	lines    [2]column // by readiness: the number of each that is ready and has no group
	attempts column    // of the messages in lines[readyReturned]
	// ranks orders the messages of lines that have a priority. It is derived.
	ranks [2]column

	moved lastMoved
}

// columns returns the columns of a snapshot, in its order.
func (x *schedule) columns() [11]*column {
	return [...]*column{
		&x.waiting, &x.moving, &x.ttls, &x.dues, &x.arrivals, &x.lines[readyFresh], &x.lines[readyReturned], &x.attempts,
		&x.byWall.column, &x.behind, &x.numbers,
	}
}

func (x *schedule) freeze() schedule {
	frozen := *x
	for _, c := range x.columns() {
		c.freeze()
	}
	x.moved.source.freeze()
	x.moved.due.freeze()
	x.ranks[readyFresh].freeze()
	x.ranks[readyReturned].freeze()
	return frozen
}

func (x *schedule) waiters() int { return x.waiting.len + x.byWall.len }

func (x *schedule) waits(offset uint64) bool { return x.waiting.has(offset) || x.byWall.has(offset) }

// stopWaiting reports whether the message was waiting.
func (x *schedule) stopWaiting(offset uint64) bool {
	_, byDelay := x.waiting.take(offset)
	_, byWall := x.byWall.take(offset)
	return byDelay || byWall
}

// nextArrival returns the queue time at which the first waiting message is due, or math.MaxUint64.
func (x *schedule) nextArrival(c *clock) uint64 { return min(x.waiting.least(), x.byWall.next(c)) }

func (x *schedule) ready() int { return x.lines[readyFresh].len + x.lines[readyReturned].len }

func (x *schedule) isReady(offset uint64) bool {
	return x.lines[readyFresh].has(offset) || x.lines[readyReturned].has(offset)
}

// forget is called for a message that has been taken from its place and leaves the queue.
func (x *schedule) forget(offset uint64) {
	if x.moving.len+x.ttls.len+x.arrivals.len > 0 {
		for _, c := range [...]*column{&x.moving, &x.ttls, &x.dues, &x.arrivals, &x.behind, &x.numbers} {
			c.take(offset)
		}
	}
}

// keep forgets all messages but those in a list, which are under delivery or in a move.
func (x *schedule) keep(list []delivery) {
	x.moved = lastMoved{}
	for _, c := range x.columns() {
		before := c.freeze()
		c.clear()
		for i := 0; before.len > 0 && i < len(list); i++ {
			if v, ok := before.get(list[i].offset); ok {
				c.put(list[i].offset, v)
			}
		}
	}
	x.ranks[readyFresh].clear()
	x.ranks[readyReturned].clear()
}

func rankOf(priority uint8, number uint64) uint64 {
	return uint64(priorityMax-priority)<<ticketBits | min(number, 1<<ticketBits-1)
}

// enterLine makes a message ready if it has arrived. It returns false for any other message.
func (x *schedule) enterLine(offset, attempts uint64, priority uint8) bool {
	number, arrived := x.numbers.get(offset)
	if !arrived {
		return false
	}
	how := readyFresh
	if attempts > 0 {
		how = readyReturned
		x.attempts.put(offset, attempts)
	}
	x.lines[how].put(offset, number)
	if priority > 0 {
		x.ranks[how].put(offset, rankOf(priority, number))
	}
	return true
}

// leaveLine undoes enterLine. ok is false if the message is in no line.
func (x *schedule) leaveLine(offset uint64) (attempts uint64, ok bool) {
	for how := range x.lines {
		if _, ok = x.lines[how].take(offset); ok {
			x.ranks[how].take(offset)
			attempts, _ = x.attempts.take(offset)
			return attempts, true
		}
	}
	return 0, false
}

// candidate is a ready message that may be assigned next.
type candidate struct {
	offset   uint64
	priority uint8
	number   uint64
}

// next returns the first message of the lines. With fresh, it considers only those that were never assigned.
func (x *schedule) next(fresh bool) (first candidate, ok bool) {
	for how := range x.lines {
		line, ranks := &x.lines[how], &x.ranks[how]
		if line.len == 0 || (fresh && readiness(how) == readyReturned) {
			continue
		}
		c := candidate{offset: line.leastKey()}
		if ranks.len > 0 {
			c = candidate{offset: ranks.leastKey(), priority: uint8(priorityMax - ranks.least()>>ticketBits)}
		}
		c.number, _ = line.get(c.offset)
		if !ok || rankOf(c.priority, c.number) < rankOf(first.priority, first.number) {
			first = c
			ok = true
		}
	}
	return first, ok
}

// takeUngrouped is backlog.take that includes the scheduled messages.
func (s *State) takeUngrouped(fresh bool) (offset, attempts uint64, m message) {
	b := &s.backlog
	first, ok := b.schedule.next(fresh)
	if !ok {
		return b.take(fresh)
	}
	if rival, found := b.peek(fresh); found {
		behind, _ := b.schedule.behind.get(first.offset)
		if priority := b.priorities.of(rival); priority > first.priority || (priority == first.priority && rival < behind) {
			return b.take(fresh)
		}
	}
	m, _ = b.present.get(first.offset)
	return first.offset, b.takeWaiting(first.offset), m
}

// HasScheduled reports whether the queue has a scheduled message. Its order may then differ from that of the offsets.
func (s *State) HasScheduled() bool {
	x := &s.backlog.schedule
	return x.waiters()+x.moving.len+x.dues.len > 0
}

// AwaitsRestored reports whether restored messages that were due at their restore have yet to arrive. A new message
// would overtake them.
func (s *State) AwaitsRestored() bool {
	x := &s.backlog.schedule
	return x.byWall.len > 0 && x.arrivals.has(x.byWall.leastKey())
}

// addScheduled takes the message that was published last from its place, and schedules it.
func (s *State) addScheduled(c *Command, offset uint64) {
	x := &s.backlog.schedule
	s.backlog.takeWaiting(offset)
	if c.TTL != 0 {
		x.ttls.put(offset, min(c.TTL, durationMax))
	}
	if c.Group != 0 && s.policy.GroupConcurrency != 0 {
		g := s.groups.edit(c.Group)
		g.concurrency = s.policy.GroupConcurrency
		g.later++
		s.groups.later.put(offset, c.Group)
		s.admit(c.Group, g)
	}
	if c.DueWall == 0 {
		x.waiting.put(offset, s.clock.after(max(c.Delay, 1)))
		return
	}
	x.byWall.add(offset, min(c.DueWall, durationMax), &s.clock)
	if c.Age != 0 && c.DueWall <= uint64(s.clock.timeOfDay()) {
		age := min(c.Age, durationMax)
		if age >= AgeSpared {
			age = 1
		}
		x.arrivals.put(offset, s.clock.now+ageOffset-age)
	}
}

// markDue makes a message dead that the queue of a delayed exchange gets without a due time.
func (s *State) markDue(c *Command) {
	if s.policy.Delays && !c.Scheduled && c.Dead == 0 {
		c.Dead = DeadExpired
		c.Delay = 0
		c.TTL = 0
	}
}

// arriveNext lets the first waiting message join the queue. One is due.
func (s *State) arriveNext() {
	x := &s.backlog.schedule
	if x.byWall.next(&s.clock) <= s.clock.now && x.byWall.overdue()+min(x.waiting.least(), s.clock.now) >= s.clock.now {
		s.arriveByWall()
	} else {
		s.arrive(x.waiting.leastKey(), x.waiting.least()+ageOffset)
	}
}

// arriveByWall lets the message with the first time of day join the queue.
func (s *State) arriveByWall() {
	w := &s.backlog.schedule.byWall
	s.arrive(w.leastKey(), min(w.place(w.least()), s.clock.now+ageOffset))
}

func (s *State) arrive(offset, due uint64) {
	x := &s.backlog.schedule
	x.stopWaiting(offset)
	if s.policy.Delays {
		x.forget(offset)
		s.keepDead(offset, 0, DeadExpired)
		return
	}
	x.dues.put(offset, due)
	x.arrived++
	x.numbers.put(offset, x.arrived)
	x.behind.put(offset, s.backlog.next)
	restored := x.arrivals.has(offset)
	if !restored {
		x.arrivals.put(offset, s.clock.now+ageOffset)
	}
	ttl, _ := x.ttls.take(offset)
	if s.policy.TTLZero { // the Tick may still assign the message
		ttl = 1
	}
	if ttl != 0 {
		s.expiries.running.put(offset, s.clock.after(ttl))
	}
	s.requeue(offset, 0)
	if restored { // a restore drops nothing
		s.raiseSurplus()
	}
}

// movingByWall marks a value of schedule.moving that is a time of day.
const movingByWall = 1 << 62

// beginMove is called before a selected message is taken from its place. It returns the queue time at which a waiting
// one is due, and otherwise 0.
func (x *schedule) beginMove(offset uint64, c *clock) uint64 {
	if due, ok := x.waiting.get(offset); ok {
		x.moving.put(offset, due)
	} else if due, ok := x.byWall.get(offset); ok {
		x.moving.put(offset, due|movingByWall)
	}
	return x.dueOf(offset, c)
}

// dueOf returns the queue time at which a message that has not arrived is due, or 0 for any other.
func (x *schedule) dueOf(offset uint64, c *clock) uint64 {
	if due, ok := x.byWall.get(offset); ok {
		return x.byWall.estimate(due, c)
	}
	due, ok := x.waiting.get(offset)
	if !ok {
		due, _ = x.moving.get(offset)
	}
	if due&movingByWall != 0 {
		return x.byWall.estimate(due&^movingByWall, c)
	}
	return due
}

// putBackScheduled lets a message wait again whose move was aborted.
func (s *State) putBackScheduled(offset uint64) {
	x := &s.backlog.schedule
	due, _ := x.moving.take(offset)
	if due&movingByWall != 0 {
		x.byWall.add(offset, due&^movingByWall, &s.clock)
	} else {
		x.waiting.put(offset, due)
	}
	hash, grouped := s.groups.owner.take(offset)
	if grouped {
		g := s.groups.edit(hash)
		g.admitted--
		g.later++
		s.groups.later.put(offset, hash)
	}
}

// expiryByPolicy returns when a message outlives the policy's time to live. It must not be waiting.
func (s *State) expiryByPolicy(offset uint64) uint64 {
	ttl := s.ttlOf(offset)
	if ttl == math.MaxUint64 {
		return math.MaxUint64
	}
	if at, ok := s.backlog.schedule.arrivals.get(offset); ok {
		return max(at+min(ttl, durationMax), ageOffset) - ageOffset
	}
	return s.expiries.byPolicy(offset, ttl, s.clock.now)
}

// nextScheduledExpiry is nextExpiryByPolicy for the messages in the lines.
func (s *State) nextScheduledExpiry() (offset, at uint64) {
	at = math.MaxUint64
	for how := range s.backlog.schedule.lines {
		if line := &s.backlog.schedule.lines[how]; line.len > 0 && s.expiryByPolicy(line.leastKey()) < at {
			offset = line.leastKey()
			at = s.expiryByPolicy(offset)
		}
	}
	return offset, at
}

// describe completes the description of a message, if that is scheduled and not dead.
func (x *schedule) describe(msg *Message, c *clock) {
	due := x.dueOf(msg.Offset, c)
	arrival, arrived := x.arrivals.get(msg.Offset)
	switch {
	case due != 0:
		msg.Scheduled = new(int64(due))
		msg.Due = due
		if ttl, ok := x.ttls.get(msg.Offset); ok {
			msg.Expires = due + ttl
		}
		if !arrived {
			arrival = due + ageOffset
		}
	case arrived && msg.Dead == 0:
		due, _ = x.dues.get(msg.Offset)
		msg.Scheduled = new(int64(due) - ageOffset)
		if attempts, ok := x.attempts.get(msg.Offset); ok {
			msg.Attempt = attempts
		}
	default:
		return
	}
	msg.Published = max(arrival, ageOffset) - ageOffset
	msg.Age = msg.Published + ageOffset - arrival
}
