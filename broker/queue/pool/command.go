package pool

import (
	"fmt"

	"weida/internal/varint"
)

// ownUID stands for Options.Own in commands and snapshots.
const ownUID = 0

type kind byte

// The kinds of commands. Their numbers are stored. No command of a queue begins with one, so a log shows whether it is
// that of a pool.
const (
	kindHead  kind = 0xf1 // the next items belong to a queue
	kindJoin  kind = 0xf2
	kindLeave kind = 0xf3
)

func isCommand(b []byte) bool { return len(b) > 0 && kind(b[0]) >= kindHead }

// command is an item that the pool applies itself.
type command struct {
	kind    kind
	uid     uint64
	items   uint64 // of a head
	version uint64 // of the registry that the proposer of a join or a leave has read
	lost    bool   // of a join: the queue has been a member before
	name    string // of a join
}

func (c *command) encode() []byte {
	b := varint.Append([]byte{byte(c.kind)}, c.uid)
	switch c.kind {
	case kindHead:
		b = varint.Append(b, c.items)
	case kindJoin:
		b = appendBytes(varint.AppendBool(varint.Append(b, c.version), c.lost), []byte(c.name))
	case kindLeave:
		b = varint.Append(b, c.version)
	}
	return b
}

func decode(b []byte) (c command, err error) {
	r := varint.Reader{Rest: b}
	c.kind = kind(r.Byte())
	c.uid = r.Uint()
	switch c.kind {
	case kindHead:
		c.items = r.Uint()
	case kindJoin:
		c.version = r.Uint()
		c.lost = r.Bool()
		c.name = string(r.Take(r.Uint()))
	case kindLeave:
		c.version = r.Uint()
	default:
		r.Fail("its kind is unknown")
	}
	if err := r.End(); err != nil {
		return c, fmt.Errorf("a command of kind %d: %w", c.kind, err)
	}
	return c, nil
}

func appendBytes(dst, b []byte) []byte { return append(varint.Append(dst, uint64(len(b))), b...) }
