package engine

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/traffic"
	"weida/broker/wire"
	"weida/raftstore"
)

// Clock is the engine's monotonic source of time. The engine uses only the differences between results of Now.
type Clock interface {
	Now() time.Time
	// AfterFunc calls f once after d, on any goroutine, unless stop is called first.
	AfterFunc(d time.Duration, f func()) (stop func() bool)
}

// Options describe this node's replica of a queue. Log, Clock and Changed are required.
type Options struct {
	Name    string
	ID      raftstore.GroupID
	Spec    control.QueueSpec
	Replica uint64 // the replica's id in the queue's placement
	Owned   bool   // the placement gives the queue a single owner and no Raft group
	Log     *slog.Logger
	Clock   Clock
	// Changed tells the reconciler to look at the queue again. It must not block.
	Changed func(uid uint64)

	// ClusterVersion returns the version whose formats this node may write. If it is nil, that is
	// control.MinClusterVersion.
	ClusterVersion func() uint32
	// WallClock returns the time of day, which may step in either direction. If it is nil, Clock.Now is used.
	WallClock func() time.Time
	// EarliestWallClock returns the lower bound of the time of day, of which WallClock is then the upper bound. compared
	// says that it rests on the clocks of several nodes. If it is nil, WallClock is used.
	EarliestWallClock func() (_ time.Time, compared bool)
	// FixedWallClock is EarliestWallClock as it was at the node's start, plus the monotonic time since. If it is nil,
	// EarliestWallClock is used.
	FixedWallClock func() (_ time.Time, compared bool)
	// AwaitsClocks, unless it is nil, reports that the node has peers whose clocks it can read, and has read none yet. It
	// must not block. The node calls Queue.ClocksCompared after the first reading.
	AwaitsClocks func() bool
	// Restoring, unless it is nil, reports that the cluster refuses applications until a restore ends. Queue time stands
	// still meanwhile. It must not block. The node calls Queue.ClocksCompared when it becomes false.
	Restoring func() bool
	// Observe, unless it is nil, is told when messages of one proposal are answered with evidence of storage. latency
	// counts from the proposal. It is called on the shard, and must not block.
	Observe func(e wire.Evidence, latency time.Duration, messages int)
	// MoveDue, unless it is nil, is called on the shard while this node leads and Queue.MoveDue holds. It must not block.
	MoveDue func(*Queue)
	// Unused, unless it is nil, is called on the shard while this node leads, when Queue.UntilUnused has a new time,
	// Queue.Ownerless has changed, or Queue.MayHandOver holds. It must not block.
	Unused func(*Queue)
	// Lost, unless it is nil, is called on the shard when this node learns of a data-loss event. It must not block.
	Lost func()
	// ExpiresAtOnce, unless it is nil, reports whether encoded headers say that a time to live of 1 ms stands for 0. The
	// protocol cannot express 0.
	ExpiresAtOnce func(headers []byte) bool
}

// Queue is one queue on this node. Its methods may be called from any goroutine.
type Queue struct {
	o          Options
	spec       atomic.Pointer[control.QueueSpec]
	ready      atomic.Bool
	closing    atomic.Bool
	replicated atomic.Bool
	arriving   atomic.Bool // queue.State.AwaitsRestored, on a leader
	halted     atomic.Pointer[error]
	watcher    atomic.Pointer[func(uid uint64)] // see OnNextChange
	// drainBase is one more than the number of messages settled when the drain started; 0 before it starts.
	drainBase atomic.Uint64
	requeued  atomic.Uint64 // deliveries that were unsettled when the streams were told to end

	syncedTag    atomic.Uint64 // of the latest proposal at the last Consumer.Sync
	appliedTag   atomic.Uint64 // the highest of this node's proposals that are applied
	leaseSettles atomic.Int64  // proposals of ProposeSettlements without an answer

	clock       queueClock
	timer       deadlineTimer
	moveTrouble atomic.Pointer[string]    // see SetMoveTrouble
	keptUntil   atomic.Pointer[time.Time] // see graceLifetime
	polled      atomic.Bool               // a poll or a pull has come after the last consumer
	lastResume  atomic.Pointer[time.Time] // when a consumer last resumed its subscription
	readersDue  atomic.Pointer[time.Time] // see graceReaders
	ending      ending

	proposer proposer
	leader   leaderState
	streams  streamSet
	sessions sessionCounter
	usage    usage
	history  readableHistory
	traffic  traffic.Counter

	stateMu sync.Mutex   // held briefly, by Apply and by readers
	state   *queue.State // guarded by stateMu; only the shard changes it
	terms   termStarts   // guarded by stateMu
}

