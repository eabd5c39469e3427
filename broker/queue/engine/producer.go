package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// WantTimeout is how long a committed message waits for the replicas that it wants, unless it names its own timeout.
const WantTimeout = 5 * time.Second

// ProducerStream receives the answers to a producer's messages: at most one for each message. Its methods are called
// from any goroutine, including the shard, and must not block.
type ProducerStream interface {
	// Evidence answers consecutive messages that reached their want. bytes is the sum of their sizes.
	Evidence(f wire.EvidenceFrame, bytes int64)
	// Below answers a message that is stored with less evidence than it wanted.
	Below(m Message, f *wire.Below)
	// Refused answers a message that is not stored.
	Refused(m Message, why *wire.Error)
	// Indeterminate answers a message that may or may not be stored.
	Indeterminate(m Message, why *wire.Error)
	// Repeat precedes the answer to a message with a key that was stored before.
	Repeat(m Message)
	// Flush follows a series of answers.
	Flush()
	// Explain converts an error of the group into a refusal. moved reports that the client should open a new stream,
	// because another replica serves the queue or soon will.
	Explain(err error) (why *wire.Error, moved bool)
	// ProducerMoved is called when Producer.Moved is closed. The stream stops reading.
	ProducerMoved()
	// ProducerFenced is called when Producer.Fenced is closed. The stream stops reading.
	ProducerFenced()
}

// Message is an admitted message that waits for its answer.
type Message struct {
	Seq  uint64
	Size int64 // of an inline payload, in bytes

	stored       int64 // the bytes of its headers and its original payload
	payload      int64 // the bytes of its original payload
	want         wire.Want
	timeout      time.Duration // for want, from the commit on
	offset, term uint64        // set when it is applied
	refusal      queue.Reason  // set when the state machine refuses it, or when Admit finds no room
	next         uint64        // with refusal: the id's next sequence, if Seq is from before it was deleted or retired
	answered     bool
	timed        bool // it needs a Tick
	keyed        bool // it has an idempotency key
	inOrder      bool // see wire.Publish.InOrder
	repeat       bool // set when it is applied, if it has a key and was stored before
}

// unanswered reports whether the message still needs an answer after it was proposed. One that wants only Accepted got
// its answer then.
func (m *Message) unanswered() bool { return m.want.Replicas > 0 && !m.answered }

// Batch is the messages of one proposal.
type Batch struct {
	Messages []Message
	Items    []raftstore.Item // one per message
	Free     func()           // called once, when Items are no longer read
}

// Producer publishes the messages of one stream during one LeaderTerm. One goroutine at a time calls its methods.
type Producer struct {
	q      *Queue
	term   *LeaderTerm
	stream ProducerStream
	want   wire.Want                   // of messages that name none
	client interface{ IsAdmin() bool } // may be nil; see SetClient
	// ofRouter says that a node writes the exchange in the messages' headers.
	ofRouter bool
	// identity is the scope of idempotency keys.
	identity [32]byte

	moved     chan struct{}
	closeOnce sync.Once     // closes moved
	fenceMu   sync.Mutex    // held while the producer proposes
	fenced    chan struct{} // closed under fenceMu
	retired   atomic.Bool   // a client has asked to retire the id
	unused    atomic.Bool   // the id has never stored a message
	ended     atomic.Bool   // an admin ends the id; set before fenced is closed

	returning returningConsumers // of the term; zero once no message needs to wait for them

	stop    refusalStop
	highest uint64 // the highest sequence that Admit has seen

	// Set by Register.
	id       string
	holder   *holder
	instance uint64 // 0 if the client names none
	number   uint64 // without an id, how many streams the instance had before
	slot     uint64 // 0 without an id
	epoch    uint64 // of the claim
	firstNew uint64 // above every sequence that the queue had seen at the registration
}

// NewProducer returns a producer without an id, or refuses the want. The caller closes the producer.
func (q *Queue) NewProducer(t *LeaderTerm, want wire.Want, stream ProducerStream) (*Producer, *wire.Error) {
	if err := q.checkWant(want); err != nil {
		return nil, err
	}
	if q.closing.Load() {
		return nil, &wire.Error{Code: wire.QueueClosing}
	}
	return &Producer{
		q: q, term: t, stream: stream, want: want, moved: make(chan struct{}), fenced: make(chan struct{}),
		returning: t.returning,
	}, nil
}

