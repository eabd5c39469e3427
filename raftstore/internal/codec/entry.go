// Package codec owns the byte formats of raftstore: the frames of the Raft and payload connections, transfer streams,
// the data of log entries, and the header of a replica's snapshot. It opens no file or connection.
//
// Input from a peer is untrusted. Every parser rejects what no replica would send, and bounds its allocations by the
// size of the input.
package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"weida/internal/varint"
	"weida/raftstore/internal/base"
	"weida/segment"
)

// The data of a normal entry is segment's commit table, followed by the commands of its items:
//
//	00 01     only in a written entry
//	00 02     only in an entry after which the replicas compare their states
//	00 03     only in the first entry of a term with an ID; the 8 bytes of the ID follow
//	uvarint   number of items
//	per item: uvarint of 2*len(command), plus 1 if the item has a body; then the command
//
// The n-th item with a body owns the n-th commit record. An entry with empty data has no items.
//
// A written entry may be acknowledged before it is flushed. A release without written entries reads the mark as zero
// items with trailing bytes, and rejects the entry. So does a release without the other marks.

// The marks that may precede the commands of an entry, in their order.
const (
	writtenMark = "\x00\x01"
	compareMark = "\x00\x02"
	termIDMark  = "\x00\x03"
	termIDSize  = 8
)

// entryMarks is what the marks of an entry say.
type entryMarks struct {
	written, compare bool
	termID           uint64
}

// cutMarks returns the marks of a normal entry, and the commands after them.
func cutMarks(data []byte) (m entryMarks, commands []byte, err error) {
	b, err := segment.Commands(data)
	if err != nil || len(b) == 0 || b[0] != 0 {
		return m, b, err
	}
	b, m.written = bytes.CutPrefix(b, []byte(writtenMark))
	b, m.compare = bytes.CutPrefix(b, []byte(compareMark))
	if id, ok := bytes.CutPrefix(b, []byte(termIDMark)); ok && len(id) >= termIDSize {
		m.termID, b = binary.LittleEndian.Uint64(id), id[termIDSize:]
	}
	return m, b, nil
}

// AppendWrittenMark begins the commands of a written entry.
func AppendWrittenMark(dst []byte) []byte { return append(dst, writtenMark...) }

// IsWritten reports whether data is that of a written entry. It must be the data of a normal entry.
func IsWritten(data []byte) bool {
	m, _, _ := cutMarks(data)
	return m.written
}

// AppendCompareMark marks an entry after which the replicas compare their states.
func AppendCompareMark(dst []byte) []byte { return append(dst, compareMark...) }

// IsCompared reports whether the data of a normal entry has the mark of AppendCompareMark.
func IsCompared(data []byte) bool {
	m, _, _ := cutMarks(data)
	return m.compare
}

// TermIDEntry returns the data of the first entry of a term with an ID. The entry has no items.
func TermIDEntry(id uint64) []byte {
	return segment.AppendData(nil, nil, AppendCommandCount(binary.LittleEndian.AppendUint64([]byte(termIDMark), id), 0))
}

// TermID returns the ID in the data of a normal entry, or 0.
func TermID(data []byte) uint64 {
	m, _, _ := cutMarks(data)
	return m.termID
}

// ErrCommands means that the commands of an entry are malformed or do not match its commit table.
var ErrCommands = errors.New("raftstore: malformed commands in entry")

// AppendCommandCount appends the number of commands that follow.
func AppendCommandCount(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)) }

// AppendCommand appends the command of one item.
func AppendCommand(dst, command []byte, hasBody bool) []byte {
	head := uint64(len(command)) << 1
	if hasBody {
		head |= 1
	}
	return append(binary.AppendUvarint(dst, head), command...)
}

// EachCommand calls fn for each item in the data of a normal entry. command aliases data.
func EachCommand(data []byte, fn func(command []byte, hasBody bool)) error {
	_, b, err := cutMarks(data)
	if err != nil {
		return err
	}
	r := varint.Reader{Rest: b}
	count := r.Uint()
	if count > uint64(len(r.Rest)) {
		return ErrCommands
	}
	for range count {
		head := r.Uint()
		command := r.Take(head >> 1)
		if r.Err != nil {
			return ErrCommands
		}
		fn(slices.Clip(command), head&1 == 1)
	}
	if r.End() != nil {
		return ErrCommands
	}
	return nil
}