// New returns an empty queue. The caller opens the queue's group with NewMachine(q) before it uses the queue.
func New(o Options) *Queue {
	record := control.Queue{Metadata: control.Metadata{Name: o.Name}, Spec: o.Spec}
	o.Log = o.Log.With(record.Noun(), record.OwnName())
	if o.ClusterVersion == nil {
		o.ClusterVersion = func() uint32 { return control.MinClusterVersion }
	}
	if o.WallClock == nil {
		o.WallClock = o.Clock.Now
	}
	if o.EarliestWallClock == nil {
		o.EarliestWallClock = func() (time.Time, bool) { return o.WallClock(), false }
	}
	if o.FixedWallClock == nil {
		o.FixedWallClock = o.EarliestWallClock
	}
	if o.Restoring == nil {
		o.Restoring = func() bool { return false }
	}
	if o.AwaitsClocks == nil {
		o.AwaitsClocks = func() bool { return false }
	}
	q := &Queue{
		o: o, state: new(queue.State),
		clock: queueClock{
			source: o.Clock, wall: o.WallClock, earliest: o.EarliestWallClock, fixed: o.FixedWallClock, epoch: o.Clock.Now(),
		},
		proposer: proposer{clock: o.Clock, version: o.ClusterVersion, log: o.Log, pending: make(map[uint64]*proposal)},
		streams:  streamSet{consumers: make(map[uint64]ConsumerStream)},
	}
	q.proposer.time, q.proposer.spec, q.timer.proposer = &q.clock, &q.spec, &q.proposer
	q.streams.ctx, q.streams.end = context.WithCancel(context.Background())
	q.spec.Store(&o.Spec)
	q.clock.restoring = func() bool { return o.Restoring() || q.spec.Load().Restoring }
	q.clock.awaits = func() bool { return o.AwaitsClocks() || q.clock.restoring() }
	q.clock.frozen = q.clock.restoring()
	return q
}

// Name returns Options.Name.
func (q *Queue) Name() string { return q.o.Name }

// ID returns Options.ID.
func (q *Queue) ID() raftstore.GroupID { return q.o.ID }

// Replica returns Options.Replica.
func (q *Queue) Replica() uint64 { return q.o.Replica }

// Owned returns Options.Owned.
func (q *Queue) Owned() bool { return q.o.Owned }

// Exclusive returns the connection that the queue belongs to, if it is exclusive.
func (q *Queue) Exclusive() control.Exclusive { return q.spec.Load().Lifetime.Exclusive }

// Log returns a logger that names the queue.
func (q *Queue) Log() *slog.Logger { return q.o.Log }

// Clock returns Options.Clock.
func (q *Queue) Clock() Clock { return q.o.Clock }

// WallClock returns the time of day of Options.WallClock.
func (q *Queue) WallClock() time.Time { return q.o.WallClock() }

// Group returns the queue's log. Stopping it also ends this node's leader term.
func (q *Queue) Group() raftstore.Group { return q.proposer.group }

// Replicated reports whether the group runs Raft.
func (q *Queue) Replicated() bool { return q.replicated.Load() }

// SetReady records that the registry lists the queue as ready, so streams may be opened.
func (q *Queue) SetReady() {
	if !q.Ready() {
		q.keptUntil.CompareAndSwap(nil, new(q.o.Clock.Now().Add(firstUseGrace)))
		q.ready.Store(true)
	}
}

// Ready reports whether SetReady was called.
func (q *Queue) Ready() bool { return q.ready.Load() }

