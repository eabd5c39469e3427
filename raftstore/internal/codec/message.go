package codec

import (
	"bytes"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file holds the protobuf encoding of the Raft messages that replicas exchange. Every number of a raftpb.Message
// is a pointer, and the generic decoder allocates each of them separately.

// The field numbers of raftpb.Message. The snapshot (9) and the nested responses (14) are never sent.
const (
	messageType       = 1
	messageTo         = 2
	messageFrom       = 3
	messageTerm       = 4
	messageLogTerm    = 5
	messageIndex      = 6
	messageEntries    = 7
	messageCommit     = 8
	messageReject     = 10
	messageRejectHint = 11
	messageContext    = 12
	messageVote       = 13
)

// The field numbers of raftpb.Entry.
const (
	entryType  = 1
	entryTerm  = 2
	entryIndex = 3
	entryData  = 4
)

// appendMessage encodes m with at most raftEntriesMax of its entries.
func appendMessage(dst []byte, m *raftpb.Message) []byte {
	dst = appendNumber(dst, messageType, m.Type)
	dst = appendNumber(dst, messageTo, m.To)
	dst = appendNumber(dst, messageFrom, m.From)
	dst = appendNumber(dst, messageTerm, m.Term)
	dst = appendNumber(dst, messageLogTerm, m.LogTerm)
	dst = appendNumber(dst, messageIndex, m.Index)
	for _, e := range m.Entries[:min(len(m.Entries), raftEntriesMax)] {
		dst = appendEntry(dst, e)
	}
	dst = appendNumber(dst, messageCommit, m.Commit)
	if m.Reject != nil {
		dst = appendNumber(dst, messageReject, new(protowire.EncodeBool(*m.Reject)))
	}
	dst = appendNumber(dst, messageRejectHint, m.RejectHint)
	if m.Context != nil {
		dst = protowire.AppendBytes(protowire.AppendTag(dst, messageContext, protowire.BytesType), m.Context)
	}
	return appendNumber(dst, messageVote, m.Vote)
}

func appendEntry(dst []byte, e *raftpb.Entry) []byte {
	var buf [48]byte // four tags and four varints
	head := appendNumber(buf[:0], entryType, e.Type)
	head = appendNumber(head, entryTerm, e.Term)
	head = appendNumber(head, entryIndex, e.Index)
	if e.Data != nil {
		head = protowire.AppendVarint(protowire.AppendTag(head, entryData, protowire.BytesType), uint64(len(e.Data)))
	}
	dst = protowire.AppendTag(dst, messageEntries, protowire.BytesType)
	dst = protowire.AppendVarint(dst, uint64(len(head)+len(e.Data)))
	return append(append(dst, head...), e.Data...)
}

// appendNumber encodes an optional field.
func appendNumber[T ~int32 | ~uint64](dst []byte, num protowire.Number, v *T) []byte {
	if v == nil {
		return dst
	}
	return protowire.AppendVarint(protowire.AppendTag(dst, num, protowire.VarintType), uint64(*v))
}

// messageValues is a message and the values that its fields point to, in one allocation.
type messageValues struct {
	m raftpb.Message

	kind                                                     raftpb.MessageType
	reject                                                   bool
	to, from, term, logTerm, index, commit, rejectHint, vote uint64
}

// entryValues is the same for an entry.
type entryValues struct {
	e raftpb.Entry

	kind        raftpb.EntryType
	term, index uint64
	list        [1]*raftpb.Entry // the entries of a message that has only this one
}

// field is one encoded field.
type field struct {
	num     protowire.Number
	isBytes bool
	number  uint64
	bytes   []byte
}

// fieldReader reads the fields of one message. It accepts varints and byte strings with numbers up to messageVote, and
// each number but that of the entries once.
type fieldReader struct {
	rest []byte
	seen uint16 // bit n is set if field n was read
}

func (r *fieldReader) next(f *field) error {
	num, kind, tag := protowire.ConsumeTag(r.rest)
	if tag < 0 || num > messageVote {
		return fmt.Errorf("%w: field %d of %d bytes", ErrFrame, num, len(r.rest))
	}
	if num != messageEntries && r.seen&(1<<num) != 0 {
		return fmt.Errorf("%w: field %d twice", ErrFrame, num)
	}
	r.seen |= 1 << num
	f.num, f.isBytes = num, kind == protowire.BytesType
	n := -1
	if f.isBytes {
		f.bytes, n = protowire.ConsumeBytes(r.rest[tag:])
	} else if kind == protowire.VarintType {
		f.number, n = protowire.ConsumeVarint(r.rest[tag:])
	}
	if n < 0 {
		return fmt.Errorf("%w: field %d of %d bytes", ErrFrame, num, len(r.rest))
	}
	r.rest = r.rest[tag+n:]
	return nil
}

func (f *field) unexpected() error { return fmt.Errorf("%w: unexpected field %d", ErrFrame, f.num) }

// parseMessage decodes a message. The result does not alias b.
func parseMessage(b []byte) (*raftpb.Message, error) {
	v := &messageValues{}
	var few [4][]byte
	entries := few[:0]
	var f field
	for r := (fieldReader{rest: b}); len(r.rest) > 0; {
		switch err := r.next(&f); {
		case err != nil:
			return nil, err
		case f.isBytes && f.num == messageEntries:
			if entries = append(entries, f.bytes); len(entries) > raftEntriesMax {
				return nil, fmt.Errorf("%w: more than %d entries", ErrFrame, raftEntriesMax)
			}
		case f.isBytes && f.num == messageContext:
			v.m.Context = bytes.Clone(f.bytes)
		case f.isBytes || !v.set(f.num, f.number):
			return nil, f.unexpected()
		}
	}
	if len(entries) == 0 {
		return &v.m, nil
	}
	values := make([]entryValues, len(entries))
	if v.m.Entries = values[0].list[:]; len(entries) > 1 {
		v.m.Entries = make([]*raftpb.Entry, len(entries))
	}
	for i := range values {
		if err := values[i].parse(entries[i]); err != nil {
			return nil, err
		}
		v.m.Entries[i] = &values[i].e
	}
	return &v.m, nil
}

// set stores a number in a field, and reports whether the message has such a field.
func (v *messageValues) set(num protowire.Number, x uint64) bool {
	switch m := &v.m; num {
	case messageType:
		m.Type, v.kind = &v.kind, raftpb.MessageType(x)
	case messageTo:
		m.To, v.to = &v.to, x
	case messageFrom:
		m.From, v.from = &v.from, x
	case messageTerm:
		m.Term, v.term = &v.term, x
	case messageLogTerm:
		m.LogTerm, v.logTerm = &v.logTerm, x
	case messageIndex:
		m.Index, v.index = &v.index, x
	case messageCommit:
		m.Commit, v.commit = &v.commit, x
	case messageReject:
		m.Reject, v.reject = &v.reject, x != 0
	case messageRejectHint:
		m.RejectHint, v.rejectHint = &v.rejectHint, x
	case messageVote:
		m.Vote, v.vote = &v.vote, x
	default:
		return false
	}
	return true
}

func (v *entryValues) parse(b []byte) error {
	var f field
	for r := (fieldReader{rest: b}); len(r.rest) > 0; {
		switch err := r.next(&f); {
		case err != nil:
			return err
		case f.num > entryData || f.isBytes != (f.num == entryData):
			return f.unexpected()
		case f.num == entryType:
			v.e.Type, v.kind = &v.kind, raftpb.EntryType(f.number)
		case f.num == entryTerm:
			v.e.Term, v.term = &v.term, f.number
		case f.num == entryIndex:
			v.e.Index, v.index = &v.index, f.number
		default:
			v.e.Data = bytes.Clone(f.bytes)
		}
	}
	return nil
}
