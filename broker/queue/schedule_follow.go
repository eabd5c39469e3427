package queue

// A scheduled message arrives a little after its due time, and a moved one is late by as long as its move has taken.
// This file keeps a message with the same or a later due time from overtaking it meanwhile.

// lagSlack is by how many milliseconds a move can make a message late, so that it stays behind an earlier one.
const lagSlack = 60_000

// followEarlier schedules the message of a publish, or extends its delay, if it would otherwise overtake.
func (s *State) followEarlier(c *Command) {
	x := &s.backlog.schedule
	switch {
	case c.SourceDue != 0:
		s.followSource(c)
	case c.DueWall != 0 && x.byWall.least() <= c.DueWall:
		c.Scheduled = true
	}
	c.Immediate = c.Immediate && !c.Scheduled
}

// followSource gives the messages of one mover the same distances as in their source. A lag is the difference between
// the two queue times, plus timeMax. It is the highest that a message has shown, so none is early.
func (s *State) followSource(c *Command) {
	x, now := &s.backlog.schedule, s.clock.now
	if x.waiting.len == 0 {
		x.lags.clear()
	}
	source := min(c.SourceDue, timeMax)
	shown := s.clock.after(c.Delay) + timeMax - source
	lag, known := x.lags.get(c.Slot)
	usable := known && lag <= shown+lagSlack
	if c.Scheduled && (!usable || lag < shown) {
		x.lags.put(c.Slot, shown)
		return
	}
	if due := max(source+lag, timeMax) - timeMax; usable && (c.Scheduled || x.waiting.least() <= due) {
		c.Scheduled = true
		c.Delay = due - min(due, now)
	}
}
