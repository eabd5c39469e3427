package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// The streams that a node receives at a time. A snapshot counts until it is installed or discarded. One with more
// than deepBodies takes long to install, so it moves to a slot of another kind and delays no small one.
const (
	receiveBodiesMax    = 256
	receiveSnapshotsMax = 2
	receiveDeepMax      = 4
	deepBodies          = 16 << 10
)

// ErrNoReplica means that a stream is addressed to a replica that is not on this node.
var ErrNoReplica = errors.New("raftstore: the stream's replica is not on this node")

var (
	errReceiveLimit = errors.New("raftstore: too many incoming streams")
	errNotAccepting = errors.New("raftstore: the replica is not accepting this stream")
)

// receiveLimit limits the incoming streams of a node.
type receiveLimit struct{ bodies, snapshots, deep slots }

// slots is a counting semaphore that never blocks.
type slots struct {
	mu        sync.Mutex
	used, max int
}

func (s *slots) acquire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used >= s.max {
		return false
	}
	s.used++
	return true
}

func (s *slots) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used--; s.used < 0 {
		panic("bug: raftstore: receive slot released twice")
	}
}

// Receiver writes the incoming streams of one replica to disk, on the transport's goroutines. A large body goes to its
// own file, and a snapshot to an uncommitted one. A complete stream becomes an Event. A stream that is truncated,
// damaged or aborted leaves no file.
//
// A transport goroutine can be blocked in a read for any length of time. Close therefore does not wait for it, but
// deletes the unfinished files itself.
type Receiver struct {
	log     *wal.Log
	self    base.ReplicaID
	limit   *receiveLimit
	kept    *Kept
	spend   func(n int64)
	deliver func(Event) bool

	mu sync.Mutex
	// guarded by mu
	closed   bool
	bodies   map[segment.BodyRef]*inboundStream
	snapshot *inboundStream // set until ReleaseSnapshot
	slot     *slots         // that snapshot holds
	paused   bool           // snapshots are refused
	local    bool           // the replica is writing its own snapshot, which may have the same file name
}

// NewReceiver returns the receiver of a replica. deliver hands an event to the shard, and returns false if it cannot.
func (s *Service) NewReceiver(log *wal.Log, self base.ReplicaID, deliver func(Event) bool) *Receiver {
	return &Receiver{log: log, self: self, limit: &s.limit, kept: &s.Kept, spend: s.spend, deliver: deliver}
}

// Snapshot is a received snapshot. Its content is written, but neither flushed nor committed.
type Snapshot struct {
	Node   base.NodeID    // of the sender
	Sender base.ReplicaID // as the stream's head claims
	Term   segment.Term   // of the sender
	Mark   wal.Mark
	Head   codec.SnapshotHead
	Runs   codec.RunList // the live bodies
	Bodies uint64        // their number
	Writer *wal.SnapshotWriter
}

// Receive reads one stream to its end.
func (r *Receiver) Receive(from base.NodeID, h *codec.StreamHead, stream io.Reader) error {
	if h.To != r.self {
		return ErrNoReplica
	}
	if h.Kind == codec.KeptStream {
		kept := &keptStream{kept: r.kept, head: h, in: stream}
		defer kept.close()
		stream = kept
	}
	in := codec.NewStreamReader(stream, h.Length)
	if h.Kind == codec.SnapshotStream {
		return r.receiveSnapshot(from, h, in)
	}
	if !r.limit.bodies.acquire() {
		return errReceiveLimit
	}
	defer r.limit.bodies.release()
	err := r.receiveBody(from, h, in)
	if err != nil && !errors.Is(err, errDuplicate) {
		r.deliver(Event{Kind: BodyLost, From: from, Ref: h.Ref})
	}
	return err
}

func (r *Receiver) receiveBody(from base.NodeID, h *codec.StreamHead, in *codec.StreamReader) error {
	s, err := r.beginBody(h.Ref)
	if err != nil {
		return err
	}
	defer r.endBody(h.Ref)
	f, err := r.log.NewBody(h.Ref, h.Length)
	if err != nil {
		return err
	}
	f.Account(r.spend)
	fill := func() error {
		buf := base.NewBuffer(chunkBytes)
		defer base.FreeBuffer(buf)
		_, err := io.CopyBuffer(s, in, buf)
		return err
	}
	if err := s.run(f, fill, func() error { return f.Finish(in.Digest()) }); err != nil {
		return err
	}
	if !r.deliver(Event{Kind: BodyReceived, From: from, File: f}) {
		return errors.Join(errNotAccepting, f.Abort())
	}
	return nil
}

func (r *Receiver) beginBody(ref segment.BodyRef) (*inboundStream, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closed:
		return nil, errNotAccepting
	case r.bodies[ref] != nil:
		return nil, fmt.Errorf("%w: body %v", errDuplicate, ref)
	case r.bodies == nil:
		r.bodies = make(map[segment.BodyRef]*inboundStream)
	}
	r.bodies[ref] = &inboundStream{}
	return r.bodies[ref], nil
}

func (r *Receiver) endBody(ref segment.BodyRef) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.bodies, ref); len(r.bodies) == 0 {
		r.bodies = nil
	}
}

// Receiving reports whether a stream with the body is being read.
func (r *Receiver) Receiving(ref segment.BodyRef) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bodies[ref] != nil
}

