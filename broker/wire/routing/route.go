package routing

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// The errors of Route.
var (
	ErrKeyTooLong = fmt.Errorf("the routing key has more than %d bytes", KeyMax)
	ErrDeferred   = errors.New("the routing is left to the message's Deferral")
	ErrNoExchange = errors.New("the exchange does not exist")
)

// Route is RouteMessage for a message that has only a routing key.
func (t *Table) Route(dst []Target, exchange uint64, key string) ([]Target, error) {
	return t.RouteMessage(dst, exchange, &Message{Key: key})
}

// RouteMessage appends to dst the queues that a message reaches from an exchange: each once, in order of uid. It
// follows bindings to other exchanges and alternate exchanges, and leaves out closed queues. After an error it returns
// dst unchanged.
func (t *Table) RouteMessage(dst []Target, exchange uint64, m *Message) ([]Target, error) {
	start, tooLong := t.byUID[exchange], func(key string) bool { return len(key) > KeyMax }
	switch {
	case start == nil || !start.Exchange:
		return dst, ErrNoExchange
	case tooLong(m.Key) || slices.ContainsFunc(m.FurtherKeys, tooLong):
		return dst, ErrKeyTooLong
	}
	if done := m.Deferral.result(exchange, m); done != nil {
		return t.appendOpen(dst, done.targets), done.err
	}
	m.limit()
	routed := t.route(dst, start, m)
	if t.deferIfSpent(start, m) {
		return dst, ErrDeferred
	}
	return routed, nil
}

// appendOpen appends the targets that still take messages.
func (t *Table) appendOpen(dst, targets []Target) []Target {
	for _, target := range targets {
		if v := t.byUID[target.UID]; v != nil && !v.closed {
			dst = append(dst, target)
		}
	}
	return dst
}

// viaHash marks a pending id whose way has passed an exchange that hashes.
const viaHash = 1 << 31

func (t *Table) route(dst []Target, start *vertex, m *Message) []Target {
	before := len(dst)
	seen := idSet{size: len(t.vertices.items)}
	pending := append(make([]uint32, 0, 32), start.id)
	var behindDelay []uint32 // these are visited last, so a queue that has a way without a delay gets that one
	for delayed := false; len(pending)+len(behindDelay) > 0 && m.spend(1); {
		if len(pending) == 0 {
			pending = append(pending, behindDelay...)
			behindDelay = nil
			delayed = true
		}
		id := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		v, hashed := t.vertices.items[id&^viaHash], id&viaHash != 0
		if v.closed || !seen.add(v.id) {
			continue
		}
		switch passes := v.Exchange && !m.stopsAt(v); {
		case passes && v.Delayed && !delayed:
			behindDelay = t.appendMarked(behindDelay, v, m, hashed)
		case passes:
			pending = t.appendMarked(pending, v, m, hashed)
		default:
			dst = append(dst, Target{
				Name: v.Name, UID: v.UID, Holds: v.Exchange, Delayed: delayed, Hashed: hashed, Ownerless: t.ownerless[v.UID],
			})
		}
	}
	slices.SortFunc(dst[before:], func(a, b Target) int { return cmp.Compare(a.UID, b.UID) })
	return dst
}

// appendMarked is appendNext that sets viaHash. hashed says that the way to the exchange has passed a hash.
func (t *Table) appendMarked(ids []uint32, v *vertex, m *Message, hashed bool) []uint32 {
	before := len(ids)
	ids = t.appendNext(ids, v, m, false)
	if hashed || v.matcher.typ.Hashes() {
		for i := before; i < len(ids); i++ {
			ids[i] |= viaHash
		}
	}
	return ids
}

// appendNext appends the ids to which an exchange passes a message. With stopped, it includes the stopped routes.
//
// A message that a suspended binding matches does not go to the alternate exchange. It would get a confirm, although
// the queue that should have it does not.
func (t *Table) appendNext(ids []uint32, v *vertex, m *Message, stopped bool) []uint32 {
	before := len(ids)
	ids = t.appendMatches(ids, v, v.matcher, m)
	if v.Alternate == "" && !stopped {
		return ids
	}
	routing := len(ids)
	ids = t.appendMatches(ids, v, v.suspended, m)
	matched := slices.ContainsFunc(ids[before:], t.isRoute)
	if !stopped {
		ids = ids[:routing]
	}
	if alternate := t.exchanges[v.Alternate]; alternate != nil && !matched && (stopped || !v.AlternateStopped) {
		ids = append(ids, alternate.id)
	}
	return ids
}

func (t *Table) isOpen(id uint32) bool { return !t.vertices.items[id].closed }

func (t *Table) isRoute(id uint32) bool {
	return t.isOpen(id) && !t.ownerless[t.vertices.items[id].UID]
}

// WouldRoute reports whether a message would reach a queue if no route were stopped. RouteMessage must accept the
// arguments.
func (t *Table) WouldRoute(exchange uint64, m *Message) bool {
	if done := m.Deferral.result(exchange, m); done != nil {
		return done.wouldRoute
	}
	m.limit()
	would := t.wouldRoute(exchange, m)
	return !t.deferIfSpent(t.byUID[exchange], m) && would
}

func (t *Table) wouldRoute(exchange uint64, m *Message) bool {
	seen := idSet{size: len(t.vertices.items)}
	pending := append(make([]uint32, 0, 32), t.byUID[exchange].id)
	for len(pending) > 0 && m.spend(1) {
		v := t.vertices.items[pending[len(pending)-1]]
		pending = pending[:len(pending)-1]
		switch {
		case v.closed || !seen.add(v.id):
		case !v.Exchange || m.stopsAt(v):
			return true
		default:
			pending = t.appendNext(pending, v, m, true)
		}
	}
	return false
}

// MatchesNothing reports whether a message gets only to exchanges in which no further binding matches it. A stopped
// route counts as a match, and so do a target that is being deleted and an alternate exchange that does not exist.
func MatchesNothing(t *Table, exchange uint64, m *Message) bool {
	if _, err := t.RouteMessage(nil, exchange, m); err != nil {
		return false
	}
	if done := m.Deferral.result(exchange, m); done != nil {
		return done.matchesNothing && done.version == t.version // its caller may drop the message
	}
	m.limit()
	nothing := t.matchesNothing(exchange, m)
	return !t.deferIfSpent(t.byUID[exchange], m) && nothing
}

func (t *Table) matchesNothing(exchange uint64, m *Message) bool {
	seen := idSet{size: len(t.vertices.items)}
	for pending := []uint32{t.byUID[exchange].id}; len(pending) > 0 && m.spend(1); {
		v := t.vertices.items[pending[len(pending)-1]]
		pending = pending[:len(pending)-1]
		switch {
		case v.closed || !v.Exchange || m.stopsAt(v) || v.Alternate != "" && t.exchanges[v.Alternate] == nil:
			return false
		case seen.add(v.id):
			pending = t.appendNext(pending, v, m, true)
		}
	}
	return true
}

// idSet is a set of ids below size. It allocates only when it has many.
type idSet struct {
	size  int
	first [24]uint32
	len   int      // of first
	rest  []uint64 // one bit for each id
}

// add reports whether the id is new.
func (s *idSet) add(id uint32) bool {
	if slices.Contains(s.first[:s.len], id) {
		return false
	}
	if s.len < len(s.first) {
		s.first[s.len] = id
		s.len++
		return true
	}
	if s.rest == nil {
		s.rest = make([]uint64, s.size/64+1)
	}
	word, bit := &s.rest[id/64], uint64(1)<<(id%64)
	isNew := *word&bit == 0
	*word |= bit
	return isNew
}
