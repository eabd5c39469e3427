package properties

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/schedule"
)

// EntryDelay asks a delayed exchange for a delay, in milliseconds.
const EntryDelay = "x-delay"

// Delay returns the delay that a message asks a delayed exchange for, or 0. Like RabbitMQ's plugin, it takes an
// integer, a floating-point number or a string, and ignores other types.
func Delay(h wire.Headers) (time.Duration, error) {
	var v frame.Value
	if table := (Table{Headers: h}); table.decode() {
		v, _ = table.entries.Get(EntryDelay)
	} else if text, stated := h.Lookup(EntryDelay); stated {
		v = frame.String(text)
	}
	ms, _ := v.Int()
	if f, isFloat := v.Float(); isFloat && !math.IsNaN(f) {
		ms = int64(min(max(f, 0), wire.LongTimeMaxMS+1))
	}
	if text, isText := v.Text(); isText {
		var err error
		ms, err = strconv.ParseInt(text, 10, 64)
		if errors.Is(err, strconv.ErrSyntax) {
			return 0, fmt.Errorf("the header %s is %.40q; it must be a number of milliseconds", EntryDelay, text)
		}
	}
	if ms > wire.LongTimeMaxMS {
		return 0, fmt.Errorf("the header %s is %.40s; the limit is ten years, in milliseconds", EntryDelay, textOf(v))
	}
	return time.Duration(max(ms, 0)) * time.Millisecond, nil
}

// Delayed returns the headers of a message that an exchange has delayed. EntryDelay is negated, so that the message is
// not delayed again if it is published once more.
func Delayed(h wire.Headers, delay time.Duration) wire.Headers {
	h = h.With(schedule.Header, schedule.AfterDelay)
	p, stored := parse([]byte(h.Get(wire.HeaderAMQPProperties)))
	for i := range p.Headers {
		if p.Headers[i].Name == EntryDelay {
			p.Headers[i].Value = frame.Int(-delay.Milliseconds())
		}
	}
	for i := range h {
		if h[i].Key == EntryDelay {
			h[i].Value = strconv.FormatInt(-delay.Milliseconds(), 10)
		} else if h[i].Key == wire.HeaderAMQPProperties && stored {
			h[i].Value = string(p.Append(nil))
		}
	}
	return h
}