// Close releases the producer's id.
func (p *Producer) Close() {
	if p.holder != nil {
		p.term.holders.release(p.holder, p)
	} else if p.instance != 0 {
		p.term.anonymous.remove(p)
	}
}

func (p *Producer) hasID() bool { return p.slot != 0 }

// Moved is closed when the stream must end although its LeaderTerm has not. The client then opens a new stream and
// sends its unanswered messages again.
func (p *Producer) Moved() <-chan struct{} { return p.moved }

func (p *Producer) markMoved() {
	p.closeOnce.Do(func() {
		close(p.moved)
		p.stream.ProducerMoved()
	})
}

func (p *Producer) over() bool { return wait.Closed(p.term.done) || wait.Closed(p.moved) }

// CheckOrder returns the error that ends the stream if the sequences of a producer without an id do not rise.
func (p *Producer) CheckOrder(seq uint64) *wire.Error {
	if !p.hasID() && seq <= p.highest {
		return &wire.Error{Code: wire.BadSequence, Detail: fmt.Sprintf("Sequence %d came after %d", seq, p.highest)}
	}
	return nil
}

// Admit checks a message before its large body is read. nodeMax is the node's limit for a payload, in bytes. The
// caller sends a refusal itself.
func (p *Producer) Admit(f *wire.Publish, nodeMax int64) (Message, *wire.Error) {
	m := Message{
		Seq: f.Seq, Size: int64(len(f.Body)), stored: int64(len(f.Headers)) + int64(originalLength(f)), want: f.Want,
		timed: f.Delay|f.TTL != 0 || f.Restored != nil || f.Key != "" || f.InOrder, keyed: f.Key != "",
		inOrder: f.InOrder, payload: int64(originalLength(f)),
		timeout: cmp.Or(time.Duration(f.Within)*time.Millisecond, WantTimeout),
	}
	due := p.schedulingOf(f)
	m.timed = m.timed || due.scheduled || due.sourceDue != 0
	if m.want.IsZero() {
		m.want = p.want
	}
	// Only the state machine can answer a message whose sequence may be stored already or whose producer is retired.
	// Such a message is answered after it is applied, even if it wants only Accepted. So is one with a key or in order,
	// and one that a maximum length may refuse.
	lookup := p.hasID() && (f.Seq < p.firstNew || f.Seq <= p.highest || p.retired.Load())
	if m.want.Replicas == 0 && (lookup || m.keyed || m.inOrder || rejects(&p.q.spec.Load().Delivery)) {
		m.want = wire.Stored(wire.Written)
	}
	p.highest = max(p.highest, f.Seq)
	if err := p.checkWant(m.want); err != nil {
		return m, err
	}
	if m.inOrder {
		if err := p.stop.refusal(); err != nil {
			return m, err
		}
	}
	if err := cmp.Or(p.q.checkOptions(f, due.scheduled), p.checkSchedule(due, f)); err != nil {
		return m, err
	}
	if err := p.checkGroup(f); err != nil {
		return m, err
	}
	if m.keyed {
		if err := wire.CheckIdempotencyKey(f.Key); err != nil {
			return m, err
		}
	}
	if len(f.CopiedTo) > 0 {
		if err := checkCopiedTo(f); err != nil {
			return m, err
		}
	}
	if f.Restored != nil {
		if err := p.checkRestored(f); err != nil {
			return m, err
		}
	}
	if f.Codec != wire.NoCodec {
		if err := checkCompressed(f); err != nil {
			return m, err
		}
	}
	if err := p.CheckSize(f, nodeMax); err != nil {
		return m, err
	}
	switch {
	case p.hasID() && (f.Seq == 0 || f.Low > f.Seq):
		return m, &wire.Error{
			Code:   wire.BadSequence,
			Detail: fmt.Sprintf("Sequence %d is 0 or below the lowest unresolved sequence, %d", f.Seq, f.Low),
		}
	case lookup, f.Restored != nil && f.Place != nil && f.Place.Settled: // neither a duplicate nor history needs capacity
		return m, nil
	}
	reason, err := p.checkRoom(f, m.stored, due.scheduled)
	mayExceed := queue.IsOverflowMover(p.id) || (f.Restored != nil && f.InOrder && reason == queue.Full)
	if err != nil && err.Code == wire.QueueFull && mayExceed { // the state machine decides
		return m, nil
	}
	if err != nil && m.keyed && p.remembers(f.Key) { // nor does a repeat
		return m, nil
	}
	m.refusal = reason
	return m, err
}

