package schedule

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"weida/broker/wire"
)

// HeaderHeld keeps what takes effect only after a delayed exchange has routed a message: its time to live in
// milliseconds, and then its own value of Header. Only the queue of such an exchange stores it.
const HeaderHeld = "weida-held"

// routedMark begins the value of HeaderHeld if the message had a route to a lasting queue at its publish.
const routedMark = "routed "

// MarkRouted returns the headers of a held message that has a route to a lasting queue.
func MarkRouted(h wire.Headers) wire.Headers { return h.With(HeaderHeld, routedMark+h.Get(HeaderHeld)) }

// WasRouted reports whether the headers are from MarkRouted.
func WasRouted(h wire.Headers) bool { return strings.HasPrefix(h.Get(HeaderHeld), routedMark) }

// Held returns the value of HeaderHeld for a message with its own headers, or "" if it needs none.
func Held(own wire.Headers, ttl time.Duration) string {
	due := own.Get(Header)
	if Time(due) == 0 {
		due = ""
	}
	if ttl == 0 && due == "" {
		return ""
	}
	return fmt.Sprint(int64((ttl+time.Millisecond-1)/time.Millisecond), " ", due)
}

// Release returns the headers and the time to live with which a held message is routed.
func Release(h wire.Headers) (wire.Headers, time.Duration) {
	number, due, _ := strings.Cut(strings.TrimPrefix(h.Get(HeaderHeld), routedMark), " ")
	ms, _ := strconv.ParseUint(number, 10, 40) // without the header it is 0
	return h.With(HeaderHeld, "").With(Header, due), time.Duration(ms) * time.Millisecond
}
