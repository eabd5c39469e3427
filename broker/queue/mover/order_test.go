package mover

import (
	"testing"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/schedule"
)

func TestMovedSchedule(t *testing.T) {
	t.Parallel()
	const delay, timeOfDay = schedule.AfterDelay, "1800000000000"
	for name, c := range map[string]struct {
		header, want    string
		due             uint64 // in the source, where the message was scheduled for 70
		left, wantDelay time.Duration
	}{
		"waiting":                     {delay, "delay 70", 70, time.Second, time.Second},
		"due during the move":         {delay, "delay 70", 70, 0, time.Millisecond},
		"arrived":                     {"delay 5", "passed 70", 0, 0, 0},
		"in a backoff":                {"delay 5", "", 900, time.Second, time.Second},
		"waiting for a time of day":   {timeOfDay, timeOfDay, 70, time.Second, 0},
		"backoff after a time of day": {timeOfDay, timeOfDay, 900, time.Second, time.Second},
	} {
		msg := &queue.Message{Scheduled: new(int64(70)), Due: c.due}
		h, got := movedSchedule(&queue.Move{Selected: true}, msg, wire.Headers{}.With(schedule.Header, c.header), c.left)
		if h.Get(schedule.Header) != c.want || got != c.wantDelay {
			t.Errorf("%s: the headers are %v, and the delay is %v", name, h, got)
		}
	}
}
