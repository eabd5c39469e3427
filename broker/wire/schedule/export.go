package schedule

import (
	"cmp"
	"fmt"
	"strings"

	"weida/broker/wire"
)

// Exported is a value of Header in the export of a queue. A backup may take several requests, so the value has what
// Resolver needs to make those agree.
type Exported struct {
	// The message is due at the time of day Zero+Due. Zero is that of queue time 0, and varies a little. It is 0 if the
	// producer has named a time of day.
	Zero, Due int64
	// Arrival is the number of the message's arrival, or 0. Arrivals is the highest at the start of the request.
	Arrival, Arrivals int64
	// Follows says that the message is not scheduled. Arrival is of a scheduled one that it must stay behind.
	Follows bool
}

const (
	exportedPrefix = "exported "
	exportedFormat = exportedPrefix + "%d %d %d %d %t"
)

func (e Exported) String() string {
	return fmt.Sprintf(exportedFormat, e.Zero, e.Due, e.Arrival, e.Arrivals, e.Follows)
}

func parseExported(value string) (e Exported, ok bool) {
	if !strings.HasPrefix(value, exportedPrefix) {
		return e, false
	}
	_, err := fmt.Sscanf(value, exportedFormat, &e.Zero, &e.Due, &e.Arrival, &e.Arrivals, &e.Follows)
	return e, err == nil
}

// Resolver turns the Exported values of one queue into times of day, in whose order a restore lets the messages arrive.
// One that had arrived at the start gets its number, which is a time in 1970. The zero value is ready.
type Resolver struct {
	// Unplaced counts the messages whose headers have no room for the time that they need.
	Unplaced uint64

	first    *Exported
	zero     int64 // the first one
	followed int64 // the highest Arrival of a message that is not scheduled
}

// Resolve returns the headers with which a backup stores the next message. ready says that the message is neither dead
// nor delayed.
func (r *Resolver) Resolve(h wire.Headers, ready bool) wire.Headers {
	e, exported := parseExported(h.Get(Header))
	if !exported {
		return r.resolveOther(h, ready)
	}
	r.first = cmp.Or(r.first, &e)
	r.zero = cmp.Or(r.zero, e.Zero)
	switch {
	case e.Follows:
		r.followed = max(r.followed, e.Arrival)
		return h.With(Header, At(r.followed))
	case e.Arrival != 0 && e.Arrival <= r.first.Arrivals:
		return h.With(Header, At(e.Arrival))
	case e.Zero != 0:
		return h.With(Header, At(r.zero+e.Due))
	}
	return h.With(Header, At(e.Due))
}

// resolveOther is Resolve for a message without an Exported value. The scheduled one before it may have left the queue
// since the last request, or the node has found no room for the value.
func (r *Resolver) resolveOther(h wire.Headers, ready bool) wire.Headers {
	if !ready || (r.first == nil && h.Get(Header) == "") {
		return h
	}
	const longest = 100 // bytes of an Exported value
	if h.With(Header, strings.Repeat("0", longest)).Validate() != nil {
		r.Unplaced++
		return h
	}
	if r.followed == 0 {
		return h
	}
	return h.With(Header, At(r.followed))
}
