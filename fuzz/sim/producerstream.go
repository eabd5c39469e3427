package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/internal/host/wait"
	"weida/raftstore"
	"weida/segment"
)

const (
	nodeMessageMax = 1 << 20
	uploadPiece    = 40_000
	// uploadTimeout is how long a node waits for the rest of a large body.
	uploadTimeout = 2 * second
)

// defaultWant is the want of every stream. Every queue offers it.
var defaultWant = wire.Stored(wire.Written)

// attempt is one PUBLISH frame.
type attempt struct {
	m     *message
	frame *wire.Publish

	// Set when the node reads the frame.
	payload  []byte
	original compression.Digests // of a compressed payload
	repeat   bool                // the engine has announced that
}

// publisher is the client of a producerStream.
type publisher interface {
	opened(offer wire.Evidence, next uint64)
	confirmed(seq uint64, e wire.Evidence, offset uint64)
	refused(seq uint64, why *wire.Error)
	indeterminate(seq uint64)
	ended(why *wire.Error, target raftstore.NodeID)
}

// producerStream is the node's side of a producer's stream. It feeds an engine.Producer, shows every answer to the
// checker at the moment the engine gives it, and sends it to the client.
type producerStream struct {
	*conn
	g      *group
	client publisher
	claim  engine.Claim
	r      *replica
	term   *engine.LeaderTerm
	engine *engine.Producer
	low    uint64 // the lowest sequence that the queue remembered at the registration

	// resume and cancel control the coroutine that runs engine.Producer.Register. They are nil when it has returned.
	resume func() (struct{}, bool)
	cancel func()

	inbox     []attempt
	pending   map[uint64]attempt // admitted and unanswered, by sequence
	batch     engine.Batch       // gathered and not proposed
	uploading bool
	stopped   bool // it reads no more from the client
	buffered  int  // with stopped: the frames of the inbox that had arrived before
	ending    lag
	ended     bool
}

func newProducerStream(n *node, g *group, client publisher, claim engine.Claim) *producerStream {
	return &producerStream{conn: dial(n), g: g, client: client, claim: claim, pending: map[uint64]attempt{}}
}

func (s *producerStream) open() {
	var refused *wire.Error
	if s.r, s.term = s.serving(s.g); s.term != nil {
		s.engine, refused = s.r.queue.NewProducer(s.term, defaultWant, s)
	}
	if s.engine == nil || !s.r.queue.Enter() {
		s.ended = true
		s.sendEnd(refused)
		return
	}
	s.engine.SetIdentity(s.identity())
	if s.g.handsOver {
		s.engine.SetRouter()
	}
	s.resume, s.cancel = iter.Pull(s.register)
	s.r.streams = append(s.r.streams, s)
}

// register claims the producer's id and opens the stream. It suspends itself wherever a session would block.
func (s *producerStream) register(suspend func(struct{}) bool) {
	var next uint64
	if id := s.claim.ID; id != "" || s.claim.Instance != 0 {
		for s.r.registering[id] { // Register would block on this
			if !suspend(struct{}{}) {
				return
			}
		}
		s.r.registering[id] = true
		defer delete(s.r.registering, id)
		var refused *wire.Error
		if s.low, next, refused = s.engine.Register(context.Background(), s.claim, s.asker(suspend)); refused != nil {
			s.end(refused)
			return
		}
	}
	if mover, ok := s.client.(*moveStream); ok {
		s.r.n.check.moverRegistered(s.r, mover.to, next)
	}
	offer := s.r.queue.Offer()
	s.toClient(func() { s.client.opened(offer, next) })
}

// asker returns the counterpart of engine.Queue.Ask for a coroutine.
func (s *producerStream) asker(suspend func(struct{}) bool) engine.AskFunc {
	return func(_ context.Context, c queue.Command) (effect queue.Effect, refused *wire.Error) {
		answered := false
		done := func(e queue.Effect, err *wire.Error) { effect, refused, answered = e, err, true }
		for err := raftstore.ErrFull; !answered; {
			if errors.Is(err, raftstore.ErrFull) {
				if err = s.r.queue.Propose(c, done); err == nil {
					s.n.wake()
				} else if !errors.Is(err, raftstore.ErrFull) {
					return effect, engine.Refusal(err)
				}
			}
			if !suspend(struct{}{}) {
				return effect, &wire.Error{Code: wire.Stopping}
			}
		}
		return effect, refused
	}
}

func (s *producerStream) poll() bool {
	if s.resume != nil {
		if _, suspended := s.resume(); suspended {
			return false
		}
		s.resume, s.cancel = nil, nil
	}
	if s.ended {
		return true
	}
	s.read()
	switch {
	case s.r.ends(s.term) || wait.Closed(s.engine.Moved()):
		if s.ending.passed(s.n) {
			s.end(nil)
		}
	case wait.Closed(s.engine.Fenced()) && len(s.pending) == 0:
		s.end(s.engine.FenceErr())
	}
	return s.ended
}

