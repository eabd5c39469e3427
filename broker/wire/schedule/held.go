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

// The mark of MarkTemporary stands first in the value of HeaderHeld. It has uids between these two.
const (
	markBegin = "temporary "
	markEnd   = ";"
)

// TemporaryMax is the most queues that MarkTemporary records.
const TemporaryMax = 64

// MarkTemporary returns the headers of a held message that reaches only the temporary queues with some uids, or none.
func MarkTemporary(h wire.Headers, uids []uint64) wire.Headers {
	mark := []byte(markBegin)
	for _, uid := range uids {
		mark = append(strconv.AppendUint(mark, uid, 10), ' ')
	}
	return h.With(HeaderHeld, string(mark)+markEnd+h.Get(HeaderHeld))
}

// Temporary returns the uids that MarkTemporary has recorded, and whether the headers are from it.
func Temporary(h wire.Headers) (uids []uint64, marked bool) {
	numbers, _, marked := cutMark(h)
	for number := range strings.FieldsSeq(numbers) {
		uid, _ := strconv.ParseUint(number, 10, 64) // no queue has the uid 0
		uids = append(uids, uid)
	}
	return uids, marked
}

// cutMark splits the value of HeaderHeld into the uids of its mark, and what Held has returned.
func cutMark(h wire.Headers) (uids, held string, marked bool) {
	held, marked = strings.CutPrefix(h.Get(HeaderHeld), markBegin)
	if marked {
		uids, held, _ = strings.Cut(held, markEnd)
	}
	return uids, held, marked
}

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
	_, held, _ := cutMark(h)
	number, due, _ := strings.Cut(held, " ")
	ms, _ := strconv.ParseUint(number, 10, 40) // without the header it is 0
	return h.With(HeaderHeld, "").With(Header, due), time.Duration(ms) * time.Millisecond
}
