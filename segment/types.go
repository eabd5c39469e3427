package segment

import "fmt"

// GroupID names a group: one ordered log on one or more nodes. It is a control-log index, never
// reused, and never a name. 0 is no group.
type GroupID uint64

// Index is an entry's position in its group's log. Indexes start at 1 and have no gaps.
type Index uint64

// Term is a raft term, or the epoch of a one-replica group's owner.
type Term uint64

// Number identifies a segment file within its group. Numbers rise from 1 and are never reused. Files that are not
// segments (manifest, hard state, snapshots, large bodies) seed their checksums with number 0.
type Number uint64

// Salt is drawn at random for each file, so that bytes left over from another file cannot verify.
type Salt uint64

// Chain is the running hash over the records of a group's log: each record carries the hash of the
// header before it, which covers that record's body checksum and its own chain.
type Chain uint64

// Boot identifies one incarnation of the page cache. Unflushed writes are certain to be readable only while it is
// unchanged.
type Boot [16]byte

// Position is a place in a group's concatenated segments.
type Position struct {
	Segment Number
	Pos     int64
}

// Less orders positions by segment, then byte.
func (p Position) Less(q Position) bool {
	return p.Segment < q.Segment || p.Segment == q.Segment && p.Pos < q.Pos
}

func (p Position) String() string { return fmt.Sprintf("%08d.seg@%d", uint64(p.Segment), p.Pos) }

// BodyRef identifies a body within its group. The leader of a term assigns refs in order, so none is used twice.
type BodyRef struct {
	Term Term
	Seq  uint64
}

// Less orders refs by term, then sequence.
func (r BodyRef) Less(s BodyRef) bool {
	return r.Term < s.Term || r.Term == s.Term && r.Seq < s.Seq
}

func (r BodyRef) String() string { return fmt.Sprintf("%d.%d", uint64(r.Term), r.Seq) }

// Digest is the xxh3-128 of a body, big-endian. It proves a body's identity, not its origin.
type Digest [16]byte

// Commit is a commit record: the entry's proof of one body.
type Commit struct {
	Ref    BodyRef
	Length int64 // of the body in bytes
	Digest Digest
	Large  bool // the body has its own file
}

// EntryType tells what an entry's data is. Numbers are never reused.
type EntryType uint8

// The entry types. The values of the last two follow raft's own.
const (
	// EntryNormal's data is a commit table, then commands (see AppendData); a leader's first entry has none.
	EntryNormal       EntryType = 0
	EntryConfChange   EntryType = 1 // data = raft configuration change
	EntryConfChangeV2 EntryType = 2
)

// Entry is one unit of a group's log.
type Entry struct {
	Index Index
	Term  Term
	Type  EntryType
	Data  []byte
}

// Kind tells records apart. Numbers are never reused.
type Kind uint8

// The record kinds.
const (
	KindSegment   Kind = 1  // first record of a segment file
	KindBatch     Kind = 2  // starts a batch: length, promise, commit index, boot
	KindBody      Kind = 3  // payload store: ref, payload
	KindEntry     Kind = 4  // log: index, term, type, data
	KindTruncate  Kind = 5  // log: entries at or above an index are void
	KindVoid      Kind = 6  // payload store: a body known to be settled (tombstone)
	KindTrailer   Kind = 7  // ends a batch; never zero
	KindFooter    Kind = 8  // index of a sealed segment
	KindManifest  Kind = 9  // whole content of a manifest, in two copies
	KindHardState Kind = 10 // one copy of a hard-state slot
	KindFileHead  Kind = 11 // first record of a large body or snapshot file
	KindFrame     Kind = 12 // at most 64 KiB of a large body or snapshot
	KindFileTail  Kind = 13 // last record of such a file: length, digest
)

// Verdict classifies the bytes of a record or of a log's tail.
type Verdict uint8

// The verdicts. A torn tail is expected after a crash and is cut off silently. Corrupt bytes and records of an unknown
// version are never cut off.
const (
	Valid Verdict = iota
	Clean         // zeros up to the end: nothing was written here
	Torn
	Corrupt
	UnknownVersion
	Unreadable // a read or the visitor failed, so the state of the log is unknown
)

func (v Verdict) String() string {
	switch v {
	case Valid:
		return "valid"
	case Clean:
		return "clean"
	case Torn:
		return "torn"
	case Corrupt:
		return "corrupt"
	case UnknownVersion:
		return "unknown version"
	case Unreadable:
		return "unreadable"
	}
	return fmt.Sprintf("Verdict(%d)", uint8(v))
}

// File identifies a file. It seeds every checksum in the file, so a record copied to another file does not verify.
type File struct {
	Group   GroupID
	Segment Number // 0 for files that are not segments
	Salt    Salt
}

// Header is the content of a segment's first record.
type Header struct {
	Base     Index  // first index expected when the segment was made (a hint for people)
	Manifest uint64 // sequence of the manifest that first names this segment
}

// Stamp is the group's state when a batch was built. Every batch header stores one.
type Stamp struct {
	// Promise is a position known to be flushed before the batch was built: the end of the last batch that a completed
	// flush covers. If nothing in the current segment is flushed yet, it lies in an earlier segment and is never the
	// start of the current one.
	Promise Position
	// Commit is the commit index then known; a hint.
	Commit Index
	Boot   Boot
}

// Record is one parsed record. Body aliases the buffer it was parsed from.
type Record struct {
	Kind  Kind
	Pos   int64 // of its header in the file
	Chain Chain // the hash it carries: of the header before it
	Body  []byte
	Size  int64 // header, body and padding
	// Damaged marks a body record whose header verifies, and whose content does not; see Known.PassBodies.
	Damaged bool
}

// Row locates one record of a batch or of a sealed segment. Pos and Size are as in Record.
type Row struct {
	Kind  Kind    // KindBody, KindEntry, KindTruncate or KindVoid
	Ref   BodyRef // of a body or void
	Index Index   // of an entry or truncation
	Term  Term    // of an entry
	Pos   int64
	Size  int64
}
