package schedule

import (
	"cmp"
	"strconv"
	"strings"

	"weida/broker/wire"
)

// Exported is a value of Header in the export of a queue. It has two parts, because Zero varies a little between the
// requests of one backup.
type Exported struct {
	Zero      int64 // the time of day at queue time 0
	QueueTime int64
	// Follows says that the message is not scheduled. It has the time of a scheduled one that it must stay behind.
	Follows bool
}

const followsSuffix = " follows"

func (e Exported) String() string {
	value := strconv.FormatInt(e.Zero, 10) + "+" + strconv.FormatInt(e.QueueTime, 10)
	if e.Follows {
		value += followsSuffix
	}
	return value
}

func parseExported(value string) (_ Exported, ok bool) {
	value, follows := strings.CutSuffix(value, followsSuffix)
	first, second, isSum := strings.Cut(value, "+")
	if !isSum {
		return Exported{}, false
	}
	zero, zeroErr := strconv.ParseInt(first, 10, 62)
	queueTime, err := strconv.ParseInt(second, 10, 62)
	return Exported{zero, queueTime, follows}, zeroErr == nil && err == nil
}

// Resolver turns the Exported values of one queue into times of day. It keeps the messages in order although their
// export takes several requests. The zero value is ready.
type Resolver struct {
	zero     int64 // of the first value
	followed int64 // the latest time of a message that is not scheduled, or 0
}

// Resolve returns the headers with which a backup stores the next message. ready says that the message is neither dead
// nor delayed.
func (r *Resolver) Resolve(h wire.Headers, ready bool) wire.Headers {
	value := h.Get(Header)
	e, exported := parseExported(value)
	if exported {
		r.zero = cmp.Or(r.zero, e.Zero)
	}
	switch {
	case exported && !e.Follows:
		return h.With(Header, At(r.zero+e.QueueTime))
	case exported:
		r.followed = max(r.followed, r.zero+e.QueueTime)
	case value != "" || !ready || r.followed == 0:
		return h
	}
	followed := h.With(Header, At(r.followed))
	if followed.Validate() != nil { // the node has found no room either
		return h
	}
	return followed
}
