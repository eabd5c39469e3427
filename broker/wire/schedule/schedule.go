// Package schedule defines the header that makes a message join its queue only when it is due. The delays of RabbitMQ's
// clients become this header.
package schedule

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"weida/broker/wire"
)

// Header has the value AfterDelay, or a time of day in milliseconds since 1970 or by RFC 3339. A time that has passed
// has an effect only in a restore, where it gives the message its former place.
const Header = "weida-due"

// DeliveryTime is the header with which RabbitMQ 4.4 delays a message. A time in it stands in for Header.
const DeliveryTime = "x-opt-delivery-time"

// AfterDelay says that the message is due when the delay of its publish ends. It has no effect without a delay, so a
// dead letter or a copy does not wait again.
const AfterDelay = "delay"

// passed says that the message was due before a mover published it.
const passed = "passed"

// Moved returns the value of Header with which a mover publishes a message. due is a queue time of the source, by which
// the target keeps the order. Otherwise the value is like AfterDelay if the message waits, and else like none.
func Moved(due int64, waits bool) string {
	if waits {
		return fmt.Sprint(AfterDelay, " ", max(due, 1))
	}
	return fmt.Sprint(passed, " ", max(due, 1))
}

// CutMoved returns the value that one of Moved is like, and its queue time. It returns any other value and 0.
func CutMoved(value string) (like string, due uint64) {
	word, number, found := strings.Cut(value, " ")
	if !found {
		return value, 0
	}
	switch due, err := strconv.ParseUint(number, 10, 64); {
	case err == nil && word == AfterDelay:
		return AfterDelay, due
	case err == nil && word == passed:
		return "", due
	}
	return value, 0
}

// At returns the value of Header for a time of day.
func At(unixMilli int64) string { return strconv.FormatInt(max(unixMilli, 1), 10) }

// Time returns the time of day in a value of Header, or 0.
func Time(value string) int64 {
	if value == "" || value == AfterDelay {
		return 0
	}
	if at, err := strconv.ParseInt(value, 10, 64); err == nil {
		return max(at, 1)
	}
	if e, ok := parseExported(value); ok { // an earlier release has taken the backup
		return max(cmp.Or(e.Arrival, e.Zero+e.Due), 1)
	}
	if at, err := time.Parse(time.RFC3339, value); err == nil {
		return max(at.UnixMilli(), 1)
	}
	return 0
}

// In returns the value of Header, or a time in DeliveryTime if Header is absent or has an earlier one.
func In(h wire.Headers) string {
	value, _ := CutMoved(h.Get(Header))
	if other := h.Get(DeliveryTime); (value == "" || Time(value) != 0) && Time(other) > Time(value) {
		return other
	}
	return value
}

// Check returns an error for a value of Header that no queue takes at a time of day.
func Check(value string, now time.Time) error {
	switch at := Time(value); {
	case at == 0 && value != "" && value != AfterDelay:
		return fmt.Errorf("its header %s is no time", Header)
	case at-now.UnixMilli() > wire.LongTimeMaxMS:
		return fmt.Errorf("its due time is %d, which is more than ten years from now", at)
	}
	return nil
}

// Of parses the headers field of a frame. It returns nil at once if those cannot schedule the message.
func Of(encoded []byte) wire.Headers {
	if !bytes.Contains(encoded, []byte(Header)) && !bytes.Contains(encoded, []byte(DeliveryTime)) {
		return nil
	}
	h, _ := wire.ParseHeaders(encoded) // invalid headers schedule nothing
	return h
}