// Err returns the error that made the group read-only, or nil.
func (q *Queue) Err() error {
	if err := q.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// MessageMax returns the largest payload that the queue takes, given the node's own limit. Both are in bytes.
func (q *Queue) MessageMax(nodeMax int64) int64 {
	if m := q.spec.Load().Limits.MessageBytes; m > 0 && m < uint64(nodeMax) {
		return int64(m)
	}
	return nodeMax
}

// checkCapacity refuses a message that would not fit now, before its body is read. The state machine checks again when
// it applies the message, and that check decides.
func (q *Queue) checkCapacity(length int64) *wire.Error {
	limits := q.spec.Load().Limits
	if q.closing.Load() {
		return &wire.Error{Code: wire.QueueClosing}
	}
	if limits.Messages == 0 && limits.Bytes == 0 {
		return nil
	}
	if err := q.checkFitsEmpty(length); err != nil {
		return err
	}
	var c queue.Counts
	var exempt, exemptBytes uint64
	q.Read(func(s *queue.State) {
		c = s.Counts()
		exempt, exemptBytes = s.Exempt()
	})
	c.Dead -= min(c.Dead, exempt)
	c.Bytes -= exemptBytes
	var detail string
	switch messages := c.Present(); {
	case limits.Messages > 0 && messages >= limits.Messages:
		detail = fmt.Sprintf("It holds %d messages of %d", messages, limits.Messages)
	case limits.Bytes > 0 && c.Bytes+uint64(length)+queue.MessageCost > limits.Bytes:
		detail = fmt.Sprintf("It holds %d bytes of %d; %d more do not fit", c.Bytes, limits.Bytes, length+queue.MessageCost)
	default:
		return nil
	}
	if c.Dead > 0 { // no consumer can take these
		detail += fmt.Sprintf("; %d dead messages wait for its dead-letter queue", c.Dead)
	}
	return &wire.Error{Code: wire.QueueFull, Detail: detail}
}

// checkFitsEmpty refuses a message that the queue could not take even if it were empty.
func (q *Queue) checkFitsEmpty(length int64) *wire.Error {
	limit := q.spec.Load().Limits.Bytes
	if limit == 0 || uint64(length)+queue.MessageCost <= limit {
		return nil
	}
	return &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf("It has %d bytes with its headers, and every message "+
		"counts %d more; the whole queue takes %d (its limits.bytes)", length, queue.MessageCost, limit)}
}

// Read calls f with the queue's state locked. f must be quick, must not change the state and may keep only a View.
func (q *Queue) Read(f func(*queue.State)) {
	q.stateMu.Lock()
	defer q.stateMu.Unlock()
	f(q.state)
}

// read returns the result of f, which is as for Queue.Read.
func read[T any](q *Queue, f func(*queue.State) T) (result T) {
	q.Read(func(s *queue.State) { result = f(s) })
	return result
}

// View returns the state as it is now. It does not change afterwards.
func (q *Queue) View() *queue.View { return read(q, (*queue.State).View) }

// Counts returns the state's message counts.
func (q *Queue) Counts() queue.Counts { return read(q, (*queue.State).Counts) }

// Peek returns up to n messages from an offset on, the offset to continue at, and whether more messages follow.
func (q *Queue) Peek(from uint64, n int) (found []queue.Message, next uint64, more bool) {
	v := q.View()
	found = v.Peek(from, n+1)
	if len(found) > n {
		return found[:n], found[n].Offset, true
	}
	return found, max(v.Next(), from), false
}

// OpenBody opens the body of a message. large is nil for an inline body.
func (q *Queue) OpenBody(r queue.Ref, large *queue.Large) (raftstore.BodyReader, error) {
	return q.Group().OpenBody(bodyCommit(r, large))
}

// TermStart is the queue's next offset at the start of a term.
type TermStart struct{ Term, Offset uint64 }

// TermStarts returns the starts of the latest applied terms, oldest first. The leader's list shows how many messages of
// a diverged replica the queue lacks.
func (q *Queue) TermStarts() []TermStart {
	q.stateMu.Lock()
	defer q.stateMu.Unlock()
	return slices.Clone(q.terms)
}

const termStartsMax = 4

type termStarts []TermStart

// note is called before an entry is applied.
func (l *termStarts) note(term raftstore.Term, offset uint64) {
	list := *l
	if len(list) > 0 && list[len(list)-1].Term == uint64(term) {
		return
	}
	if len(list) == termStartsMax {
		list = slices.Delete(list, 0, 1)
	}
	*l = append(list, TermStart{Term: uint64(term), Offset: offset})
}

// Stats counts what a queue holds in memory for its clients.
type Stats struct {
	Streams   int // between Enter and Leave
	Consumers int
	Proposals int // proposed, and neither appended nor dropped yet
	Retries   int // commands that wait to be proposed again
}

// Stats returns the current counts.
func (q *Queue) Stats() (s Stats) {
	s.Streams, s.Consumers = q.streams.counts()
	s.Proposals, s.Retries = q.proposer.counts()
	return s
}
