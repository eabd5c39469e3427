package engine

import (
	"cmp"
	"fmt"

	"weida/broker/control/feature"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/schedule"
)

// scheduling is what the header schedule.Header makes of a publish.
type scheduling struct {
	scheduled bool
	invalid   bool   // its value is no time
	dueWall   uint64 // as in queue.Command
	left      uint64 // the milliseconds until dueWall; 0 for a restored message
	sourceDue uint64 // as in queue.Command
}

func (p *Producer) schedulingOf(f *wire.Publish) scheduling {
	q, isMover := p.q, queue.IsMover(p.id)
	own := schedule.Of(f.Headers)
	if own == nil {
		return scheduling{}
	}
	value := schedule.In(own)
	marked, sourceDue := schedule.CutMoved(own.Get(schedule.Header))
	switch {
	case f.Restored != nil && f.Restored.Dead != "":
		return scheduling{}
	case f.Restored != nil: // a backup marks what is scheduled
		value = marked
	case sourceDue != 0 && (marked == "") == (f.Delay == 0) && isMover:
		return scheduling{scheduled: f.Delay != 0, sourceDue: sourceDue}
	case value == schedule.AfterDelay && f.Delay == 0: // it is left from an earlier delay
		value = cmp.Or(schedule.In(own.With(schedule.Header, "")), value)
	}
	at := schedule.Time(value)
	switch {
	case value == "":
		return scheduling{}
	case at == 0 && value == schedule.AfterDelay:
		return scheduling{scheduled: f.Delay != 0}
	case at == 0:
		return scheduling{invalid: f.Restored == nil}
	case f.Restored != nil:
		return scheduling{scheduled: true, dueWall: uint64(at)}
	}
	now, _ := q.o.EarliestWallClock()
	if left := at - now.UnixMilli(); left > 0 {
		return scheduling{scheduled: true, dueWall: uint64(at), left: uint64(left)}
	}
	if f.Delay == 0 { // a message with the same time may still be waiting
		return scheduling{dueWall: uint64(at)}
	}
	return scheduling{}
}

// checkSchedule refuses a time of day that cannot take effect. A mover's messages pass, because they may be older than
// these rules, and a refusal would hold up the others.
func (p *Producer) checkSchedule(s scheduling, f *wire.Publish) *wire.Error {
	switch {
	case (s.left == 0 && !s.invalid) || queue.IsMover(p.id):
		return nil
	case s.invalid:
		return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
			"The header %s must be milliseconds since 1970, or a time such as 2030-01-01T00:00:00Z", schedule.Header)}
	case s.left > feature.LongTimeMaxMS:
		return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
			"The due time in the message's headers is %d, which is more than ten years from now", s.dueWall)}
	case f.Delay != 0:
		return &wire.Error{Code: wire.OutOfRange, Detail: "A message with a due time in its headers cannot have a delay too"}
	}
	return nil
}

// describeSchedule completes the command that publishes f. While the Ticks have a doubted time of day, which may be far
// from the present one, a time of day becomes a delay.
func (p *Producer) describeSchedule(c *queue.Command, f *wire.Publish) {
	s := p.schedulingOf(f)
	c.Scheduled = s.scheduled
	c.SourceDue = s.sourceDue
	if s.left != 0 && p.q.clock.isDoubted() {
		c.Delay = notEarly(s.left)
	} else {
		c.DueWall = s.dueWall
	}
}

// freeze stops the queue time until restoring is false. The scheduled messages that a restore loads therefore arrive in
// the order of their times, and not of the file.
func (c *queueClock) freeze() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.source.Now()
	c.now = reading{c.readLocked(now), now}
	c.frozen = true
}

func (c *queueClock) isDoubted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last.doubted()
}

// TimeZero returns the time of day at queue time 0, in milliseconds since 1970. It is rounded up.
func (q *Queue) TimeZero() int64 {
	now := q.Time()
	return q.o.WallClock().UnixMilli() + 1 - int64(now)
}
