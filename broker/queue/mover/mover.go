package mover

import (
	"context"
	"io"
	"time"

	"weida/broker/api/capacity"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

const (
	// BytesMax bounds the bodies that a mover has open, unless one alone is larger.
	BytesMax = 8 << 20
	// The wait after a failure doubles from moveWaitFirst to moveWaitMax.
	moveWaitFirst = 50 * time.Millisecond
	moveWaitMax   = 3 * time.Second
	// waitPerPassed lengthens the wait between two plans, so that a large backlog of dead messages uses little CPU.
	waitPerPassed = 2 * time.Microsecond
)

// Port connects a Mover to the cluster. The Mover blocks only in its methods and in those of a Stream.
type Port interface {
	// Ask is engine.Queue.Ask of the source.
	Ask(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error)
	// Registry calls f with this node's copy of the registry, which may be out of date.
	Registry(f func(*control.State))
	// AwaitRoutes waits briefly until the registry has the latest bindings of an exchange.
	AwaitRoutes(exchange string)
	// CatchUp waits until the registry has all that the control leader has, and reports whether it does.
	CatchUp(ctx context.Context) bool
	// RequesterIsFull reports whether too many replies are known to wait for a consumer of direct reply-to.
	RequesterIsFull(ctx context.Context, requester control.Exclusive) bool
	// Skip says that the exclusive queue with a uid misses a copy. It does not block. It reports whether the queue's
	// connection is now certain to be closed.
	Skip(uid uint64) (noted bool)
	// Open opens a producer on the target, which fences any earlier one with its id.
	Open(ctx context.Context, t Target) (Stream, *wire.Error)
}

// Target describes the producer of a move.
type Target struct {
	Name     string
	UID      uint64 // another queue of that name must refuse the producer
	Producer string
	// Want may ask a written queue for a flush. That queue takes such a want for each message, and not for the stream.
	Want wire.Want
	// Impatient says that other targets may be waiting. The port should then fail soon if this one does not answer.
	Impatient bool
}

// Stream is a producer on a target. After any failure the Mover only closes it.
type Stream interface {
	// Next returns a sequence above all that the target has seen of the producer id.
	Next() uint64
	// Low returns the lowest sequence that the target remembered when the stream was opened.
	Low() uint64
	// Send publishes a message, whose sequence must be above all earlier ones of the stream. Its body stays open until
	// Flush returns.
	Send(ctx context.Context, m Message)
	// Flush returns one result for each Send since the last Flush. nil means that the target has confirmed the message
	// with the evidence of Target.Want.
	Flush(ctx context.Context) []*wire.Error
	// Room returns the number of the target's messages, and the bytes of their bodies.
	Room(ctx context.Context) (messages, bytes uint64, _ *wire.Error)
	// BodyBytes returns engine.Queue.BodyBytes of the target, if that answers.
	BodyBytes(ctx context.Context) (n uint64, known bool)
	// ReadHistory sets into.History.
	ReadHistory(ctx context.Context, into *capacity.Contents) *wire.Error
	Close()
}

// Message is a message for the target.
type Message struct {
	Seq, Low uint64 // the target must remember every sequence from Low on
	Headers  wire.Headers
	TTL      time.Duration // what is left of the message's own time to live; 0 if it has none
	Delay    time.Duration // what is left of the delay of a selected message
	Length   int64         // of Body, the payload
	Body     io.Reader
}

// Mover moves the messages of one queue during one leader term. One goroutine at a time calls its methods. It starts no
// goroutine and no timer.
type Mover struct {
	q      *engine.Queue
	source moveSource
	port   Port

	stream Stream // nil unless it is open
	target Target // of stream
	// committed is set when a command commits while stream is open. The move under way is then as durable as the queue,
	// and this node has led since it opened stream.
	committed bool
	wait      time.Duration // after the last failure; 0 if a message has been moved since
	unfit     *unfitSet
	blocked   *blockedTargets
	pasts     *messagePasts
	full      *fullRequesters
	dropsFrom time.Time // until then, unroutable messages wait because the registry could not catch up
	redriving bool      // Redrive is running
	passed    int       // how many dead messages the last plan has examined and left waiting
	ordered   *orderedRedrives
	waits     blockedPrefix
	due       dueRouting
	late      lateExchange
	wide      wideRoutes
}

// New returns a Mover for the current leader term of a queue. The caller closes it.
func New(q *engine.Queue, port Port) *Mover {
	return &Mover{
		q: q, source: moveSource{q}, port: port, unfit: new(unfitSet), pasts: &messagePasts{make(map[uint64]messagePast)},
		blocked: &blockedTargets{q.Clock(), port, make(map[uint64]*blockedTarget)},
		full:    &fullRequesters{make(map[uint64]time.Time)},
		ordered: &orderedRedrives{make(map[string]*orderedRedrive)},
	}
}

// Close closes the producer on the target. A move under way stays in the log.
func (m *Mover) Close() {
	m.closeStream()
	m.q.SetMoveTrouble("")
}

func (m *Mover) closeStream() {
	if m.stream != nil {
		m.stream.Close()
		m.stream, m.committed = nil, false
	}
}

// commit puts a command into this queue's log and waits for its result.
func (m *Mover) commit(ctx context.Context, c queue.Command) (queue.Effect, *moveFailure) {
	e, err := m.port.Ask(ctx, c)
	if err != nil {
		return e, sourceFailure(err)
	}
	m.committed = m.stream != nil
	return e, nil
}

// Step begins a move of dead messages or advances the move under way. Unless it is idle, the caller calls it again
// after wait.
//
// No failure loses a message:
//
//   - The target is missing, unreachable or being deleted before BeginMove. No move begins. The dead messages can be
//     purged, or follow a new policy.
//   - The target is full. The move is taken back, so that other targets go on. One dead letter is tried again at least
//     every 3 s.
//   - One of several targets fails or does not answer. The move is parked; see mayPark.
//   - A message is too large for the target, or cannot be read. The others pass it; see unfit.go.
//   - The policy names another dead-letter queue or none, or the client that named it loses its permission. A move
//     under way ends as leave describes. Its messages wait while the old target cannot be opened.
//   - The target is deleted. AbortMove takes the unconfirmed messages back. A new queue of that name has another uid,
//     and gets them by a new move.
//   - The source is deleted. Its drain includes its dead messages. The target's leader then ends the producer id.
//   - A recovery or a power cut takes the source's log back. A move whose sequences the target refuses is aborted and
//     begun again. A message may then arrive twice.
//
// The reason for a wait stays in the leader's memory, so it adds nothing to the control log. A mover's goroutine and
// the node's connection for movers end one second after the last move.
func (m *Mover) Step(ctx context.Context) (wait time.Duration, idle bool) {
	due := m.q.MoveDue()
	moving := due && read(m.q, (*queue.State).Moving) != 0
	m.endRest()
	var failure *moveFailure
	switch {
	case moving:
		failure = m.advance(ctx)
	case due:
		var busy bool
		if busy, failure = m.stepDeadLetters(ctx); !busy {
			m.recovered()
			return m.rest(), false
		}
	default:
		*m.unfit = unfitSet{}
		clear(m.pasts.byOffset)
		m.waits = blockedPrefix{}
		m.wide = wideRoutes{}
		m.recovered()
		return 0, true
	}
	if failure == nil || failure.takenBack {
		return 0, false
	}
	m.failed(ctx, failure)
	return m.wait, false
}

// rest returns how long a Mover waits whose dead messages can all not be moved now.
func (m *Mover) rest() time.Duration {
	untilRetry := m.blocked.untilRetry(unfitCheckEvery)
	wait := untilRetry + time.Duration(m.passed)*waitPerPassed
	if m.routesDue() {
		m.due.restingSince = m.q.Clock().Now()
	} else {
		m.blocked.countIdle(untilRetry)
		m.retryUnfit(wait)
	}
	return wait
}

func nextMoveWait(last time.Duration) time.Duration {
	return min(max(2*last, moveWaitFirst), moveWaitMax)
}

// failed records a failure, and logs it if it is new.
func (m *Mover) failed(ctx context.Context, f *moveFailure) {
	m.closeStream()
	m.wait = nextMoveWait(m.wait)
	if ctx.Err() != nil || f.isTransient() && m.wait < moveWaitMax/4 {
		return
	}
	m.report(f.text)
}

func (m *Mover) report(trouble string) {
	if !m.q.SetMoveTrouble(trouble) {
		m.q.Log().Warn("messages wait to be moved to another queue", "why", trouble)
	}
}

// recovered records that only the messages of the last plan's summary wait, if any.
func (m *Mover) recovered() {
	m.wait = 0
	if m.unfit.summary != "" {
		m.report(m.unfit.summary)
	} else if m.q.SetMoveTrouble("") {
		m.q.Log().Info("messages no longer wait to be moved to another queue")
	}
}

// producerOn describes the producer of a move with a stamp.
func (m *Mover) producerOn(target *control.Queue, stamp *queue.MoveStamp) Target {
	id := stamp.Producer(uint64(m.q.ID()))
	impatient := (m.redriving && m.q.Delivery().KeepsDeadLetters()) || m.mayPark()
	return Target{
		Name: target.Metadata.Name, UID: target.Metadata.UID, Producer: id, Want: m.want(target),
		Impatient: impatient,
	}
}

// open makes stream a producer on the target.
func (m *Mover) open(ctx context.Context, t Target) *moveFailure {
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

// begin starts a move to the open target, and returns the number of its messages. x may be nil.
//
// The sequences start above all that the target has seen. The queue's own counter would not ensure that: a recovery,
// or a power cut of a queue that is only written, takes it back.
func (m *Mover) begin(ctx context.Context, req *queue.MoveRequest, x *queue.Selection) (uint64, *moveFailure) {
	e, f := m.commit(ctx, queue.Command{Kind: queue.BeginMove, Seq: m.stream.Next(), Move: req, Selection: x})
	if e.Kind == queue.Refused {
		err := m.q.SelectionError(e)
		f = &moveFailure{code: err.Code, text: err.Detail}
	}
	return e.Count, f
}
