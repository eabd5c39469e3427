package engine

import (
	"context"
	"io"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
)

// A move takes messages from this queue to another one, the target: dead messages to the dead-letter queue, or ready
// ones back to their origin. docs/reference/design.md gives the reasons for its steps:
//
//	open the target ─▶ BeginMove ─▶ publish, until the target confirms ─▶ EndMove
//
// BeginMove fixes the messages, the target's uid and their sequences in the log. Every leader therefore publishes the
// same messages with the same sequences, and the target drops the copies.

const (
	// MoveBytesMax bounds the bodies that a mover has open, unless one alone is larger.
	MoveBytesMax = 8 << 20
	// The wait after a failure doubles from moveWaitFirst to moveWaitMax.
	moveWaitFirst = 50 * time.Millisecond
	moveWaitMax   = 3 * time.Second
)

// MovePort connects a Mover to the cluster. The Mover blocks only in its methods and in those of a MoveStream.
type MovePort interface {
	// Ask is Queue.Ask of the source.
	Ask(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error)
	// Registry calls f with this node's copy of the registry, which may be out of date.
	Registry(f func(*control.State))
	// Open opens a producer on the target, which fences any earlier one with its id.
	Open(ctx context.Context, t MoveTarget) (MoveStream, *wire.Error)
}

// MoveTarget describes the producer of a move.
type MoveTarget struct {
	Name     string
	UID      uint64 // another queue of that name must refuse the producer
	Producer string
	Want     wire.Want
}

// MoveStream is a producer on a target. After any failure the Mover only closes it.
type MoveStream interface {
	// Next returns a sequence above all that the target has seen of the producer id.
	Next() uint64
	// Send publishes a message. Its body stays open until Flush returns.
	Send(ctx context.Context, m MoveMessage)
	// Flush returns one result for each Send since the last Flush. nil means that the target has confirmed the message
	// with the evidence of MoveTarget.Want.
	Flush(ctx context.Context) []*wire.Error
	// Room returns the number of the target's messages, and the bytes of their bodies.
	Room(ctx context.Context) (messages, bytes uint64, _ *wire.Error)
	Close()
}

// MoveMessage is a message for the target.
type MoveMessage struct {
	Seq, Low uint64 // the target must remember every sequence from Low on
	Headers  wire.Headers
	Length   int64 // of Body, the payload
	Body     io.Reader
}

// MoveDue reports whether a move is under way or dead messages wait for one.
func (q *Queue) MoveDue() (due bool) {
	q.Read(func(s *queue.State) { due = moveDue(s) })
	return due
}

func moveDue(s *queue.State) bool { return s.Moving() != 0 || s.CanMove() }

// announceMove tells the node that the queue needs a Mover. Only the shard changes the state, so it takes no lock.
func (m *Machine) announceMove() {
	if q := m.q; m.leading && moveDue(q.state) && q.o.MoveDue != nil {
		q.o.MoveDue(q)
	}
}

// MoveTrouble says why messages cannot be moved, or returns "".
func (q *Queue) MoveTrouble() string {
	if why := q.moveTrouble.Load(); why != nil && q.MoveDue() {
		return *why
	}
	return ""
}

// Mover moves the messages of one queue during one LeaderTerm. One goroutine at a time calls its methods. It starts no
// goroutine and reads no clock.
type Mover struct {
	q    *Queue
	port MovePort

	stream MoveStream // nil unless it is open
	target MoveTarget // of stream
	// durable is the first sequence of the move under way, once its entry is known to be as durable as the queue.
	durable uint64
	wait    time.Duration // after the last failure; 0 if a message has been moved since
}

// NewMover returns a Mover for the current LeaderTerm. The caller closes it.
func (q *Queue) NewMover(port MovePort) *Mover { return &Mover{q: q, port: port} }

// Close closes the producer on the target. A move under way stays in the log.
func (m *Mover) Close() {
	m.closeStream()
	m.q.moveTrouble.Store(nil)
}

func (m *Mover) closeStream() {
	if m.stream != nil {
		m.stream.Close()
		m.stream = nil
	}
}

