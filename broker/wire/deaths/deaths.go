// Package deaths reads and writes the header that counts how often a message has died, by queue and reason.
//
// The header has one entry for each queue and reason, the most recent first. Entries are separated by ",". Each has the
// fields of a Death, separated by ";", with "%", "," and ";" escaped as in a URL.
//
// From cluster version 8, the first entry may be followed by one of two fields: the exchange and the routing key of the
// latest death, if they differ from those in the first entry. Older nodes skip it.
package deaths

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"weida/broker/wire"
)

// Header is the key of the header. It counts towards the limits of a message's own headers, so that clients which do
// not know it accept the message.
const Header = "weida-deaths"

// Bounds of the header. The entries that have not changed for longest are left out first.
const (
	entriesMax = 16
	bytesMax   = 2 << 10
)

// Death says how often a message has died in one queue for one reason. Time, Exchange and RoutingKey are of
// the first time.
type Death struct {
	Queue      string
	Reason     string // as in wire.HeaderReason
	Count      uint64
	Time       int64  // when its move began, in milliseconds since 1970; 0 if unknown
	Exchange   string // through which it had reached the queue; "" if none
	RoutingKey string

	last *route // of the latest time, if it is known and differs
}

type route struct{ exchange, key string }

// LastRoute returns the exchange and the routing key with which the message had reached the queue the latest time.
// Only the first Death of a list knows them. The others return those of the first time.
func (d *Death) LastRoute() (exchange, key string) {
	if d.last != nil {
		return d.last.exchange, d.last.key
	}
	return d.Exchange, d.RoutingKey
}

var (
	escape   = strings.NewReplacer("%", "%25", ",", "%2C", ";", "%3B")
	unescape = strings.NewReplacer("%25", "%", "%2C", ",", "%3B", ";")
)

// Of returns the deaths of a message, the most recent first. A dead letter without the header has died once. Entries
// that cannot be read are left out, because any producer can set the header.
func Of(h wire.Headers) (list []Death) {
	for entry := range strings.SplitSeq(h.Get(Header), ",") {
		if d, ok := parse(entry); ok && len(list) < entriesMax {
			list = append(list, d)
		} else if len(list) == 1 && strings.Count(entry, ";") == 1 {
			exchange, key, _ := strings.Cut(entry, ";")
			list[0].last = &route{unescape.Replace(exchange), unescape.Replace(key)}
		}
	}
	if origin := h.Get(wire.HeaderOriginQueue); len(list) == 0 && origin != "" {
		return []Death{{
			Queue: origin, Reason: h.Get(wire.HeaderReason), Count: 1,
			Exchange: h.Get(wire.HeaderExchange), RoutingKey: h.Get(wire.HeaderRoutingKey),
		}}
	}
	return list
}

func parse(entry string) (Death, bool) {
	f := strings.SplitN(entry, ";", 7)
	if len(f) != 6 {
		return Death{}, false
	}
	count, countErr := strconv.ParseUint(f[2], 10, 63)
	at, timeErr := strconv.ParseInt(f[3], 10, 64)
	d := Death{
		Queue: unescape.Replace(f[0]), Reason: unescape.Replace(f[1]), Count: count, Time: at,
		Exchange: unescape.Replace(f[4]), RoutingKey: unescape.Replace(f[5]),
	}
	return d, cmp.Or(countErr, timeErr) == nil && count > 0
}

// First returns the earliest death of a list that is not empty.
func First(list []Death) Death {
	first := list[0]
	for _, d := range list[1:] {
		if d.Time <= first.Time {
			first = d
		}
	}
	return first
}

// Add counts one more death, and returns the list with its entry first. It ignores d.Count, and may change the list.
func Add(list []Death, d Death) []Death {
	d.Count = 1
	if len(list) > 0 {
		list[0].last = nil
	}
	if i := slices.IndexFunc(list, func(x Death) bool { return x.Queue == d.Queue && x.Reason == d.Reason }); i >= 0 {
		now, last := d.Time, route{d.Exchange, d.RoutingKey}
		d = list[i]
		d.Count, d.Time = min(d.Count+1, math.MaxInt64), cmp.Or(d.Time, now)
		if last != (route{d.Exchange, d.RoutingKey}) {
			d.last = &last
		}
		list = slices.Delete(list, i, i+1)
	}
	return slices.Insert(list, 0, d)
}

// Fits reports whether headers that were made from others are valid. Unless large is set, they may be large only if the
// others are, because a cluster below version 8 would refuse them.
func Fits(from, made wire.Headers, large bool) bool {
	encoded, invalid := made.Encode()
	return invalid == nil && (large || !wire.HeadersAreLarge(encoded) || wire.HeadersAreLarge(from.Append(nil)))
}

// With returns a copy of the headers with as many entries of the list as their limits allow. It makes no headers large.
func With(h wire.Headers, list []Death) wire.Headers { return with(h, list, false) }

// WithVersion8 is With for a cluster of version 8 or later. It may make the headers large, and it records the route of
// the latest death.
func WithVersion8(h wire.Headers, list []Death) wire.Headers { return with(h, list, true) }

func with(h wire.Headers, list []Death, version8 bool) wire.Headers {
	entries := make([]string, min(len(list), entriesMax))
	for i := range entries {
		d := &list[i]
		entries[i] = strings.Join([]string{
			escape.Replace(d.Queue), escape.Replace(d.Reason), strconv.FormatUint(d.Count, 10),
			strconv.FormatInt(d.Time, 10), escape.Replace(d.Exchange), escape.Replace(d.RoutingKey),
		}, ";")
	}
	if version8 && len(list) > 0 && list[0].last != nil {
		entries = slices.Insert(entries, 1, escape.Replace(list[0].last.exchange)+";"+escape.Replace(list[0].last.key))
	}
	for ; len(entries) > 0; entries = entries[:len(entries)-1] {
		if value := strings.Join(entries, ","); len(value) <= bytesMax {
			if made := h.With(Header, value); Fits(h, made, version8) {
				return made
			}
		}
	}
	return h.With(Header, "")
}

// ReturnHeader names the queue to which an operator has returned a dead letter. Such a message loses its deaths.
const ReturnHeader = "weida-returned-to"

// WithReturn returns the headers with ReturnHeader, unless they would exceed their limits or become large.
func WithReturn(h wire.Headers, queue string) wire.Headers {
	if made := h.With(ReturnHeader, queue); Fits(h, made, false) {
		return made
	}
	return h
}
