// Package transfer owns the movement of bodies and snapshots between nodes, outside of Raft's messages. It knows logs
// and the Transport, but nothing of Raft's state.
//
// A node has one Service, which sends. It pushes a large body to the other members while the client is still writing
// it. It also streams snapshots and requested large bodies in the background, under a rate limit.
//
// A replica has three parts. Its Receiver writes incoming streams to the log's directory. Its Fetcher reads the bodies
// that other replicas request. Its EventQueue carries the results of both to the shard.
package transfer

import (
	"errors"
	"io"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

const (
	// workersMax limits the streams that a node writes at a time.
	workersMax = 64
	// chunkBytes is how much of a stream is read and written at a time.
	chunkBytes = 64 << 10
)

// Options configures a Service.
type Options struct {
	Transport base.Transport
	// Concurrent limits the background transfers that run at a time, and BytesPerTick their combined rate.
	Concurrent   int
	BytesPerTick int64
	// Spend is called before n bytes of a received large body are written to the disk.
	Spend func(n int64)
}

// Service runs the outgoing transfers of one node and limits the incoming ones. It is safe for concurrent use.
type Service struct {
	// Pool runs the jobs that may block on a peer. It is separate from the pool for disk work, so that a stalled peer
	// cannot keep a log from getting its next segment.
	Pool base.Pool
	Kept Kept

	sender *sender
	pusher pusher
	limit  receiveLimit
	spend  func(n int64)
}

// New returns a Service without transfers.
func New(o Options) *Service {
	s := &Service{spend: o.Spend}
	s.Pool.Limit = workersMax
	s.sender = newSender(o.Transport, s.Pool.Submit, o.Concurrent, max(o.BytesPerTick, chunkBytes))
	s.pusher.transport, s.pusher.pool = o.Transport, &s.Pool
	s.limit.bodies.max, s.limit.snapshots.max, s.limit.deep.max = receiveBodiesMax, receiveSnapshotsMax, receiveDeepMax
	return s
}

// SendSnapshot streams the log's newest snapshot to a node, filling in the mark and length of head. done is called
// once, on any goroutine, with nil if the receiver acknowledged the whole snapshot.
func (s *Service) SendSnapshot(to base.NodeID, log *wal.Log, head codec.StreamHead, done func(error)) {
	head.Kind = codec.SnapshotStream
	open := func() (*codec.StreamHead, io.ReadCloser, error) {
		f, err := log.OpenSnapshot()
		if err != nil {
			return nil, nil, err
		}
		head.Mark, head.Length = f.Mark(), f.Length()
		return &head, f, nil
	}
	if err := s.sender.send(&job{key: jobKey{group: head.Group, to: to}, open: open, done: done}); err != nil {
		done(err)
	}
}

// SendBody streams a large body of the log to a node, filling in the reference and length of head. It does nothing if
// the body is already on its way there. failed is called, on any goroutine, if the transfer fails or cannot be queued.
func (s *Service) SendBody(to base.NodeID, log *wal.Log, head codec.StreamHead, c segment.Commit, failed func(error)) {
	head.Kind, head.Ref, head.Length = codec.BodyStream, c.Ref, c.Length
	open := func() (*codec.StreamHead, io.ReadCloser, error) {
		b, err := log.OpenBody(c)
		return &head, b, err
	}
	done := func(err error) {
		if err != nil {
			failed(err)
		}
	}
	err := s.sender.send(&job{key: jobKey{group: head.Group, to: to, ref: c.Ref}, open: open, done: done})
	if errors.Is(err, errQueueFull) {
		failed(err)
	}
}

// MayRead reports whether the rate limit allows a response to the request in this tick.
func (s *Service) MayRead(r Request) bool {
	s.sender.mu.Lock()
	defer s.sender.mu.Unlock()
	return !r.IsLoose() || s.sender.looseCredit > 0
}

// CountResponse counts a response against the rate limit, if it is for a snapshot.
func (s *Service) CountResponse(f *Fetched) {
	s.sender.mu.Lock()
	defer s.sender.mu.Unlock()
	if f.loose {
		s.sender.looseCredit -= int64(f.bytes - f.exempt)
		s.sender.looseSent = true
	}
}

// BeginPush starts to push a body of n bytes. It may wait for the group's earlier pushes, so no shard calls it. It
// returns nil if there is no target or too many pushes are running; the members then request the body when its entry
// arrives.
func (s *Service) BeginPush(g segment.GroupID, ref segment.BodyRef, n int64, to *Targets) *Push {
	return s.pusher.begin(g, ref, n, to)
}

// Pushes returns the number of running pushes.
func (s *Service) Pushes() int { return len(s.pusher.all()) }

// Tick renews the rate limit and cancels stalled transfers.
func (s *Service) Tick() {
	s.sender.tick()
	s.pusher.tick()
	s.Kept.tick()
}

// CancelNode cancels all transfers to a node.
func (s *Service) CancelNode(n base.NodeID) {
	s.sender.cancel(func(k jobKey) bool { return k.to == n })
	s.pusher.cancelNode(n)
}

// CancelPushes cancels the pushes of a group.
func (s *Service) CancelPushes(g segment.GroupID) { s.pusher.cancelGroup(g) }

// CancelGroup cancels all outgoing transfers of a group.
func (s *Service) CancelGroup(g segment.GroupID) {
	s.sender.cancel(func(k jobKey) bool { return k.group == g })
	s.pusher.cancelGroup(g)
}

// Close cancels all outgoing transfers and refuses new ones, so that no job stays blocked on a peer.
func (s *Service) Close() {
	s.sender.close()
	s.pusher.close()
}
