package session

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/access"
	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/quota"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/broker/wire/retry"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// producer is one stream that publishes to one queue.
type producer struct {
	session *session
	queue   *engine.Queue
	term    *engine.LeaderTerm
	engine  *engine.Producer
	stream  channel.Stream
	out     *outbox
	memory  *memory.Holder // counts the batches that the group has not freed

	reading    context.Context    // of large bodies; it ends with the session, the node's work or the queue
	stopBodies context.CancelFunc // ends reading

	restores     bool // it is the producer of `weida restore`
	keepsUserIDs bool
	quota        producerQuota

	mu    sync.Mutex
	count int   // guarded by mu; unanswered messages
	bytes int64 // guarded by mu; their size

	// The batch being gathered. Only read and receiveNow use these fields, and never at the same time.
	*batchBuffer // nil before the batch's first message
	messages     []engine.Message
	size         int64
	codecs       codecs
	lastBatch    int // the length of the previous batch, as a capacity hint
	refusals     int // messages refused on admission that the key has not paid for
}

// batchBuffer is the memory of one proposal. The group frees it after the entry is written and applied.
type batchBuffer struct {
	items  []raftstore.Item
	bodies []byte // the inline bodies, each after its headers

	holder  *memory.Holder // has counted bytes for the buffer
	counted int64
	charges []quota.Charge
}

// itemCost is about what a message takes in memory until it is applied, beyond its body and headers.
const itemCost = 256

var batchBuffers = sync.Pool{New: func() any { return new(batchBuffer) }}

func (p *batchBuffer) free() {
	p.holder.Release(p.counted)
	p.holder, p.counted = nil, 0
	for _, c := range p.charges {
		c.Release()
	}
	clear(p.charges)
	clear(p.items)
	p.items, p.bodies, p.charges = p.items[:0], p.bodies[:0], p.charges[:0]
	batchBuffers.Put(p)
}

// produce serves a producer's stream. This goroutine reads. A second one runs while there are responses to write.
func (s *session) produce(ctx context.Context, stream channel.Stream, r *wire.Reader, open wire.OpenProducer) {
	p := &producer{session: s, stream: stream, out: newOutbox(), memory: s.server.o.Memory.Incoming.NewHolder()}
	p.reading, p.stopBodies = context.WithCancel(ctx)
	defer p.stopBodies()
	opening, cancel := openingContext(ctx, stream, &open)
	opened, refused := p.open(opening, open)
	cancel()
	if refused != nil {
		if stream.Context().Err() == nil {
			s.refuse(stream, refused)
		}
		return
	}
	defer p.leave()
	defer context.AfterFunc(s.work(), p.stopBodies)()
	defer context.AfterFunc(p.queue.Context(), func() { p.stopReading(wire.QueueDeleted) })()
	defer context.AfterFunc(p.term.Context(), p.ProducerMoved)()
	p.out.start(stream, stream)
	if c, ok := stream.(channel.Direct); ok {
		c.SetReceiver(func(data []byte) (int, bool) { return p.receiveNow(ctx, r, data) })
	}
	if p.codecs.listens = open.Compresses; p.announceCodec(p.queue.Codec()) {
		p.codecs.first = p.codecs.told
	}
	p.out.add(opened)
	p.Flush()
	err := p.read(ctx, r)
	answered := p.drain(ctx)
	if err == nil && answered {
		err = p.whyEnded()
	}
	done := open.Producer == "" && leaderMoved(err) && p.awaitAnswers(ctx)
	if err != nil {
		p.out.add(s.lastFrame(err))
	}
	if done { // tells the client that unanswered messages were not read
		p.out.add(&wire.Done{})
	}
	p.out.close()
	if err == nil && !answered { // a forwarding node takes a clean close to mean that everything was answered
		stream.CancelWrite(0)
	}
}

// stopReading ends the stream. Messages that have arrived are still answered.
func (p *producer) stopReading(why wire.Code) {
	p.stopBodies()
	p.stream.CancelRead(quic.StreamErrorCode(why))
	limitWrites(p.stream)
}

// ProducerMoved implements engine.ProducerStream.
func (p *producer) ProducerMoved() { p.stopReading(wire.LeaderChanged) }

// ProducerFenced implements engine.ProducerStream. A client whose writes fail stops waiting for answers
// soon, and reconnects. It has to learn that it is fenced, so the stream stays intact until the last answer.
func (p *producer) ProducerFenced() {
	p.stopBodies()
	if err := p.stream.SetReadDeadline(time.Now()); err != nil {
		p.stream.CancelRead(quic.StreamErrorCode(wire.ProducerFenced))
	}
}

