package codec

import (
	"fmt"

	"weida/internal/varint"
	"weida/raftstore/internal/base"
	"weida/segment"
	"weida/wal"
)

// StateHashFrame is the first byte of the frame of a StateHash. Uvarints of from, to, term, index and the reply flag
// follow, and then the digest.
const StateHashFrame byte = 6

// StateHash is the digest of a replica's state machine after an entry.
type StateHash struct {
	From, To base.ReplicaID
	Entry    wal.Mark
	Reply    bool // it answers a hash that differs, and gets no answer
	Digest   segment.Digest
}

// AppendStateHash appends the frame of a hash.
func AppendStateHash(dst []byte, h *StateHash) []byte {
	dst = varint.Append(append(dst, StateHashFrame), uint64(h.From), uint64(h.To), uint64(h.Entry.Term),
		uint64(h.Entry.Index))
	return append(varint.AppendBool(dst, h.Reply), h.Digest[:]...)
}

// IsStateHash reports whether a frame of the Raft connection is for ParseStateHash.
func IsStateHash(b []byte) bool { return len(b) > 0 && b[0] == StateHashFrame }

// ParseStateHash decodes a frame for which IsStateHash is true.
func ParseStateHash(b []byte) (*StateHash, error) {
	var v [5]uint64
	rest, ok := uvarints(b[1:], v[:])
	if !ok || len(rest) != digestSize || v[0] == 0 || v[1] == 0 || v[0] == v[1] || v[3] == 0 || v[4] > 1 {
		return nil, fmt.Errorf("%w: state hash of %d bytes", ErrFrame, len(b))
	}
	return &StateHash{
		From: base.ReplicaID(v[0]), To: base.ReplicaID(v[1]), Reply: v[4] == 1, Digest: segment.Digest(rest),
		Entry: wal.Mark{Term: segment.Term(v[2]), Index: segment.Index(v[3])},
	}, nil
}