// read admits the frames that have arrived and proposes them in batches. A large body or a full inbox holds up the
// frames after it.
func (s *producerStream) read() {
	if s.stopped {
		s.inbox = s.inbox[:s.buffered]
	}
	for !s.uploading && s.propose() && len(s.inbox) > 0 {
		for len(s.inbox) > 0 && !s.uploading && len(s.batch.Items) < 3 {
			a := s.inbox[0]
			if a.frame.Large && len(s.batch.Items) > 0 {
				break
			}
			s.inbox = s.inbox[1:]
			s.buffered = len(s.inbox)
			s.admit(a)
		}
	}
}

func (s *producerStream) admit(a attempt) {
	if err := s.engine.CheckOrder(a.frame.Seq); err != nil {
		s.n.fail("Q9 %v follows the protocol and ends its stream: %v", a.m, err)
	}
	s.compress(&a)
	s.pending[a.frame.Seq] = a
	m, refused := s.engine.Admit(a.frame, nodeMessageMax)
	switch {
	case refused != nil:
		s.Refused(m, refused)
	case s.n.o.bug == "drop" && s.n.chance(30):
		s.Evidence(wire.EvidenceFrame{First: m.Seq, Count: 1, Evidence: s.r.queue.Offer(), Offset: s.r.queue.Counts().In}, 0)
	case a.frame.Large && (a.frame.Seq%2 != 0 || !segment.IsMedium(engine.StoredLength(a.frame))):
		s.upload(a, m)
	default:
		s.gather(m, s.inlineItem(a))
	}
}

func (s *producerStream) inlineItem(a attempt) (item raftstore.Item) {
	if stored := slices.Concat(a.frame.Headers, a.payload); a.frame.Codec != wire.NoCodec {
		item = s.engine.CompressedItem(a.frame, stored, a.original)
	} else {
		item = s.engine.Item(a.frame, stored)
	}
	item.Kept = s.keep(a)
	return item
}

func (s *producerStream) gather(m engine.Message, item raftstore.Item) {
	item.Command = bytes.Clone(item.Command)
	s.batch.Messages, s.batch.Items = append(s.batch.Messages, m), append(s.batch.Items, item)
}

// propose reports whether the gathered batch, if there is one, was taken.
func (s *producerStream) propose() bool {
	items := s.batch.Items
	if len(items) == 0 {
		return true
	}
	s.batch.Free = func() { // a later read of the buffers shows up as a corrupt message
		for _, item := range items {
			clear(item.Command)
			clear(item.Inline)
		}
	}
	if !s.engine.TryPublish(s.batch) {
		s.n.stats.fault("inbox full")
		return false
	}
	s.batch = engine.Batch{}
	s.n.wake()
	return true
}

// upload writes a large body into its file: at once, piece by piece, or only in part because the client stalls.
func (s *producerStream) upload(a attempt, m engine.Message) {
	n, rest := s.n, a.payload
	file, err := s.engine.NewKeptFile(a.frame, s.keep(a))
	ref := s.r.lastBody
	if err != nil {
		s.engine.RefuseBody(m, engine.Refusal(err))
		return
	}
	unsent, gap := 0, pick(n.loop, []micros{2, 30 * millisecond})
	if n.rng.IntN(1000) < n.net.stalls {
		unsent = 1 + n.rng.IntN(len(rest))
	}
	s.uploading = true
	var next func()
	next = func() {
		defer n.wake()
		if s.ended {
			file.Abort()
			return
		}
		if s.stopped {
			s.failUpload(m, file, &wire.Error{Code: wire.BodyBroken})
			return
		}
		k := min(uploadPiece, len(rest)-unsent)
		_, err := file.Write(rest[:k])
		var item raftstore.Item
		if rest = rest[k:]; err == nil && len(rest) == 0 && a.frame.Codec != wire.NoCodec {
			item, err = file.FinishCompressed(segment.DigestOf(a.payload), a.original)
		} else if err == nil && len(rest) == 0 {
			item, err = file.Finish(segment.DigestOf(a.payload))
		}
		switch {
		case err != nil:
			s.failUpload(m, file, engine.Refusal(err))
		case len(rest) == 0:
			s.uploading = false
			s.gather(m, item)
		case len(rest) > unsent:
			n.schedule(n.between(1, gap), next)
		default:
			n.stats.fault("body stalls")
			n.schedule(uploadTimeout, func() { s.stalled(a, m, file, ref) })
		}
	}
	n.schedule(n.between(1, gap), next)
}