// Step begins a move of dead messages or advances the move under way. Unless it is idle, the caller calls it again
// after wait.
func (m *Mover) Step(ctx context.Context) (wait time.Duration, idle bool) {
	var moving, dead bool
	m.q.Read(func(s *queue.State) { moving, dead = s.Moving() != 0, s.CanMove() })
	var failure *moveFailure
	switch {
	case moving:
		failure = m.advance(ctx)
	case dead:
		failure = m.beginDeadLetters(ctx)
	default:
		m.recovered()
		return 0, true
	}
	if failure == nil {
		return 0, false
	}
	m.failed(ctx, failure)
	return m.wait, false
}

// failed records a failure, and logs it if it is new.
func (m *Mover) failed(ctx context.Context, f *moveFailure) {
	m.closeStream()
	m.wait = min(max(2*m.wait, moveWaitFirst), moveWaitMax)
	if ctx.Err() != nil || f.passing() && m.wait < moveWaitMax/4 {
		return
	}
	if old := m.q.moveTrouble.Swap(&f.text); old == nil {
		m.q.o.Log.Warn("messages wait to be moved to another queue", "why", f.text)
	}
}

func (m *Mover) recovered() {
	m.wait = 0
	if m.q.moveTrouble.Swap(nil) != nil {
		m.q.o.Log.Info("messages no longer wait to be moved to another queue")
	}
}

// beginDeadLetters begins a move to the dead-letter queue. It does so only once that queue takes a producer: until then
// the messages can be purged, and the policy can name another queue.
func (m *Mover) beginDeadLetters(ctx context.Context) *moveFailure {
	spec := m.q.spec.Load()
	name := spec.Delivery.DeadLetterQueue
	var target control.Queue
	var found bool
	m.port.Registry(func(s *control.State) { target, found = s.Queue(name) })
	switch {
	case name == "": // the log has another policy than the spec, for a moment
		return failure(wire.NotReady, "this node has not learned the name of the dead-letter queue yet")
	case !found:
		return failure(wire.UnknownQueue, "the dead-letter queue %q does not exist; create it", name)
	}
	if f := m.open(ctx, &target, false); f != nil {
		return f
	}
	_, f := m.begin(ctx, nil)
	return f
}

// open makes stream a producer on the target.
func (m *Mover) open(ctx context.Context, target *control.Queue, redrive bool) *moveFailure {
	t := MoveTarget{
		Name: target.Metadata.Name, UID: target.Metadata.UID, Producer: queue.MoverID(uint64(m.q.o.ID)),
		Want: committedEvidence(&target.Spec),
	}
	if source := m.q.spec.Load(); !redrive {
		if why := target.Spec.WeakerThan(*source); why != "" {
			return failure(wire.NotOffered, "the dead-letter queue %q gives weaker evidence than this queue: its %s",
				t.Name, why)
		}
	}
	if m.stream != nil && m.target == t {
		return nil
	}
	m.closeStream()
	stream, err := m.port.Open(ctx, t)
	if err != nil {
		return targetFailure(t.Name, err)
	}
	m.stream, m.target = stream, t
	return nil
}

// committedEvidence returns the evidence that a queue has for every message that it delivers. A dead-letter queue is
// not weaker than its source, so its own evidence covers the source's.
func committedEvidence(spec *control.QueueSpec) wire.Want {
	switch {
	case spec.Replicas > 1:
		return wire.Replicated(uint32(spec.Replicas/2+1), wire.Flushed)
	case spec.Durability == control.Written:
		return wire.Stored(wire.Written)
	}
	return wire.Stored(wire.Flushed)
}

// begin starts a move to the open target, and returns the number of its messages.
//
// The sequences start above all that the target has seen. The queue's own counter would not ensure that: a recovery,
// or a power cut of a queue that is only written, takes it back.
func (m *Mover) begin(ctx context.Context, offsets []uint64) (uint64, *moveFailure) {
	e, err := m.port.Ask(ctx, queue.Command{
		Kind: queue.BeginMove, Seq: m.stream.Next(), Move: &queue.MoveRequest{Target: m.target.UID, Offsets: offsets},
	})
	if err != nil {
		return 0, sourceFailure(err)
	}
	if e.Count > 0 {
		m.durable = e.Seq
	}
	return e.Count, nil
}