// limitWrites gives the client StopTimeout to read the rest, so that it cannot delay whatever waits for the stream to
// end.
func limitWrites(stream channel.Stream) {
	if err := stream.SetWriteDeadline(time.Now().Add(StopTimeout)); err != nil {
		stream.CancelWrite(0)
	}
}

// whyEnded returns the reason why this node ends the stream, or nil. Every message that was read must have its answer.
func (p *producer) whyEnded() *wire.Error {
	select {
	case <-p.queue.Gone():
		return p.session.server.locator.gone(p.queue)
	case <-p.term.Done():
		return p.session.server.locator.moved(p.queue)
	case <-p.engine.Moved():
		return p.session.server.locator.moved(p.queue)
	default:
	}
	if err := p.engine.FenceErr(); err != nil {
		return err // like Stopping, it tells the client that unanswered messages were not stored
	}
	return p.session.whyNoWork() // tells the client that unanswered messages were not read
}

// open admits the stream. A producer with an id is first registered in the queue's log.
func (p *producer) open(ctx context.Context, open wire.OpenProducer) (*wire.Opened, *wire.Error) {
	s := p.session
	q, term, refused := s.findForProducer(ctx, &open)
	if refused == nil {
		refused = s.checkProducerID(open.Producer)
	}
	if refused == nil && open.Group != 0 {
		refused = checkUID(q, open.Group)
	}
	if refused != nil {
		return nil, refused
	}
	p.queue, p.term = q, term
	if p.engine, refused = q.NewProducer(term, open.Want, p); refused != nil {
		return nil, refused
	}
	p.restores = s.isRestore(&open)
	p.keepsUserIDs = s.keepsUserIDs(&open)
	p.quota.applies, p.quota.want = quotaApplies(open.Producer, p.restores), open.Want
	p.engine.SetIdentity(s.owner)
	if s.key != access.MoverKey { // its producer id says that it wrote an origin
		p.engine.SetClient(s)
	}
	if s.key == access.ExchangeKey {
		p.engine.SetRouter()
	}
	opened := &wire.Opened{
		Offer: q.Offer(), MessageMax: uint64(q.MessageMax(s.server.o.MessageMax)),
		InFlight: InFlightMessagesMax, InFlightSize: InFlightBytesMax,
	}
	if !q.Enter() {
		return nil, s.server.locator.gone(q)
	}
	if open.Producer != "" || open.Instance != 0 {
		if refused := p.register(ctx, open, opened); refused != nil {
			p.leave()
			return nil, refused
		}
	}
	return opened, nil
}

// read reads messages until the stream ends. It returns an error if the client violated the protocol.
func (p *producer) read(ctx context.Context, r *wire.Reader) *wire.Error {
	defer p.propose(ctx)
	for {
		if !r.Buffered() {
			p.propose(ctx)
		}
		if p.refusals >= noopFrames {
			p.refusals = 0
			p.session.throttle.pay(ctx, noopFrames*noopCost)
		}
		if !p.hasRoom() {
			p.propose(ctx)
			_ = p.memory.Take(p.reading, 0, 0) // it fails when the stream is about to end
		}
		p.out.await()
		f, err := r.Next()
		if errors.Is(err, channel.ErrResume) {
			continue
		}
		if err != nil {
			return readError(err)
		}
		m, ok := f.(*wire.Publish)
		if !ok {
			return &wire.Error{Code: wire.Malformed, Detail: "A producer's stream carries only PUBLISH frames"}
		}
		if err := p.engine.CheckOrder(m.Seq); err != nil {
			return err
		}
		if p.engine.AwaitsConsumers(m) {
			p.propose(ctx)
			p.engine.AwaitConsumers(p.reading)
		}
		if p.awaitsRestore() {
			p.propose(ctx)
			restored := p.awaitRestore()
			if !restored {
				return nil // the message counts as not read
			}
		}
		if !p.session.withinRates(m) {
			p.propose(ctx)
			if !p.session.awaitRates(p.reading, m) {
				return nil
			}
		}
		if p.needsSecondLook(m) {
			p.propose(ctx)
			p.quota.secondLook.Take(p.reading, p.session.server.o.Quotas)
		}
		p.publish(ctx, m)
	}
}

// hasRoom reports whether the stream is within its share of the node's memory. Otherwise it is not read until the group
// has freed its batches, so it goes on with one message at a time.
//
// A stream of the node's own front ends always has room. They have waited for its messages, and free them only once
// those are stored.
func (p *producer) hasRoom() bool { return p.size <= p.memory.Room() || inProcess(p.session.conn) }

