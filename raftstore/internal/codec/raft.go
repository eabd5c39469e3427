package codec

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"weida/internal/varint"
	"weida/raftstore/internal/base"
	"weida/segment"
)

// A frame on the Raft connection starts with one byte for its kind:
//
//	1  Raft message: its protobuf encoding, without a snapshot or nested messages
//	2  quiesce notice: uvarints of from, to, term, commit
//	3  known notice: the same fields
//
// A heartbeat frame is a version byte and the sender's DiskState. Each heartbeat follows as uvarints of group, 2*from
// (plus 1 for a response), to, term, commit.
const (
	MessageFrame byte = 1
	QuiesceFrame byte = 2
	KnownFrame   byte = 3
	beatVersion  byte = 2
)

const (
	// MessageBytes limits the total size of the entries in one message. A single entry may be larger.
	MessageBytes = 256 << 10
	// raftEntriesMax limits the entries in one message. The sender drops the rest, which Raft treats as a network loss.
	raftEntriesMax = 4096
	// raftFrameMax limits a frame. It fits MessageBytes or the largest entry, plus the message's other fields.
	raftFrameMax = 2*segment.BatchMax + 64<<10
	// BeatFrameMax limits a heartbeat frame.
	BeatFrameMax = 4 << 20
	// raftContextMax limits a message's context, in which Raft stores a campaign type or a read position.
	raftContextMax = 64
)

// ErrFrame means that a frame is malformed or holds a message that no replica sends.
var ErrFrame = errors.New("raftstore: invalid Raft frame")

// AppendMessage appends the frame of a Raft message.
func AppendMessage(dst []byte, m *raftpb.Message) []byte {
	return appendMessage(append(dst, MessageFrame), m)
}

// ParseMessage decodes the frame of a Raft message. The result is safe to step: its type is one that replicas send, and
// its entries are consecutive and decodable.
func ParseMessage(b []byte) (*raftpb.Message, error) {
	if len(b) > raftFrameMax || len(b) == 0 || b[0] != MessageFrame {
		return nil, fmt.Errorf("%w: %d bytes", ErrFrame, len(b))
	}
	m, err := parseMessage(b[1:])
	if err != nil {
		return nil, err
	}
	if err := checkMessage(m); err != nil {
		return nil, err
	}
	return m, nil
}

// checkMessage verifies that a message from a peer is safe to step.
func checkMessage(m *raftpb.Message) error {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote,
		raftpb.MsgPreVoteResp, raftpb.MsgTimeoutNow, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
	default:
		return fmt.Errorf("%w: message type %v", ErrFrame, m.GetType())
	}
	switch {
	case m.GetFrom() == 0 || m.GetTo() == 0 || m.GetFrom() == m.GetTo() || m.GetTerm() == 0:
		return fmt.Errorf("%w: invalid sender, receiver or term", ErrFrame)
	case IsLocalID(m.GetFrom()) || IsLocalID(m.GetTo()):
		return fmt.Errorf("%w: reserved ID in message from %d to %d", ErrFrame, m.GetFrom(), m.GetTo())
	case len(m.GetContext()) > raftContextMax || shortReadContext(m):
		return fmt.Errorf("%w: context of %d bytes", ErrFrame, len(m.GetContext()))
	case len(m.GetEntries()) > 0 && m.GetType() != raftpb.MsgApp:
		return fmt.Errorf("%w: message type %v with entries", ErrFrame, m.GetType())
	}
	index, term := m.GetIndex(), m.GetLogTerm()
	for _, e := range m.GetEntries() {
		index++
		if e.GetIndex() != index || e.GetTerm() < term || e.GetTerm() > m.GetTerm() || e.GetTerm() == 0 {
			return fmt.Errorf("%w: entry (%d, %d) at %d", ErrFrame, e.GetTerm(), e.GetIndex(), index)
		}
		if err := checkEntry(e); err != nil {
			return fmt.Errorf("%w: entry %d: %w", ErrFrame, index, err)
		}
		term = e.GetTerm()
	}
	return nil
}

// shortReadContext reports whether a heartbeat or its response has a context that is too short for the 64-bit position
// that raft reads from it.
func shortReadContext(m *raftpb.Message) bool {
	heartbeat := m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgHeartbeatResp
	return heartbeat && len(m.GetContext()) > 0 && len(m.GetContext()) < 8
}

// IsLocalID reports whether id is in the range that Raft reserves for its local storage threads.
func IsLocalID(id uint64) bool { return id >= 1<<63 }