func (s *producerStream) failUpload(m engine.Message, file *engine.MessageFile, why *wire.Error) {
	file.Abort()
	s.uploading = false
	s.engine.RefuseBody(m, why)
	s.n.wake()
}

// stalled refuses a message whose body did not arrive in time, and checks that its file is gone.
func (s *producerStream) stalled(a attempt, m engine.Message, file *engine.MessageFile, ref raftstore.BodyRef) {
	s.failUpload(m, file, &wire.Error{Code: wire.BodyBroken})
	if s.n.replicas[s.r.id] != s.r || s.n.died() {
		return
	}
	name := fmt.Sprintf("%016x-%016x.body", uint64(ref.Term), ref.Seq)
	for _, f := range s.n.disk.Files() {
		if strings.Contains(f, fmt.Sprintf("/%d/", s.r.id)) && strings.HasSuffix(f, name) {
			s.n.fail("Q9 %v: a part of the refused %v is still in %s", s.r, a.m, f)
		}
	}
}

// leave ends the stream of a client on another node, whose first frame may not have arrived.
func (s *producerStream) leave() {
	s.closed = true
	s.toNode(func() {
		if s.engine != nil {
			s.hangUp()
		}
	})
}

// hangUp takes the client's end of the stream.
func (s *producerStream) hangUp() {
	if s.cancel != nil {
		s.cancel()
	}
	s.end(nil)
}

func (s *producerStream) abort() {
	if s.ended = true; s.cancel != nil {
		s.cancel()
	}
}

func (s *producerStream) end(why *wire.Error) {
	if s.ended {
		return
	}
	s.ended = true
	for _, item := range s.batch.Items {
		if item.Large != nil {
			item.Large.Abort()
		}
	}
	s.engine.Close()
	s.r.queue.Leave()
	s.sendEnd(why)
}

func (s *producerStream) sendEnd(why *wire.Error) {
	target := s.redirect(s.r)
	s.toClient(func() { s.client.ended(why, target) })
}

// answer marks a message as answered and sends the answer. It returns nil if the answer is not to be checked: a process
// that has died in a file system call tells nobody anything.
func (s *producerStream) answer(seq uint64, send func()) *message {
	a, ok := s.pending[seq]
	switch delete(s.pending, seq); {
	case s.n.fs.Dead():
		return nil
	case !ok:
		s.n.fail("Q12 %v: sequence %d of %v is answered twice, or was never admitted", s.r, seq, s.client)
	default:
		s.toClient(send)
	}
	return a.m
}

// Evidence implements engine.ProducerStream.
func (s *producerStream) Evidence(f wire.EvidenceFrame, _ int64) {
	for k := range f.Count {
		repeat := s.pending[f.First+k].repeat
		if m := s.answer(f.First+k, func() { s.client.confirmed(f.First+k, f.Evidence, f.Offset+k) }); m != nil {
			s.n.check.confirmed(s.r, m, confirmation{f.Evidence, f.Offset + k, f.Term, false, repeat})
		}
	}
}

// Below implements engine.ProducerStream.
func (s *producerStream) Below(_ engine.Message, f *wire.Below) {
	repeat := s.pending[f.Seq].repeat
	if m := s.answer(f.Seq, func() { s.client.confirmed(f.Seq, f.Evidence, f.Offset) }); m != nil {
		s.n.check.confirmed(s.r, m, confirmation{f.Evidence, f.Offset, f.Term, true, repeat})
	}
}

// Refused implements engine.ProducerStream.
func (s *producerStream) Refused(m engine.Message, why *wire.Error) {
	s.n.note("%v refuses %v: %v", s.r, s.answer(m.Seq, func() { s.client.refused(m.Seq, why) }), why.Code)
}

// Indeterminate implements engine.ProducerStream.
func (s *producerStream) Indeterminate(m engine.Message, why *wire.Error) {
	s.n.note("%v: %v is indeterminate: %v", s.r, s.answer(m.Seq, func() { s.client.indeterminate(m.Seq) }), why.Code)
}

// Flush implements engine.ProducerStream.
func (s *producerStream) Flush() {}

// Explain implements engine.ProducerStream.
func (s *producerStream) Explain(err error) (why *wire.Error, moved bool) {
	return engine.Refusal(err), s.r.queue.LedElsewhere(err) || errors.Is(err, raftstore.ErrStopped)
}

// ProducerMoved implements engine.ProducerStream.
func (s *producerStream) ProducerMoved() { s.stopReading() }

// ProducerFenced implements engine.ProducerStream.
func (s *producerStream) ProducerFenced() { s.stopReading() }

// stopReading ends a large body, and ignores the frames that arrive from now on. The others are still answered.
func (s *producerStream) stopReading() {
	if !s.stopped {
		s.stopped, s.buffered = true, len(s.inbox)
		s.n.wake()
	}
}