// publish adds one message to the batch, or refuses it at once. It waits only for a large body, or if the batch
// is full.
func (p *producer) publish(ctx context.Context, m *wire.Publish) {
	msg, err := p.engine.Admit(m, p.session.server.o.MessageMax)
	if err == nil && len(m.Headers) > 0 && !p.keepsUserIDs {
		err = p.session.checkUserID(m)
	}
	var original compression.Digests
	if err == nil && m.Codec != wire.NoCodec && !m.Large {
		if original, err = p.session.verifyBytes(m, m.Body); err != nil {
			p.refusals = noopFrames // pay for it before the next message
		}
	}
	var charge quota.Charge
	if err == nil {
		charge, err = p.charge(m)
	}
	if err == nil {
		err = p.reserve(msg.Size)
	}
	if err != nil {
		charge.Release()
		p.engine.NoteRefusal(msg, err)
		p.out.add(p.session.refusal(msg.Seq, err))
		p.Flush()
		p.refusals++
		if m.Large {
			p.session.refuseBody(p.reading, m.Stream, err.Code)
		}
		return
	}
	charge = p.keepUntilAnswer(m, charge)
	if m.Large {
		p.propose(ctx) // earlier messages must not wait for this body
		p.publishStreamed(ctx, m, msg, charge)
		return
	}
	if p.batchFull(m) {
		p.propose(ctx)
	}
	if p.messages == nil {
		p.batchBuffer, p.messages = batchBuffers.Get().(*batchBuffer), make([]engine.Message, 0, p.lastBatch)
	}
	item := p.inlineItem(m, original)
	p.items = append(p.items, item)
	p.messages = append(p.messages, msg)
	if !charge.IsZero() {
		p.charges = append(p.charges, charge)
	}
	p.size += int64(item.Size())
}

// inlineItem copies an inline message to the batch's memory, and compresses it on the way if that is left to this node.
// original describes a body that the client has compressed.
func (p *producer) inlineItem(m *wire.Publish, original compression.Digests) raftstore.Item {
	start := len(p.bodies)
	stored := func() []byte { return p.bodies[start:len(p.bodies):len(p.bodies)] }
	p.bodies = append(p.bodies, m.Headers...) // if an append reallocates, earlier items keep the old array
	if codec := p.codecFor(m); codec != wire.NoCodec {
		var shorter bool
		if p.bodies, original, shorter = compression.Append(p.bodies, codec, m.Headers, m.Body); shorter {
			c := asCompressed(m, codec)
			return p.engine.CompressedItem(&c, stored(), original)
		}
	}
	if p.bodies = append(p.bodies, m.Body...); m.Codec != wire.NoCodec {
		return p.engine.CompressedItem(m, stored(), original)
	}
	return p.engine.Item(m, stored())
}

// itemOverheadMax is more than the bytes that a message adds to a batch beside its inline body.
const itemOverheadMax = 256

// batchFull reports whether the batch may have no space for one more message with an inline body.
func (p *producer) batchFull(m *wire.Publish) bool {
	n := len(m.Headers) + len(m.Body) + binary.MaxVarintLen64*len(m.CopiedTo)
	return len(p.messages) == engine.BatchMax || p.size+int64(n)+itemOverheadMax > engine.BatchBytesMax
}

// reserve counts a message against the stream's in-flight limit.
func (p *producer) reserve(size int64) *wire.Error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count >= InFlightMessagesMax || p.bytes+size > InFlightBytesMax {
		return &wire.Error{Code: wire.InFlightExceeded}
	}
	p.count++
	p.bytes += size
	return nil
}

// propose hands the gathered batch to the engine. While the group's inbox is full it blocks, so the stream is not read.
func (p *producer) propose(ctx context.Context) {
	if !p.tryPropose() {
		p.engine.Publish(ctx, p.batch())
		p.nextBatch()
	}
}

// tryPropose is propose without waiting. It keeps the batch and returns false if the group's inbox is full.
func (p *producer) tryPropose() bool {
	if len(p.messages) == 0 {
		return true
	}
	if !p.engine.TryPublish(p.batch()) {
		return false
	}
	p.nextBatch()
	return true
}

// batch returns the gathered batch, and counts its memory. It may be called again after more messages were added.
func (p *producer) batch() engine.Batch {
	cost := int64(cap(p.bodies) + itemCost*len(p.items))
	p.memory.Add(cost - p.counted)
	p.holder, p.counted = p.memory, cost
	return engine.Batch{Messages: p.messages, Items: p.items, Free: p.batchBuffer.free}
}

// nextBatch starts an empty batch. The engine owns the previous one, and may have freed it.
func (p *producer) nextBatch() {
	p.session.server.coldReads.notePublish()
	p.batchBuffer, p.messages, p.size, p.lastBatch = nil, nil, 0, len(p.messages)
}

