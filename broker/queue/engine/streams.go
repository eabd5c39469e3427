package engine

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"weida/broker/control"
	"weida/broker/queue"
)

// streamSet tracks the open streams of a queue, so that a deletion can end them and wait for them.
type streamSet struct {
	ctx context.Context // ends with disconnect
	end context.CancelFunc

	mu        sync.Mutex
	open      int                       // guarded by mu
	consumers map[uint64]ConsumerStream // guarded by mu; by session
}

func (s *streamSet) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.open++
	return true
}

// leave reports whether the last stream has ended after disconnect.
func (s *streamSet) leave() (last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
	return s.open == 0 && s.ctx.Err() != nil
}

// disconnect tells every stream to end, and reports whether all have.
func (s *streamSet) disconnect() (ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.end()
	return s.open == 0
}

func (s *streamSet) addConsumer(session uint64, c ConsumerStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consumers[session] = c
}

func (s *streamSet) removeConsumer(session uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.consumers, session)
}

// consumer returns nil if the session has no stream on this node.
func (s *streamSet) consumer(session uint64) ConsumerStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.consumers[session]
}

// announcePolicy tells the consumers that the delivery policy has changed.
func (s *streamSet) announcePolicy() {
	s.mu.Lock()
	consumers := maps.Clone(s.consumers)
	s.mu.Unlock()
	for _, session := range slices.Sorted(maps.Keys(consumers)) {
		consumers[session].PolicyChanged()
	}
}

func (s *streamSet) pendingSettles() (n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.consumers {
		n += uint64(c.PendingSettles())
	}
	return n
}

func (s *streamSet) counts() (streams, consumers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open, len(s.consumers)
}

// Enter counts the stream of a producer or consumer until Leave. It returns false once Gone is closed.
func (q *Queue) Enter() bool { return q.streams.enter() }

// Leave ends what Enter began.
func (q *Queue) Leave() {
	if q.streams.leave() { // a deletion waits for that
		q.o.Changed(uint64(q.o.ID))
	}
}

// Gone is closed when the queue's streams must end, because the queue is deleted or this replica stops.
func (q *Queue) Gone() <-chan struct{} { return q.streams.ctx.Done() }

// Stop tells the streams to end and stops the group.
func (q *Queue) Stop() {
	q.streams.disconnect()
	q.Group().Stop()
}

// StopAdmission refuses further messages, because the queue is being deleted.
func (q *Queue) StopAdmission() { q.closing.Store(true) }

// StartDrain stops admission and starts counting the settles that Drained reports.
func (q *Queue) StartDrain() {
	q.StopAdmission()
	q.drainBase.CompareAndSwap(0, settled(q.Counts())+1)
}

// settled counts the messages that consumers or the delivery policy have removed.
func settled(k queue.Counts) uint64 { return k.Removed() - k.Purged - k.Streamed }

// Drained reports how far consumers have emptied the queue. Delayed messages are left until they are settled, and dead
// ones until they are moved. An unanswered settle counts as a message that is left, because its consumer must get the
// answer before the streams end.
func (q *Queue) Drained() control.Drain {
	// Read first: a settle is pending from before it is applied.
	unanswered := q.streams.pendingSettles() + uint64(q.leaseSettles.Load())
	k := q.Counts()
	d := control.Drain{Unsettled: k.Unsettled, Left: k.Present()}
	q.Read(func(s *queue.State) { _, _, d.Paused = s.Paused() })
	if base := q.drainBase.Load(); base > 0 {
		d.Settled = settled(k) - (base - 1)
	}
	d.Left = cmp.Or(d.Left, unanswered)
	return d
}

// Disconnect closes Gone. It reports whether all streams have ended, and the state of the drain.
func (q *Queue) Disconnect() (ended bool, d control.Drain) {
	d = q.Drained()
	q.requeued.CompareAndSwap(0, d.Unsettled)
	ended = q.streams.disconnect()
	d.Requeued = q.requeued.Load() - min(d.Unsettled, q.requeued.Load())
	return ended, d
}

// Context ends when Gone is closed.
func (q *Queue) Context() context.Context { return q.streams.ctx }