// CheckSize refuses a message that exceeds the present limit of the queue, or that of the node.
func (p *Producer) CheckSize(f *wire.Publish, nodeMax int64) *wire.Error {
	limit := p.q.MessageMax(nodeMax)
	if originalLength(f) <= uint64(limit) {
		return nil
	}
	setting := "the queue's limits.messageBytes"
	if limit == nodeMax {
		setting = "messageMax in the node file"
	}
	return &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf("It has %d bytes; the limit is %d (%s)",
		originalLength(f), limit, setting)}
}

// checkRoom refuses a message of length bytes that does not fit now, with the reason that the state machine would give.
func (p *Producer) checkRoom(f *wire.Publish, length int64, scheduled bool) (queue.Reason, *wire.Error) {
	if err := p.q.checkCapacity(length); err != nil {
		return queue.Full, err
	}
	if reason := p.checkGroupCapacity(f); reason != 0 {
		return reason, p.q.groupRefusal(reason)
	}
	if err := p.q.checkLength(f); err != nil && !scheduled {
		return queue.TooLong, err
	}
	return 0, nil
}

// checkWant lets a mover ask a written queue for a flush, because its source gives up a flushed message.
func (p *Producer) checkWant(want wire.Want) *wire.Error {
	if want.Persistence == wire.Flushed && queue.IsMover(p.id) {
		want.Persistence = wire.Written
	}
	return p.q.checkWant(want)
}

// anonymousPublish is the log command of every plain message of a producer without an id.
var anonymousPublish = (&queue.Command{Kind: queue.Publish}).Append(nil)

// publishCommandBytes is enough for the usual command of a producer with an id.
const publishCommandBytes = 16

// Command returns the log command that publishes f. The caller must not change it. The item's body must start with
// f.Headers; see Item and NewFile.
func (p *Producer) Command(f *wire.Publish) []byte {
	if !p.hasID() && len(f.Headers) == 0 && f.Delay|f.TTL == 0 && f.Restored == nil && f.Codec == wire.NoCodec &&
		f.Key == "" && !f.InOrder {
		return anonymousPublish
	}
	var c queue.Command
	p.describe(&c, f)
	return c.Append(make([]byte, 0, publishCommandBytes))
}

// describe makes c, which has at most a digest, the command that publishes f.
func (p *Producer) describe(c *queue.Command, f *wire.Publish) {
	c.Kind, c.HeaderBytes, c.Delay, c.TTL = queue.Publish, uint32(len(f.Headers)), notEarly(f.Delay), notEarly(f.TTL)
	if p.hasID() {
		c.Kind = queue.PublishClaimed
		c.Slot = p.slot
		c.Epoch = p.epoch
		c.Seq, c.Low = f.Seq, f.Low
	}
	if f.Codec != wire.NoCodec {
		c.Codec, c.Length = queue.Codec(f.Codec), int64(len(f.Headers))+int64(f.OriginalLength)
	}
	if f.Key != "" {
		c.Key = hashKey(p.identity, f.Key)
	}
	// A header that is no valid priority is an ordinary one.
	if priority, ok := wire.PriorityOf(f.Headers); ok {
		c.Priority = priority
		if levels := p.q.spec.Load().PriorityLevels; levels != 0 {
			c.Priority = uint8(min(uint64(c.Priority), levels-1))
		}
	}
	p.describeSchedule(c, f)
	c.Immediate = f.TTL == 1 && !c.Scheduled && p.q.o.ExpiresAtOnce != nil && p.q.o.ExpiresAtOnce(f.Headers)
	if name := wire.GroupOf(f.Headers); len(name) > 0 {
		c.Group = GroupHash(name)
	}
	c.InOrder = f.InOrder
	c.Routed = p.marksRouted()
	p.describeRestored(c, f)
}

// explain converts an error of the group into a refusal, and ends the stream if the queue has moved.
func (p *Producer) explain(err error) *wire.Error {
	why, moved := p.stream.Explain(err)
	if moved {
		p.markMoved()
	}
	return why
}

