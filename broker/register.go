package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/quic-go/quic-go"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
)

// This file is how a stream takes a producer id and fences the stream that had it.
//
// The leader stops the older stream before it proposes the registration. Every message of the older stream is
// therefore before the registration in the log, and the next sequence that the newer stream is told is unused. This
// needs no log command and holds at every cluster version. From version 2 on the log also records the holder, so a
// fenced instance stays fenced under the next leader.

// claimsVersion is the cluster version from which queue.Claim and queue.PublishClaimed may be written.
const claimsVersion = 2

// errFenced refuses a proposal of a stream that has lost its producer id.
var errFenced = errors.New("the producer is fenced")

// fence stops the proposals of one stream.
type fence struct {
	mu   sync.Mutex    // held while the stream proposes
	done chan struct{} // closed when the stream may propose no more
}

// close returns when no proposal is being made and none will be.
func (f *fence) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed() {
		close(f.done)
	}
}

func (f *fence) closed() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

// submit hands a proposal to the group, and waits while the group's inbox is full.
func (p *producer) submit(ctx context.Context, pr *proposal, items []raftstore.Item) error {
	for {
		room := p.queue.roomAhead()
		err := errFenced
		p.fence.mu.Lock()
		if !p.fence.closed() {
			err = p.queue.propose(pr, items)
		}
		p.fence.mu.Unlock()
		if !errors.Is(err, raftstore.ErrFull) {
			return err
		}
		select {
		case <-room:
		case <-p.fence.done:
		case <-ctx.Done():
			return raftstore.ErrStopped
		}
	}
}

// replaceBy ends the stream because another one registers its id. If both are of one instance, the stream ends as it
// does when the leader changes: a client that still reads it opens a new one.
func (p *producer) replaceBy(instance uint64) {
	if instance != 0 && instance == p.instance {
		p.leaving.Do(func() { close(p.left) })
	}
	p.fence.close()
}

// fenced is the error of a producer that has lost its id. The detail is complete in itself, because a client that does
// not know the code shows nothing else.
func fenced(id string) *wire.Error {
	return &wire.Error{Code: wire.ProducerFenced, Detail: "A newer producer uses the id " + quote(id)}
}

// openingContext bounds the opening of a stream. For a producer with an id it ends when the client gives the stream up:
// a late registration would fence the client's next stream.
func openingContext(ctx context.Context, stream *quic.Stream, first wire.Frame) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if open, ok := first.(*wire.OpenProducer); !ok || open.Producer == "" {
		return ctx, cancel
	}
	if stream.Context().Err() != nil {
		cancel()
	}
	stop := context.AfterFunc(stream.Context(), cancel)
	return ctx, func() { stop(); cancel() }
}

// register makes the stream the holder of its producer id. The caller releases p.holder, also after an error.
func (p *producer) register(ctx context.Context, open wire.OpenProducer, opened *wire.Opened) *wire.Error {
	table := &p.reign.holders
	p.instance = open.Instance
	p.holder = table.acquire(holderKey{open.Producer, p.session.peer})
	if !p.holder.lock(ctx) {
		return stopping()
	}
	defer p.holder.unlock()
	c := queue.Command{
		Kind: queue.Register, Producer: open.Producer, Identity: [32]byte(p.session.peer), Session: p.reign.session(),
		Instance: open.Instance, Resume: open.Resume,
	}
	older, instance := table.current(p.holder.key)
	if err := p.checkResume(ctx, c, instance); err != nil {
		return err
	}
	if older != nil {
		older.replaceBy(open.Instance)
	}
	e, err := p.askRegistration(ctx, c)
	if err != nil {
		return err
	}
	p.slot, p.epoch, p.known, opened.Low, opened.Next = e.Slot, e.Epoch, e.Next, e.Low, e.Next
	if instance = open.Instance; e.Epoch != 0 {
		instance = 0 // the log records it
	}
	table.set(p.holder, p, instance)
	return nil
}

// checkResume refuses an instance that returns after it has lost its id. The present holder is not disturbed.
func (p *producer) checkResume(ctx context.Context, c queue.Command, holder uint64) *wire.Error {
	var reason queue.Reason
	p.queue.read(func(s *queue.State) { reason = s.CheckClaim(c) })
	if reason == 0 && c.Resume != 0 && holder != 0 && holder != c.Instance {
		reason = queue.Fenced
	}
	if reason == 0 {
		return nil
	}
	if p.queue.replicated.Load() { // the refusal is final, so it must not come from a deposed leader's state
		if _, err := p.session.ask(ctx, p.queue, queue.Continue()); err != nil {
			return err
		}
	}
	if p.over() {
		return p.session.node.moved(p.queue)
	}
	return refusedClaim(reason, c.Producer)
}

func refusedClaim(reason queue.Reason, id string) *wire.Error {
	if reason == queue.Fenced {
		return fenced(id)
	}
	return &wire.Error{Code: refusedByQueue[reason], Detail: "The id was " + quote(id)}
}

// askRegistration puts the registration into the log, as a Claim if the cluster version allows it.
func (p *producer) askRegistration(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error) {
	if p.session.node.clusterVersion() >= claimsVersion {
		c.Kind = queue.Claim
	}
	e, err := p.session.ask(ctx, p.queue, c)
	if err == nil && c.Kind == queue.Register && e.Epoch != 0 { // an earlier leader knew of version 2 before this node
		c.Kind = queue.Claim
		e, err = p.session.ask(ctx, p.queue, c)
	}
	switch {
	case err != nil:
	case e.Kind == queue.Refused:
		err = refusedClaim(e.Reason, c.Producer)
	case e.Kind == queue.Owned:
		err = &wire.Error{Code: wire.ProducerOwned, Detail: "The id was " + quote(c.Producer)}
	case e.Kind == queue.ProducersFull:
		err = &wire.Error{Code: wire.TooManyProducers, Detail: fmt.Sprintf("The limit is %d", queue.ProducersMax)}
	}
	return e, err
}

// leave gives back what openProducer took.
func (p *producer) leave() {
	if p.holder != nil {
		p.reign.holders.release(p.holder, p)
	}
	p.queue.leave()
}

// publishCommandBytes is enough for the usual publish command of a producer with an id.
const publishCommandBytes = 16

// command is the log command that publishes m.
func (p *producer) command(m *wire.Publish) []byte {
	if p.slot == 0 {
		return publishCommand
	}
	c := queue.Command{Kind: queue.PublishFrom, Slot: p.slot, Seq: m.Seq, Low: m.Low}
	if p.epoch != 0 {
		c.Kind, c.Epoch = queue.PublishClaimed, p.epoch
	}
	return c.Append(make([]byte, 0, publishCommandBytes))
}

// needsLookup says that only the queue's state can answer m: its sequence may be stored already, or its producer is
// retired. Such a message is answered after it is applied, even if it wants no more than Accepted.
func (p *producer) needsLookup(m *wire.Publish) bool {
	return p.slot != 0 && (m.Seq < p.known || m.Seq <= p.highest || p.retired.Load())
}
