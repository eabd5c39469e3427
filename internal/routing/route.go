package routing

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// The errors of Route.
var (
	ErrTooManyTargets = fmt.Errorf("the routing key reaches more than %d queues", TargetsMax)
	ErrKeyTooLong     = fmt.Errorf("the routing key has more than %d bytes", KeyMax)
	ErrNoExchange     = errors.New("the exchange does not exist")
)

// Route appends to dst the queues that a routing key reaches from an exchange: each once, in order of uid. It follows
// bindings to other exchanges, and leaves out closed queues. After an error it returns dst unchanged.
func (t *Table) Route(dst []Target, exchange uint64, key string) ([]Target, error) {
	start := t.byUID[exchange]
	switch {
	case start == nil || !start.Exchange:
		return dst, ErrNoExchange
	case len(key) > KeyMax:
		return dst, ErrKeyTooLong
	}
	before := len(dst)
	seen := idSet{size: len(t.vertices.items)}
	seen.add(start.id)
	pending := start.matcher.appendTargets(make([]uint32, 0, 32), key)
	for len(pending) > 0 {
		v := t.vertices.items[pending[len(pending)-1]]
		pending = pending[:len(pending)-1]
		switch {
		case v.closed || !seen.add(v.id):
		case v.Exchange:
			pending = v.matcher.appendTargets(pending, key)
		case len(dst)-before == TargetsMax:
			return dst[:before], ErrTooManyTargets
		default:
			dst = append(dst, Target{v.Name, v.UID})
		}
	}
	slices.SortFunc(dst[before:], func(a, b Target) int { return cmp.Compare(a.UID, b.UID) })
	return dst, nil
}

// WouldRoute reports whether a routing key would reach a queue if no binding were suspended. Route must accept the
// arguments.
func (t *Table) WouldRoute(exchange uint64, key string) bool {
	seen := idSet{size: len(t.vertices.items)}
	pending := append(make([]uint32, 0, 32), t.byUID[exchange].id)
	for len(pending) > 0 {
		v := t.vertices.items[pending[len(pending)-1]]
		pending = pending[:len(pending)-1]
		switch {
		case v.closed || !seen.add(v.id):
		case !v.Exchange:
			return true
		case v.suspended != nil:
			pending = v.suspended.appendTargets(v.matcher.appendTargets(pending, key), key)
		default:
			pending = v.matcher.appendTargets(pending, key)
		}
	}
	return false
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