// checkEntry verifies that a replica can apply an entry.
func checkEntry(e *raftpb.Entry) error {
	if len(e.GetData()) > segment.DataMax {
		return fmt.Errorf("%w: %d bytes", ErrFrame, len(e.GetData()))
	}
	switch e.GetType() {
	case raftpb.EntryNormal:
		return checkItems(e.GetData())
	case raftpb.EntryConfChangeV2:
		_, err := ParseConfChange(e.GetData())
		return err
	case raftpb.EntryConfChange: // replicas never write this type
	}
	return fmt.Errorf("%w: entry type %v", ErrFrame, e.GetType())
}

// Notice names a committed entry outside of Raft's own messages.
//
// A leader sends a quiesce notice before an idle group stops ticking; Commit is then also its last index. Any member
// may send a known notice, for an applied configuration change or for an entry next to a change of term.
type Notice struct {
	Known    bool // false in a quiesce notice
	From, To base.ReplicaID
	Term     segment.Term // of the entry at Commit
	Commit   segment.Index
}

// AppendNotice appends the frame of a notice.
func AppendNotice(dst []byte, q Notice) []byte {
	kind := QuiesceFrame
	if q.Known {
		kind = KnownFrame
	}
	dst = append(dst, kind)
	for _, v := range [...]uint64{uint64(q.From), uint64(q.To), uint64(q.Term), uint64(q.Commit)} {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// IsNotice reports whether a frame of the Raft connection is for ParseNotice rather than ParseMessage.
func IsNotice(b []byte) bool { return len(b) > 0 && (b[0] == QuiesceFrame || b[0] == KnownFrame) }

// ParseNotice decodes a frame for which IsNotice is true.
func ParseNotice(b []byte) (q Notice, err error) {
	var v [4]uint64
	rest, ok := uvarints(b[1:], v[:])
	if !ok || len(rest) != 0 || v[0] == 0 || v[1] == 0 || v[0] == v[1] || v[2] == 0 {
		return q, fmt.Errorf("%w: notice of %d bytes", ErrFrame, len(b))
	}
	q.Known, q.From, q.To = b[0] == KnownFrame, base.ReplicaID(v[0]), base.ReplicaID(v[1])
	q.Term, q.Commit = segment.Term(v[2]), segment.Index(v[3])
	return q, nil
}

// uvarints fills v from b and returns the remaining bytes.
func uvarints(b []byte, v []uint64) (rest []byte, ok bool) {
	r := varint.Reader{Rest: b}
	for i := range v {
		v[i] = r.Uint()
	}
	return r.Rest, r.Err == nil
}

// SetBeatDisk stores the sender's disk state in a heartbeat frame. An empty frame becomes one without heartbeats.
func SetBeatDisk(frame []byte, d base.DiskState) []byte {
	if len(frame) == 0 {
		return append(frame, beatVersion, byte(d))
	}
	frame[beatHeadBytes-1] = byte(d)
	return frame
}

// beatHeadBytes is the size of the version and the disk state.
const beatHeadBytes = 2

// AppendBeat appends a heartbeat or heartbeat response to a heartbeat frame.
func AppendBeat(dst []byte, g segment.GroupID, m *raftpb.Message) []byte {
	if len(dst) == 0 {
		dst = SetBeatDisk(dst, 0)
	}
	from := m.GetFrom() << 1
	if m.GetType() == raftpb.MsgHeartbeatResp {
		from |= 1
	}
	for _, v := range [...]uint64{uint64(g), from, m.GetTo(), m.GetTerm(), m.GetCommit()} {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// ParseBeats calls fn for each heartbeat of a frame, up to the first invalid one. It returns the sender's disk state.
func ParseBeats(b []byte, fn func(segment.GroupID, *raftpb.Message)) (base.DiskState, error) {
	if len(b) < beatHeadBytes || len(b) > BeatFrameMax || b[0] != beatVersion {
		return 0, fmt.Errorf("%w: %d bytes of heartbeats", ErrFrame, len(b))
	}
	disk := base.DiskState(b[1]) & (base.DiskStates | base.NodeOpening | base.NodeAlive)
	for b = b[beatHeadBytes:]; len(b) > 0; {
		var v [5]uint64
		rest, ok := uvarints(b, v[:])
		if !ok {
			return disk, fmt.Errorf("%w: truncated heartbeat", ErrFrame)
		}
		b = rest
		kind := raftpb.MsgHeartbeat
		if v[1]&1 == 1 {
			kind = raftpb.MsgHeartbeatResp
		}
		values := &messageValues{kind: kind, from: v[1] >> 1, to: v[2], term: v[3], commit: v[4]}
		m := &values.m
		m.Type, m.From, m.To, m.Term = &values.kind, &values.from, &values.to, &values.term
		if kind == raftpb.MsgHeartbeat {
			m.Commit = &values.commit
		}
		if err := checkMessage(m); err != nil {
			return disk, err
		}
		fn(segment.GroupID(v[0]), m)
	}
	return disk, nil
}