// RefuseBody answers an admitted message whose large body did not arrive or was not stored.
func (p *Producer) RefuseBody(m Message, why *wire.Error) {
	if p.over() {
		why = p.explain(new(raftstore.NotLeaderError))
	} else if retry.Is(why, retry.LeaderMoved) { // a replica that stops ends its streams before its leader term
		p.markMoved()
	} else if retry.Is(why, retry.NodeStops) && p.hasID() { // the client sends it again when the node is back
		p.markMoved()
	}
	p.NoteRefusal(m, why)
	p.refuse(m, why)
}

// refuse answers a message that has no entry. If the queue has moved, a producer with an id gets no answer: its stream
// ends, and the client sends the message to the new leader.
func (p *Producer) refuse(m Message, why *wire.Error) {
	if !p.over() || !p.hasID() {
		p.stream.Refused(m, why)
	}
}

// Publish proposes a batch, and waits while the group's inbox is full. The answers go to the stream.
func (p *Producer) Publish(ctx context.Context, b Batch) {
	p.proposed(b, p.q.RetryWhileFull(ctx, func() error { return p.propose(b) }))
}

// TryPublish is Publish without waiting. If the inbox is full it does nothing and returns false.
func (p *Producer) TryPublish(b Batch) bool {
	err := p.propose(b)
	if errors.Is(err, raftstore.ErrFull) {
		return false
	}
	p.proposed(b, err)
	return true
}

var (
	errFenced  = errors.New("the producer is fenced")
	errStopped = errors.New("an earlier message in order was refused")
)

// propose makes one attempt to put the batch into the group's inbox. It fails if the producer is fenced.
func (p *Producer) propose(b Batch) error {
	p.fenceMu.Lock()
	defer p.fenceMu.Unlock()
	if wait.Closed(p.fenced) {
		return errFenced
	}
	// The node may lead again. Registrations of that term do not fence p, and its messages would overtake refused ones.
	if p.over() {
		return p.term.ended(p.q)
	}
	next := &proposal{flush: p.unused.Load(), producer: p, messages: b.Messages, free: b.Free}
	for i := range b.Messages {
		if m := &b.Messages[i]; m.timed {
			next.need, next.inOrder = tickAlways, next.inOrder || m.inOrder
		}
	}
	if !next.inOrder {
		return p.q.proposer.propose(next, b.Items)
	}
	if !p.stop.inFlight.CompareAndSwap(false, true) {
		return raftstore.ErrFull
	}
	err := errStopped
	if p.stop.proposed.Load() == nil {
		err = p.q.proposer.propose(next, b.Items)
	}
	if err != nil {
		p.stop.inFlight.Store(false)
	}
	return err
}

// proposed refuses the batch if err is set. Otherwise it answers the messages that want only Accepted, which means a
// place in the group's inbox. The shard may be using the messages by then, so only their constant fields are read.
func (p *Producer) proposed(b Batch, err error) {
	if err != nil {
		why := p.FenceErr()
		if errors.Is(err, errStopped) {
			why = p.stop.proposed.Load()
		} else if !errors.Is(err, errFenced) {
			why = p.explain(err)
		}
		for i, m := range b.Messages {
			if large := b.Items[i].Large; large != nil {
				large.Abort()
			}
			p.countRefusal(&m, why, false)
			p.stop.noteProposed(&m, why)
			p.refuse(m, why)
		}
		b.Free()
		p.stream.Flush()
		return
	}
	run := evidenceRun{to: p.stream, frame: wire.EvidenceFrame{Evidence: wire.Accepted()}}
	for i := range b.Messages {
		if m := &b.Messages[i]; m.want.Replicas == 0 {
			run.add(m.Seq, m.Size, 0, 0)
		}
	}
	if run.send(); run.frame.Count > 0 {
		p.stream.Flush()
	}
}

// dropped answers messages that the group took and then dropped.
func (p *Producer) dropped(messages []Message, o raftstore.Outcome) {
	var why *wire.Error
	for _, m := range messages {
		if o.Kind == raftstore.Refused && errors.Is(o.Err, raftstore.ErrDiskFull) {
			p.countRefusal(&m, Refusal(o.Err), false)
		}
		if !m.unanswered() {
			continue
		}
		if why == nil {
			why = p.explain(o.Err)
		}
		p.stop.noteProposed(&m, why)
		switch {
		case o.Kind == raftstore.Refused:
			p.refuse(m, why)
		case !p.over() || !p.hasID():
			p.stream.Indeterminate(m, storeFailed(o.Err))
		}
	}
	p.stream.Flush()
}