// openingContext bounds the opening of a stream. For a producer with an id or a consumer with a token, it ends when
// the client abandons the stream. A late registration or attach would end the client's next stream.
func openingContext(ctx context.Context, s channel.Stream, first wire.Frame) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if open, ok := first.(*wire.OpenProducer); (!ok || open.Producer == "") && !isResumable(first) {
		return ctx, cancel
	}
	if s.Context().Err() != nil {
		cancel()
	}
	stop := context.AfterFunc(s.Context(), cancel)
	return ctx, func() { stop(); cancel() }
}

// register makes the stream the holder of its producer id. Without an id, it replaces the earlier streams.
func (p *producer) register(ctx context.Context, open wire.OpenProducer, opened *wire.Opened) (err *wire.Error) {
	s := p.session
	claim := engine.Claim{
		ID: open.Producer, Client: s.owner, Instance: open.Instance, Resume: open.Resume,
	}
	opened.Low, opened.Next, err = p.engine.Register(ctx, claim,
		func(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error) {
			return s.server.locator.ask(ctx, p.queue, c)
		})
	return err
}

// leave releases what open took.
func (p *producer) leave() {
	p.releaseCharges()
	p.engine.Close()
	p.queue.Leave()
}

// drain waits until every message is answered, or can no longer be answered here. It returns false if ctx ends first.
func (p *producer) drain(ctx context.Context) bool {
	for progress := p.queue.Progress(); !p.answeredAll(); progress = p.queue.Progress() {
		select {
		case <-progress:
		case <-p.term.Done(): // the remaining messages get no answer from this node
			return true
		case <-p.engine.Moved():
			return true
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// leaderMoved reports whether a stream ends with err because another replica serves its queue, or soon will.
func leaderMoved(err *wire.Error) bool { return retry.Is(err, retry.LeaderMoved) }

// awaitAnswers waits for the last answers to a producer without an id, whose leader term has ended. It returns false if
// some are missing after lastAnswersWait.
func (p *producer) awaitAnswers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, lastAnswersWait)
	defer cancel()
	for progress := p.queue.Progress(); !p.answeredAll(); progress = p.queue.Progress() {
		if !wait.For(ctx, progress) {
			return p.answeredAll()
		}
	}
	return true
}

// answeredAll reports whether the outbox has an answer for every message that was read.
func (p *producer) answeredAll() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count == 0
}

// answer queues the answer to a message and releases the message from the in-flight limit, in one step. The stream's
// last frame therefore cannot overtake the answer, and neither can the client's next message.
func (p *producer) answer(m engine.Message, f wire.Frame) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count--
	p.bytes -= m.Size
	p.quota.release(m.Seq, 1)
	p.out.add(f)
}

// Flush implements engine.ProducerStream.
func (p *producer) Flush() { p.out.flush() }

// Evidence implements engine.ProducerStream.
func (p *producer) Evidence(f wire.EvidenceFrame, bytes int64) {
	p.session.server.counters.confirmed(f.Evidence, f.Count)
	p.mu.Lock() // as in answer
	defer p.mu.Unlock()
	p.count -= int(f.Count)
	p.bytes -= bytes
	p.quota.release(f.First, f.Count)
	p.out.evidence(f)
}

var _ engine.ProducerStream = (*producer)(nil)

// Repeat implements engine.ProducerStream.
func (p *producer) Repeat(m engine.Message) { p.out.add(&wire.Repeat{Seq: m.Seq}) }

// Refused implements engine.ProducerStream.
func (p *producer) Refused(m engine.Message, why *wire.Error) {
	p.answer(m, p.session.refusal(m.Seq, why))
}

// refusal counts a refusal and returns its frame.
func (s *session) refusal(seq uint64, err *wire.Error) wire.Frame {
	s.server.counters.refused(err.Code)
	return &wire.Refused{Seq: seq, Code: err.Code, Detail: clip(err.Detail)}
}

// Indeterminate implements engine.ProducerStream.
func (p *producer) Indeterminate(m engine.Message, why *wire.Error) {
	p.session.server.counters.indeterminate.Add(1)
	p.answer(m, &wire.Indeterminate{Seq: m.Seq, Code: why.Code, Detail: why.Detail})
}

// Below implements engine.ProducerStream.
func (p *producer) Below(m engine.Message, f *wire.Below) {
	p.session.server.counters.below.Add(1)
	p.answer(m, f)
}

// Explain implements engine.ProducerStream.
func (p *producer) Explain(err error) (why *wire.Error, moved bool) {
	l := &p.session.server.locator
	return l.refusal(p.queue, err), p.queue.LedElsewhere(err) || l.closedHere(err)
}

func clip(s string) string { return s[:min(len(s), wire.DetailMax)] }
