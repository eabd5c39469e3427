package queue

import (
	"encoding/binary"
	"strconv"

	"weida/internal/varint"
)

// MoveStamp is what a move of dead letters takes from outside the queue. It is in the log because every leader must
// publish the same headers in the same way. Any value but zero needs cluster version 7.
type MoveStamp struct {
	Time     int64  // of day, in milliseconds since 1970
	Exchange string // the dead-letter exchange, or ""
	// RoutingKey is the key in Exchange of the messages that have none of their own, or with Fixed of all.
	RoutingKey string
	Fixed      bool

	// The flags below need cluster version 8.

	// Keep says that the messages stay dead after the move, and that the queue records their copies; see copies.go.
	Keep bool
	// Overflow says that the move's producer id is that of OverflowMoverID.
	Overflow bool
	// DefaultExchange says that the messages go through AMQP's default exchange, which replaces their exchange and their
	// routing key. DefaultExchangeIfAMQP says so of those that were published over AMQP.
	DefaultExchange, DefaultExchangeIfAMQP bool
	// LargeHeaders says that what the move adds may make the headers large.
	LargeHeaders bool

	// MarksReturns says that a dead letter which returns to its origin gets a header that tells so. It is the only flag
	// of a redrive or of a move of selected messages, and needs cluster version 10.
	MarksReturns bool

	// Delays says that the dead letters pass a delayed exchange and ask it for a delay. It needs cluster version 11.
	Delays bool

	// Due says that the messages are those of a delayed exchange, and no dead letters. Their producer id vouches for
	// the headers that name an origin only with TrustedOrigin. Both need cluster version 12.
	Due, TrustedOrigin bool
	// Restored says that a worker may have seen the messages: a restore has stored them for their due time, or
	// they are handed over. Their producer id says so too.
	Restored bool
	// Routed says that a node has written the exchange in the messages' headers, and that their target may route them
	// again. Their producer id says so too. A move of selected messages with this flag is a hand-over.
	Routed bool
}

// Producer returns the producer id of a move with this stamp from the queue with a uid.
func (m *MoveStamp) Producer(source uint64) string {
	prefix := moverPrefix
	switch {
	case m.Overflow:
		return OverflowMoverID(source)
	case m.Due && !m.TrustedOrigin:
		prefix = duePrefix
	}
	if m.Routed {
		prefix += routedPart
	}
	if m.Restored {
		prefix += restoredPart
	}
	return prefix + strconv.FormatUint(source, 10)
}

// hasValues reports whether the stamp has anything but flags.
func (m *MoveStamp) hasValues() bool {
	return m.Time != 0 || m.Exchange != "" || m.RoutingKey != "" || m.Fixed
}

// flagFields returns the flags in the order of their bits, from the lowest.
func (m *MoveStamp) flagFields() [11]*bool {
	return [...]*bool{
		&m.Keep, &m.Overflow, &m.DefaultExchange, &m.DefaultExchangeIfAMQP, &m.LargeHeaders, &m.MarksReturns,
		&m.Delays, &m.Due, &m.TrustedOrigin, &m.Restored, &m.Routed,
	}
}

func (m *MoveStamp) flags() (bits uint64) {
	for i, set := range m.flagFields() {
		if *set {
			bits |= 1 << i
		}
	}
	return bits
}

// setFlags reports whether there is a flag, and none that is unknown.
func (m *MoveStamp) setFlags(bits uint64) bool {
	for i, set := range m.flagFields() {
		*set = bits&(1<<i) != 0
	}
	return bits != 0 && bits == m.flags()
}

// suits reports whether the flags are valid for a move of dead messages, or else for any other move.
func (m *MoveStamp) suits(dead bool) bool {
	if dead {
		return !m.MarksReturns && (m.Due || (!m.TrustedOrigin && !m.Restored))
	}
	return *m == MoveStamp{MarksReturns: true} || *m == MoveStamp{Routed: true, Restored: true}
}

// append leaves out the flags.
func (m *MoveStamp) append(b []byte) []byte {
	b = binary.AppendVarint(b, m.Time)
	for _, text := range []string{m.Exchange, m.RoutingKey} {
		b = append(varint.Append(b, uint64(len(text))), text...)
	}
	return varint.AppendBool(b, m.Fixed)
}

func (d *decoder) moveStamp() MoveStamp {
	return MoveStamp{
		Time: d.Int(), Exchange: string(d.Take(d.Uint())), RoutingKey: string(d.Take(d.Uint())), Fixed: d.Bool(),
	}
}

// decodeStamp reports whether the stamp is valid.
func (c *Command) decodeStamp(d *decoder) bool {
	if c.Kind == BeginMove {
		c.Move.Stamp = d.moveStamp()
	}
	return c.stamped()
}

func (m *MoveStamp) write(add addValue) {
	if m.hasValues() {
		add(m.append(nil))
	}
}

func (r *Restorer) moveStamp(d *decoder) string {
	m := &r.s.moves.move
	before := m.stamp
	if m.stamp = d.moveStamp(); before != (MoveStamp{}) || !m.stamp.hasValues() || len(m.messages) == 0 {
		return "it is empty or repeated, or no move is under way"
	}
	return ""
}

func (r *Restorer) moveFlags(d *decoder) string {
	m := &r.s.moves.move
	if m.stamp.flags() != 0 || !m.stamp.setFlags(d.Uint()) || len(m.messages) == 0 ||
		!m.stamp.suits(m.messages[0].reason != 0) {
		return "they are empty, unknown or repeated, or no move that they suit is under way"
	}
	return ""
}
