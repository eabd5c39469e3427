package queue

// A scheduled message arrives a little after its due time, and a moved one is late by as long as its move has taken.
// This file keeps a message with the same or a later due time from overtaking it meanwhile.

// holdMax is by how many milliseconds a moved message can be late, so that it stays behind an earlier one.
const holdMax = 600_000

// lastMoved describes the last message that each mover has scheduled. The columns have the movers' slots as keys.
type lastMoved struct {
	source column // twice its Command.SourceDue, plus 1 if it was ready there
	due    column
}

// followEarlier keeps the message of a publish behind the scheduled ones that were due no later. It returns the value
// for lastMoved.source, or 0.
func (s *State) followEarlier(c *Command) (source uint64) {
	x := &s.backlog.schedule
	if c.DueWall == 0 && c.Dead == 0 && (c.SourceDue != 0 || x.moved.due.len > 0) {
		source = s.followMoved(c)
	}
	if c.DueWall|x.byWall.held != 0 && !c.Scheduled && c.Delay|c.Age == 0 && c.Dead == 0 && c.Restored == nil {
		s.followTimeOfDay(c)
	}
	c.Immediate = c.Immediate && !c.Scheduled
	return source
}

// followTimeOfDay is followEarlier for a message that would be ready at once. If its time of day has passed, so have
// the earlier ones, and their messages arrive now. If those are too many, it waits behind them, and so do the messages
// after it. One that the queue may refuse for its length never waits.
func (s *State) followTimeOfDay(c *Command) {
	w := &s.backlog.schedule.byWall
	due := max(min(c.DueWall, durationMax), w.held)
	for n := 0; n < AssignMax && w.least() <= due; n++ {
		s.arriveByWall()
	}
	switch payload := uint64(c.Length) - min(uint64(c.HeaderBytes), uint64(c.Length)); {
	case w.least() > due:
		w.held = 0
	case !s.policy.rejects() || !s.wouldExceed(payload):
		w.held = due
		c.DueWall = due
		c.Scheduled = true
	}
}

// followMoved is followEarlier for the order in a mover's source. A message that is not scheduled there follows only
// one that was ready too.
func (s *State) followMoved(c *Command) (source uint64) {
	x, now := &s.backlog.schedule, s.clock.now
	if x.waiting.len == 0 {
		x.moved = lastMoved{}
	}
	last, known := x.moved.source.get(c.Slot)
	due, _ := x.moved.due.get(c.Slot)
	follows := known && x.waiting.least() <= due && due <= s.clock.after(c.Delay)+holdMax
	source = 2 * min(c.SourceDue, timeMax)
	switch {
	case c.SourceDue == 0:
		follows = follows && last%2 == 1 && c.Delay == 0 && !c.Scheduled
		source = last
	case c.Scheduled:
		follows = follows && source/2 >= last/2
	default:
		follows = follows && source/2 >= last/2
		source++
	}
	if follows {
		c.Scheduled = true
		c.Delay = max(c.Delay, due-min(due, now))
	}
	if !follows && (c.SourceDue == 0 || !c.Scheduled) {
		return 0
	}
	return source
}

// noteMoved records the result of followEarlier if the publish has stored a message at an offset. A repeat has not.
func (x *schedule) noteMoved(slot, source, offset uint64) {
	if due, stored := x.waiting.get(offset); stored && source != 0 {
		x.moved.source.put(slot, source)
		x.moved.due.put(slot, due)
	}
}
