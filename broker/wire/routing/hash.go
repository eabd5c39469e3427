package routing

import (
	"fmt"
	"math"
	"slices"
	"strconv"
)

// The types that pass each message to one target, which a hash chooses.
const (
	ConsistentHash Type = "x-consistent-hash" // a binding's key is the weight of its target
	ModulusHash    Type = "x-modulus-hash"    // each binding adds 1 to the weight of its target
)

// Hashes reports whether the type chooses one target by a hash.
func (t Type) Hashes() bool { return t == ConsistentHash || t == ModulusHash }

// PropertyPrefix begins the name under which a Lookup returns one of HashProperties. No exchange and no binding can
// name a header that has it.
const PropertyPrefix = separator

// The AMQP properties that an exchange can hash.
const (
	CorrelationID     = "correlation_id"
	MessageID         = "message_id"
	TimestampProperty = "timestamp"
)

// HashProperties lists them.
var HashProperties = []string{CorrelationID, MessageID, TimestampProperty}

// CheckKey returns an error for a key that no binding of the type can have.
func (t Type) CheckKey(key string) error {
	if t.weightOf(key) == 0 {
		return fmt.Errorf("the key of a binding of an %s exchange is its weight, so it must be an integer from 1 to %d, "+
			"and not %.40q", t, math.MaxInt32, key)
	}
	return nil
}

// weightOf returns the weight of a binding, or 0 if its key is invalid.
func (t Type) weightOf(key string) uint32 {
	if t != ConsistentHash {
		return 1
	}
	n, err := strconv.ParseInt(key, 10, 32)
	if err != nil || n < 1 {
		return 0
	}
	return uint32(n)
}

func (b *binding) weight() uint32 {
	key, _ := SplitID(b.key)
	return b.source.matcher.typ.weightOf(key)
}

// addWeight makes the binding's target a candidate of its source, if that hashes.
func (b *binding) addWeight() {
	if !b.source.matcher.typ.Hashes() {
		return
	}
	name := b.target.Name
	if b.target.Exchange { // a queue may have the same name
		name += separator
	}
	b.source.candidates.Add(b.target.id, name, b.weight())
}

// removeWeight undoes addWeight.
func (b *binding) removeWeight() {
	if b.source.matcher.typ.Hashes() {
		b.source.candidates.Remove(b.target.id, b.weight())
	}
}

// appendMatches appends the ids of the targets that a message matches in one of an exchange's two matchers.
//
// The target of a suspended binding keeps its keys. Otherwise their messages would pass those that wait in its queue.
func (t *Table) appendMatches(ids []uint32, v *vertex, among *matcher, m *Message) []uint32 {
	if among == nil || !among.typ.Hashes() {
		return among.appendMatches(ids, m)
	}
	if !m.spend(v.candidates.Len()) {
		return ids
	}
	isPresent := func(id uint32) bool { return t.isOpen(id) && !t.leadsOnlyToAbsent(v, id, m) }
	key := m.hashed(v.HashOn)
	id, ok := v.candidates.Pick(key, isPresent)
	if !ok {
		id, ok = v.candidates.Pick(key, t.isOpen)
	}
	if ok && among.fanout.entries[id].count > 0 {
		ids = append(ids, id)
	}
	return ids
}

// leadsOnlyToAbsent reports whether a message would get from the target of a hashing exchange to some queues, and all
// of them are absent or ownerless.
func (t *Table) leadsOnlyToAbsent(source *vertex, target uint32, m *Message) (only bool) {
	if m.Absent == nil && !t.HasOwnerless() {
		return false
	}
	seen := idSet{size: len(t.vertices.items)}
	seen.add(source.id)
	for pending := append(make([]uint32, 0, 32), target); len(pending) > 0 && m.spend(1); {
		v := t.vertices.items[pending[len(pending)-1]]
		pending = pending[:len(pending)-1]
		switch {
		case v.closed || !seen.add(v.id):
		case m.stopsAt(v):
			return false
		case v.Exchange:
			pending = t.appendPossible(pending, v, m)
		case !t.ownerless[v.UID] && (m.Absent == nil || !m.Absent(v.UID)):
			return false
		default:
			only = true
		}
	}
	return only
}

// appendPossible is like appendNext with the stopped routes. For a hashing exchange it appends all targets, because
// that exchange prefers the present ones too.
func (t *Table) appendPossible(ids []uint32, v *vertex, m *Message) []uint32 {
	before := len(ids)
	if v.matcher.typ.Hashes() {
		for b := range v.outgoing.all() {
			ids = append(ids, b.target.id)
		}
	} else {
		ids = v.matcher.appendMatches(ids, m)
		ids = v.suspended.appendMatches(ids, m)
	}
	if alternate := t.exchanges[v.Alternate]; alternate != nil && !slices.ContainsFunc(ids[before:], t.isRoute) {
		ids = append(ids, alternate.id)
	}
	return ids
}

// hashed returns the text that an exchange hashes. All messages that lack the header have the empty text.
func (m *Message) hashed(header string) string {
	if header == "" {
		return m.Key
	}
	if m.Header == nil || !m.spend(m.HeaderBytes/2) {
		return ""
	}
	value, _ := m.Header(header)
	return value
}
