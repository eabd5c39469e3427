package codec

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/base"
	"weida/segment"
)

// A replica's snapshot has this content, inside the store's own framing and checksums:
//
//	magic     8 bytes
//	version   1 byte
//	flags     1 byte: the machine is empty; the configuration leaves joint consensus automatically
//	replicas  four lists (voters, learners, outgoing voters, future learners), each: count, IDs
//	members   count, each: replica, node, learner (0 or 1)
//	terms     only in version 2, which a log with a term ID writes; see history.go
//	runs      of live bodies, each: 1, term, sequence, count; or 2, term, sequence, length, digest; then 0
//	machine   the state machine's bytes, up to the end
//
// Numbers are uvarints. The configuration is the one at the snapshot's last entry.

const (
	// SnapshotMagic starts a replica's snapshot. An owner's snapshot has only the machine's bytes.
	SnapshotMagic   = "weida/rs"
	snapshotVersion = 1
	// snapshotVersionTerms is the version of a snapshot that lists its terms.
	snapshotVersionTerms = 2

	snapshotEmpty     = 1 << 0
	snapshotAutoLeave = 1 << 1

	runEnd    = 0
	runInline = 1
	runLarge  = 2

	// configReplicasMax limits each list of a configuration.
	configReplicasMax = 64
)

// ErrSnapshot means that the content of a snapshot is malformed or has an unknown version.
var ErrSnapshot = errors.New("invalid snapshot content")

// ConfState is Raft's ConfState with typed IDs.
type ConfState struct {
	Voters         []base.ReplicaID
	Learners       []base.ReplicaID
	VotersOutgoing []base.ReplicaID // the old voters, during joint consensus
	LearnersNext   []base.ReplicaID // outgoing voters that will become learners
	AutoLeave      bool
}

// SnapshotHead is the first part of a replica's snapshot.
type SnapshotHead struct {
	Conf ConfState
	// Members has a row for every replica that Conf names.
	Members []base.Member
	// Terms lists the last terms up to the snapshot. It is empty if none has an ID.
	Terms []TermStart
	// Empty means that the snapshot has no machine state, because the group begins with it.
	Empty bool
}

// BodyRun is N live inline bodies with consecutive references, or one large body.
type BodyRun struct {
	First segment.BodyRef
	N     uint64
	Large segment.Commit // zero for inline bodies
}

// BodySource is a state machine's snapshot; see raftstore.BodySource.
type BodySource interface {
	io.WriterTo
	Bodies(yield func(first segment.BodyRef, n uint64) bool)
	LargeBodies(yield func(segment.Commit) bool)
}

// WriteSnapshot writes the head, the bodies that src lists, and the bytes of src. src is nil exactly if h.Empty is set.
func WriteSnapshot(w io.Writer, h *SnapshotHead, src BodySource) (int64, error) {
	if h.Empty != (src == nil) {
		panic("bug: raftstore: snapshot head and source disagree about Empty")
	}
	c := &countingWriter{w: w}
	b := bufio.NewWriter(c)
	if err := errors.Join(writeHead(b, h), writeRuns(b, src)); err != nil {
		return c.n, err
	}
	if err := b.Flush(); err != nil || src == nil {
		return c.n, err
	}
	_, err := src.WriteTo(c)
	return c.n, err
}

func writeHead(b *bufio.Writer, h *SnapshotHead) error {
	buf := append([]byte(SnapshotMagic), snapshotVersion)
	var flags byte
	if h.Empty {
		flags |= snapshotEmpty
	}
	if h.Conf.AutoLeave {
		flags |= snapshotAutoLeave
	}
	buf = append(buf, flags)
	for _, list := range h.Conf.Lists() {
		buf = binary.AppendUvarint(buf, uint64(len(*list)))
		for _, id := range *list {
			buf = binary.AppendUvarint(buf, uint64(id))
		}
	}
	buf = binary.AppendUvarint(buf, uint64(len(h.Members)))
	for _, m := range h.Members {
		buf = binary.AppendUvarint(buf, uint64(m.Replica))
		buf = binary.AppendUvarint(buf, uint64(m.Node))
		learner := byte(0)
		if m.Learner {
			learner = 1
		}
		buf = append(buf, learner)
	}
	if len(h.Terms) > 0 {
		buf[len(SnapshotMagic)] = snapshotVersionTerms
		buf = appendTerms(buf, h.Terms)
	}
	_, err := b.Write(buf)
	return err
}