// advance publishes the first messages of the move under way, and removes those that the target confirms.
func (m *Mover) advance(ctx context.Context) *moveFailure {
	var move queue.Move
	var moving bool
	if m.q.Read(func(s *queue.State) { move, moving = s.Move() }); !moving {
		return nil
	}
	if m.durable != move.Seq { // an owner applies an entry before its flush
		if _, err := m.port.Ask(ctx, queue.Continue()); err != nil {
			return sourceFailure(err)
		}
		m.durable = move.Seq
		return nil
	}
	var target control.Queue
	var found, current bool
	m.port.Registry(func(s *control.State) {
		target, found = s.QueueOf(move.Target)
		current = s.Version() >= move.Target // a uid is the index of the entry that created the queue
	})
	switch {
	case !found && current:
		return m.abort(ctx, move.Seq, "the target was deleted")
	case !found:
		return failure(wire.NotReady, "this node has not learned of the target of the move yet, uid %d", move.Target)
	}
	f := m.open(ctx, &target, move.Redrive)
	if f == nil {
		f = m.transfer(ctx, &move)
	}
	if f != nil && !move.Redrive && target.Metadata.Name != m.q.spec.Load().Delivery.DeadLetterQueue {
		f.text += "; it is no longer the dead-letter queue, but a move that has begun ends only there, or with its deletion"
	}
	return f
}

// transfer is the part of advance that uses the open target.
func (m *Mover) transfer(ctx context.Context, move *queue.Move) *moveFailure {
	confirmed, f := m.publish(ctx, move)
	var rest uint64 // the first sequence that stays
	if confirmed < uint64(len(move.Messages)) {
		rest = move.Messages[confirmed].TargetSeq
	}
	if confirmed > 0 {
		end := queue.Command{Kind: queue.EndMove, Seq: move.Seq, Limit: confirmed}
		if _, err := m.port.Ask(ctx, end); err != nil {
			return sourceFailure(err)
		}
		m.durable = rest
		if m.wait = 0; f == nil {
			m.recovered()
		}
	}
	if f != nil && (f.code == wire.SequenceRetired || f.code == wire.SequenceConflict) {
		// Either a later leader has gone on, and the abort cannot commit, or this queue's log was taken back and the
		// sequences may belong to other messages. New sequences can cause a copy, but no loss.
		return m.abort(ctx, rest, "the target knows the sequences from a part of this log that was lost")
	}
	return f
}

// publish sends the first messages of a move. It returns how many of them, from the first on, the target has confirmed,
// and why not the next.
func (m *Mover) publish(ctx context.Context, move *queue.Move) (confirmed uint64, f *moveFailure) {
	list := move.Messages
	if m.wait > 0 {
		list = list[:1] // one message shows whether the trouble has ended
	}
	var bodies []io.Closer
	var size uint64
	for i := range list {
		msg := &list[i]
		if size += msg.Length; size > MoveBytesMax && i > 0 {
			break
		}
		headers, body, err := m.q.openMoved(&msg.Message)
		if err != nil {
			f = failure(wire.BodyDamaged, "the message at offset %d cannot be read: %v", msg.Offset, err)
			break
		}
		bodies = append(bodies, body)
		m.stream.Send(ctx, MoveMessage{
			Seq: msg.TargetSeq, Low: move.Seq, Headers: movedHeaders(m.q.o.Name, &msg.Message, headers, move.Redrive),
			Length: int64(msg.Length) - int64(msg.HeaderBytes), Body: body,
		})
	}
	results := m.stream.Flush(ctx)
	for _, body := range bodies {
		_ = body.Close() // read only
	}
	for _, err := range results {
		if err != nil {
			return confirmed, targetFailure(m.target.Name, err)
		}
		confirmed++
	}
	return confirmed, f
}

// abort takes the messages of a move back. Dead ones then wait for a new move.
func (m *Mover) abort(ctx context.Context, seq uint64, why string) *moveFailure {
	m.closeStream()
	e, err := m.port.Ask(ctx, queue.Command{Kind: queue.AbortMove, Seq: seq})
	if err != nil {
		return sourceFailure(err)
	}
	if e.Count > 0 {
		m.q.o.Log.Warn("a move to another queue was given up; its messages stay here", "messages", e.Count, "why", why)
	}
	return nil
}