func (r *Receiver) receiveSnapshot(from base.NodeID, h *codec.StreamHead, in *codec.StreamReader) (err error) {
	s, err := r.beginSnapshot()
	if err != nil {
		return err
	}
	defer func() {
		if err != nil { // otherwise the shard releases it
			r.ReleaseSnapshot()
		}
	}()
	w, err := r.log.NewSnapshot(h.Mark)
	snap := &Snapshot{Node: from, Sender: h.From, Term: h.Term, Mark: h.Mark, Writer: w}
	if errors.Is(err, wal.ErrSurpassed) {
		r.deliver(Event{Kind: SnapshotObsolete, From: from, Snapshot: snap})
	}
	if err != nil {
		return err
	}
	fill := func() error { return snap.read(io.TeeReader(in, s), r.moveToDeepSlot) }
	if err := s.run(w, fill, func() error { return nil }); err != nil {
		return err
	}
	if !r.deliver(Event{Kind: SnapshotReceived, From: from, Snapshot: snap}) {
		return errors.Join(errNotAccepting, w.Abort())
	}
	return nil
}

// read consumes the content of a snapshot, and keeps its head and runs. It calls deep if there are many bodies.
func (s *Snapshot) read(in io.Reader, deep func() error) error {
	f, err := codec.ReadSnapshot(in)
	if err != nil {
		return err
	}
	s.Head = f.Head
	for {
		run, ok, err := f.NextRun()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		s.Runs.Push(run)
		s.Bodies += run.N
	}
	if s.Bodies > deepBodies {
		if err := deep(); err != nil {
			return err
		}
	}
	// Hiding Discard's ReadFrom keeps the reads, and so the writes to the file, at chunkBytes.
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, f.Machine(), make([]byte, chunkBytes))
	return err
}

func (r *Receiver) beginSnapshot() (*inboundStream, error) {
	if !r.limit.snapshots.acquire() {
		return nil, errReceiveLimit
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.paused || r.snapshot != nil || r.local {
		r.limit.snapshots.release()
		return nil, errNotAccepting
	}
	r.snapshot, r.slot = &inboundStream{}, &r.limit.snapshots
	return r.snapshot, nil
}

// moveToDeepSlot exchanges the slot of the snapshot that is being received.
func (r *Receiver) moveToDeepSlot() error {
	if !r.limit.deep.acquire() {
		return errReceiveLimit
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slot.release()
	r.slot = &r.limit.deep
	return nil
}

// ReleaseSnapshot is called when a received snapshot has been installed or discarded. It admits the next one.
func (r *Receiver) ReleaseSnapshot() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.snapshot = nil
	r.slot.release()
}

// PauseSnapshots sets whether incoming snapshots are refused.
func (r *Receiver) PauseSnapshots(paused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.paused = paused
}

// BeginLocalSnapshot refuses incoming snapshots until EndLocalSnapshot, while the replica writes its own. It returns
// false, and does nothing, if a snapshot is being received or installed.
func (r *Receiver) BeginLocalSnapshot() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.snapshot != nil {
		return false
	}
	r.local = true
	return true
}

// EndLocalSnapshot undoes BeginLocalSnapshot.
func (r *Receiver) EndLocalSnapshot() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.local = false
}

// AbortBodiesBefore aborts the streams of bodies from terms below t, in which an entry has been committed. No later
// entry can name them, and an earlier entry that this log lacks will request its bodies again.
func (r *Receiver) AbortBodiesBefore(t segment.Term) error {
	r.mu.Lock()
	list := r.bodiesLocked(func(ref segment.BodyRef) bool { return ref.Term < t })
	r.mu.Unlock()
	return abortAll(list)
}

// Close aborts all streams and refuses new ones.
func (r *Receiver) Close() error {
	r.mu.Lock()
	r.closed = true
	list := r.bodiesLocked(func(segment.BodyRef) bool { return true })
	if r.snapshot != nil {
		list = append(list, r.snapshot)
	}
	r.mu.Unlock()
	return abortAll(list)
}

// bodiesLocked returns the matching body streams, sorted by reference to keep simulations deterministic.
func (r *Receiver) bodiesLocked(match func(segment.BodyRef) bool) (list []*inboundStream) {
	byRef := func(a, b segment.BodyRef) int { return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Seq, b.Seq)) }
	for _, ref := range slices.SortedFunc(maps.Keys(r.bodies), byRef) {
		if match(ref) {
			list = append(list, r.bodies[ref])
		}
	}
	return list
}

func abortAll(list []*inboundStream) (err error) {
	for _, s := range list {
		err = errors.Join(err, s.abort())
	}
	return err
}

// inboundStream guards the file of one incoming stream, so that another goroutine can abort it between two writes.
type inboundStream struct {
	mu    sync.Mutex
	ended bool // whoever sets it owns the file
	file  streamFile
}

// streamFile is a *wal.BodyFile or a *wal.SnapshotWriter.
type streamFile interface {
	io.Writer
	Abort() error
}

// run attaches the file, calls fill, which writes to s, and then calls finish under the lock. On success the caller
// owns the file. On an error the file has been deleted.
func (s *inboundStream) run(f streamFile, fill, finish func() error) error {
	if err := s.locked(func() error { s.file = f; return nil }); err != nil {
		return errors.Join(err, f.Abort())
	}
	err := fill()
	if err == nil {
		err = s.locked(func() error {
			err := finish()
			s.ended = err == nil
			return err
		})
	}
	if err != nil {
		return errors.Join(err, s.abort())
	}
	return nil
}

// locked calls fn under the lock, unless the stream has ended.
func (s *inboundStream) locked(fn func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return errNotAccepting
	}
	return fn()
}

func (s *inboundStream) Write(p []byte) (n int, err error) {
	err = s.locked(func() error {
		n, err = s.file.Write(p)
		return err
	})
	return n, err
}

// abort deletes the file, unless the stream has ended.
func (s *inboundStream) abort() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	owns := !s.ended && s.file != nil
	if s.ended = true; owns {
		return s.file.Abort()
	}
	return nil
}