// Lists returns the four lists in their stored order.
func (s *ConfState) Lists() [4]*[]base.ReplicaID {
	return [4]*[]base.ReplicaID{&s.Voters, &s.Learners, &s.VotersOutgoing, &s.LearnersNext}
}

// writeRuns writes the bodies that src lists, inline ones first, and the end marker.
func writeRuns(b *bufio.Writer, src BodySource) (err error) {
	if src == nil {
		return b.WriteByte(runEnd)
	}
	var buf []byte
	put := func(kind byte, numbers ...uint64) bool {
		buf = append(buf[:0], kind)
		for _, n := range numbers {
			buf = binary.AppendUvarint(buf, n)
		}
		_, err = b.Write(buf)
		return err == nil
	}
	src.Bodies(func(first segment.BodyRef, n uint64) bool {
		return n == 0 || put(runInline, uint64(first.Term), first.Seq, n)
	})
	if err != nil {
		return err
	}
	src.LargeBodies(func(c segment.Commit) bool {
		if !put(runLarge, uint64(c.Ref.Term), c.Ref.Seq, uint64(c.Length)) {
			return false
		}
		_, err = b.Write(c.Digest[:])
		return err == nil
	})
	if err != nil {
		return err
	}
	return b.WriteByte(runEnd)
}

// SnapshotReader reads a replica's snapshot in order: the head, the runs, then the machine's bytes. It keeps only one
// run in memory.
type SnapshotReader struct {
	Head     SnapshotHead
	b        *bufio.Reader
	pastRuns bool
}

// ReadSnapshot reads the head. It returns errors of r unchanged, and wraps ErrSnapshot for malformed content.
func ReadSnapshot(r io.Reader) (*SnapshotReader, error) {
	f := &SnapshotReader{b: bufio.NewReader(r)}
	var fixed [len(SnapshotMagic) + 2]byte
	if _, err := io.ReadFull(f.b, fixed[:]); err != nil {
		return nil, truncated(err)
	}
	version, flags := fixed[len(SnapshotMagic)], fixed[len(SnapshotMagic)+1]
	switch {
	case string(fixed[:len(SnapshotMagic)]) != SnapshotMagic:
		return nil, fmt.Errorf("%w: wrong magic", ErrSnapshot)
	case version != snapshotVersion && version != snapshotVersionTerms:
		return nil, fmt.Errorf("%w: version %d, this build reads up to %d", ErrSnapshot, version,
			snapshotVersionTerms)
	case flags > snapshotEmpty|snapshotAutoLeave:
		return nil, fmt.Errorf("%w: flags %#x", ErrSnapshot, flags)
	}
	f.Head.Empty, f.Head.Conf.AutoLeave = flags&snapshotEmpty != 0, flags&snapshotAutoLeave != 0
	for _, list := range f.Head.Conf.Lists() {
		n, err := f.count()
		if err != nil {
			return nil, err
		}
		for range n {
			id, err := f.uint()
			if err != nil {
				return nil, err
			}
			*list = append(*list, base.ReplicaID(id))
		}
	}
	if err := f.members(); err != nil {
		return nil, err
	}
	if version == snapshotVersionTerms {
		if err := f.terms(); err != nil {
			return nil, err
		}
	}
	return f, f.Head.check()
}

func (f *SnapshotReader) members() error {
	n, err := f.count()
	if err != nil {
		return err
	}
	for range n {
		var v [3]uint64
		for i := range v {
			if v[i], err = f.uint(); err != nil {
				return err
			}
		}
		if v[2] > 1 {
			return fmt.Errorf("%w: learner flag %d", ErrSnapshot, v[2])
		}
		m := base.Member{Replica: base.ReplicaID(v[0]), Node: base.NodeID(v[1]), Learner: v[2] == 1}
		f.Head.Members = append(f.Head.Members, m)
	}
	return nil
}