// checkItems verifies the data of a normal entry without allocating: each item with a body has a valid commit record.
func checkItems(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	bodies := 0
	err := EachCommand(data, func(_ []byte, hasBody bool) {
		if hasBody {
			bodies++
		}
	})
	if err != nil {
		return err
	}
	err = segment.EachCommit(data, func(c segment.Commit) error {
		bodies--
		if !validRef(c.Ref) || c.Length < 0 || !c.Large && c.Length > segment.MediumMax {
			return ErrCommands
		}
		return nil
	})
	if err == nil && bodies != 0 {
		err = ErrCommands
	}
	return err
}

// ConfChange is the data of an entry that changes the configuration.
type ConfChange struct {
	Raft    *raftpb.ConfChangeV2
	Members []base.Member // all members after the change; nil if the entry leaves joint consensus
}

const (
	// membersMax limits the members of a change. It allows for all voters and their replacements.
	membersMax     = 4 * base.MaxVoters
	membersVersion = 1
	// confChangeMax limits the encoded size of a change, and with it what decoding allocates.
	confChangeMax = 16 << 10
)

// ErrMembers means that a member table is malformed or describes no valid configuration.
var ErrMembers = errors.New("raftstore: invalid member table")

// ParseConfChange decodes and validates the data of an EntryConfChangeV2.
func ParseConfChange(data []byte) (c ConfChange, err error) {
	if len(data) > confChangeMax {
		return c, fmt.Errorf("%w: configuration change of %d bytes", ErrMembers, len(data))
	}
	c.Raft = &raftpb.ConfChangeV2{}
	if err := proto.Unmarshal(data, c.Raft); err != nil {
		return ConfChange{}, fmt.Errorf("%w: %w", ErrMembers, err)
	}
	if table := c.Raft.GetContext(); len(table) > 0 {
		c.Members, err = parseMembers(table)
	} else if len(c.Raft.GetChanges()) > 0 {
		return ConfChange{}, fmt.Errorf("%w: missing from a configuration change", ErrMembers)
	}
	return c, err
}

// AppendMembers appends a member table, which a configuration change carries as its context.
func AppendMembers(dst []byte, list []base.Member) []byte {
	dst = append(dst, membersVersion)
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, m := range list {
		dst = binary.AppendUvarint(dst, uint64(m.Replica))
		node := uint64(m.Node) << 1
		if m.Learner {
			node |= 1
		}
		dst = binary.AppendUvarint(dst, node)
	}
	return dst
}

func parseMembers(b []byte) ([]base.Member, error) {
	var count [1]uint64
	if len(b) == 0 || b[0] != membersVersion {
		return nil, ErrMembers
	}
	b, ok := uvarints(b[1:], count[:])
	if !ok || count[0] == 0 || count[0] > membersMax {
		return nil, fmt.Errorf("%w: %d members", ErrMembers, count[0])
	}
	list := make([]base.Member, 0, count[0])
	for range count[0] {
		var v [2]uint64
		if b, ok = uvarints(b, v[:]); !ok {
			return nil, fmt.Errorf("%w: truncated", ErrMembers)
		}
		list = append(list, base.Member{Replica: base.ReplicaID(v[0]), Node: base.NodeID(v[1] >> 1), Learner: v[1]&1 == 1})
	}
	if len(b) != 0 {
		return nil, fmt.Errorf("%w: %d trailing bytes", ErrMembers, len(b))
	}
	return list, CheckMembers(list)
}

// CheckMembers rejects a member list that no configuration may have. A node has one replica, with one exception: a lost
// replica remains a voter until it is replaced, so its replacement may be a learner on the same node.
func CheckMembers(list []base.Member) error {
	voters := 0
	for i, m := range list {
		if m.Replica == 0 || IsLocalID(uint64(m.Replica)) || m.Node == 0 {
			return fmt.Errorf("%w: replica %d on node %d has an invalid ID", ErrMembers, uint64(m.Replica), uint64(m.Node))
		}
		for _, o := range list[:i] {
			if o.Replica == m.Replica || o.Node == m.Node && o.Learner == m.Learner {
				return fmt.Errorf("%w: replica %d on node %d conflicts with replica %d on node %d", ErrMembers,
					uint64(m.Replica), uint64(m.Node), uint64(o.Replica), uint64(o.Node))
			}
		}
		if !m.Learner {
			voters++
		}
	}
	if voters == 0 || voters > base.MaxVoters || len(list) > membersMax {
		return fmt.Errorf("%w: %d voters of %d members", ErrMembers, voters, len(list))
	}
	return nil
}