// check verifies that the member table and the configuration agree.
func (h *SnapshotHead) check() error {
	known := make(map[base.ReplicaID]bool, len(h.Members))
	for _, m := range h.Members {
		if m.Replica == 0 || m.Node == 0 || known[m.Replica] {
			return fmt.Errorf("%w: replica %d is invalid or repeated in the member table", ErrSnapshot, m.Replica)
		}
		known[m.Replica] = true
	}
	for _, list := range h.Conf.Lists() {
		for _, id := range *list {
			if !known[id] {
				return fmt.Errorf("%w: replica %d is missing from the member table", ErrSnapshot, id)
			}
		}
	}
	return nil
}

// NextRun returns the next run. ok is false after the last one.
func (f *SnapshotReader) NextRun() (run BodyRun, ok bool, err error) {
	if f.pastRuns {
		return run, false, nil
	}
	kind, err := f.uint()
	switch {
	case err != nil:
		return run, false, err
	case kind == runEnd:
		f.pastRuns = true
		return run, false, nil
	case kind > runLarge:
		return run, false, fmt.Errorf("%w: run of kind %d", ErrSnapshot, kind)
	}
	var v [3]uint64
	for i := range v {
		if v[i], err = f.uint(); err != nil {
			return run, false, err
		}
	}
	run.First = segment.BodyRef{Term: segment.Term(v[0]), Seq: v[1]}
	if run.N = v[2]; kind == runLarge {
		run.N, run.Large = 1, segment.Commit{Ref: run.First, Length: int64(v[2]), Large: true}
		if _, err := io.ReadFull(f.b, run.Large.Digest[:]); err != nil {
			return run, false, truncated(err)
		}
	}
	if !validRef(run.First) || v[2] == 0 || v[2] > math.MaxInt64 || run.First.Seq+run.N < run.First.Seq {
		return run, false, fmt.Errorf("%w: run from %v", ErrSnapshot, run.First)
	}
	return run, true, nil
}

// Machine returns a reader of the machine's bytes. NextRun must have returned false.
func (f *SnapshotReader) Machine() io.Reader { return struct{ io.Reader }{f.b} }

// WriteTo writes the machine's bytes to w. It skips any runs that have not been read.
func (f *SnapshotReader) WriteTo(w io.Writer) (int64, error) {
	for !f.pastRuns {
		if _, _, err := f.NextRun(); err != nil {
			return 0, err
		}
	}
	return f.b.WriteTo(w)
}

func (f *SnapshotReader) uint() (v uint64, err error) {
	for shift := 0; ; shift += 7 {
		c, err := f.b.ReadByte()
		switch {
		case err != nil:
			return 0, truncated(err)
		case shift == 63 && c > 1:
			return 0, fmt.Errorf("%w: number overflows 64 bits", ErrSnapshot)
		}
		if v |= uint64(c&0x7f) << shift; c < 0x80 {
			return v, nil
		}
	}
}

func (f *SnapshotReader) count() (int, error) {
	n, err := f.uint()
	if err == nil && n > configReplicasMax {
		err = fmt.Errorf("%w: %d replicas in a list", ErrSnapshot, n)
	}
	return int(n), err
}

// truncated turns an early end of file into ErrSnapshot. Other errors, such as damage found by the store, pass through.
func truncated(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: truncated", ErrSnapshot)
	}
	return err
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// Raft converts the configuration to Raft's type.
func (s *ConfState) Raft() *raftpb.ConfState {
	numbers := func(list []base.ReplicaID) (ids []uint64) {
		for _, id := range list {
			ids = append(ids, uint64(id))
		}
		return ids
	}
	return &raftpb.ConfState{
		Voters:         numbers(s.Voters),
		Learners:       numbers(s.Learners),
		VotersOutgoing: numbers(s.VotersOutgoing),
		LearnersNext:   numbers(s.LearnersNext),
		AutoLeave:      new(s.AutoLeave),
	}
}
