package engine

import (
	"context"
	"fmt"
	"math"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

// Claim asks for a producer id.
type Claim struct {
	ID       string
	Client   [32]byte // the fingerprint of the client's key
	Instance uint64   // as in wire.OpenProducer
	Resume   uint64   // as in wire.OpenProducer
}

// AskFunc puts a command into the queue's log and waits for its result, as Queue.Ask does.
type AskFunc func(context.Context, queue.Command) (queue.Effect, *wire.Error)

// Register gives the producer an id and fences the producer that had it. It returns the id's lowest unresolved sequence
// and its next unused one. Registrations of one id run one at a time.
//
// The older producer is fenced before the registration is proposed. All of its messages therefore precede the
// registration in the log, and next is really unused. The log also records the holder, so a fenced instance stays
// fenced under the next leader.
//
// Producers of wire.SharedInstance do not fence each other. Any other instance fences them all through the log.
//
// A claim with an instance and no id only stops the earlier streams of that instance. Call SetIdentity before it.
func (p *Producer) Register(ctx context.Context, claim Claim, ask AskFunc) (low, next uint64, _ *wire.Error) {
	table := &p.term.holders
	p.id, p.instance = claim.ID, claim.Instance
	if claim.ID == "" && claim.Instance != 0 {
		p.number = claim.Resume
		p.term.anonymous.add(p)
		return 0, 0, nil
	}
	p.holder = table.acquire(holderKey{claim.ID, claim.Client})
	if !p.holder.lock(ctx) {
		return 0, 0, &wire.Error{Code: wire.Stopping}
	}
	defer p.holder.unlock()
	c := queue.Command{
		Kind: queue.Claim, Producer: claim.ID, Identity: claim.Client, Session: p.term.NewSession(),
		Instance: claim.Instance, Resume: claim.Resume,
	}
	older := table.current(p.holder.key)
	if err := p.checkResume(ctx, c, ask); err != nil {
		return 0, 0, err
	}
	shared := claim.Instance == wire.SharedInstance
	if older != nil && !(shared && older.instance == wire.SharedInstance) {
		older.fence(claim.Instance)
	}
	e, err := askRegistration(ctx, c, ask)
	if err != nil {
		return 0, 0, err
	}
	p.slot, p.epoch, p.firstNew = e.Slot, e.Epoch, e.Next
	p.unused.Store(e.Next <= 1 && p.q.proposer.outlivesProcess())
	if shared || read(p.q, func(s *queue.State) bool { return s.Vacant(claim.ID) }) {
		p.firstNew = math.MaxUint64 // another stream may have stored any sequence, or another identity may take the id
	}
	table.set(p.holder, p)
	return e.Low, e.Next, nil
}

// checkResume refuses an instance that returns after it has lost its id. The present holder is not disturbed.
func (p *Producer) checkResume(ctx context.Context, c queue.Command, ask AskFunc) *wire.Error {
	reason := read(p.q, func(s *queue.State) queue.Reason { return s.CheckClaim(c) })
	if reason == 0 {
		return nil
	}
	if p.q.Replicated() { // the refusal is final, so a commit must first prove that this node still leads
		if _, err := ask(ctx, queue.Continue()); err != nil {
			return err
		}
	}
	if p.over() {
		return p.explain(new(raftstore.NotLeaderError))
	}
	return idError(refusalCodes[reason], c.Producer)
}

func askRegistration(ctx context.Context, c queue.Command, ask AskFunc) (queue.Effect, *wire.Error) {
	e, err := ask(ctx, c)
	switch {
	case err != nil:
	case e.Kind == queue.Refused:
		err = idError(refusalCodes[e.Reason], c.Producer)
	case e.Kind == queue.Owned:
		err = idError(wire.ProducerOwned, c.Producer)
	case e.Kind == queue.ProducersFull:
		err = &wire.Error{Code: wire.TooManyProducers, Detail: fmt.Sprintf("The limit is %d", queue.ProducersMax)}
	}
	return e, err
}

// fence stops the producer because an instance registers its id. When it returns, the producer proposes nothing more.
// If the new producer is of the same instance, the stream ends as it does on a change of leader, so a client that still
// reads it opens a new one.
func (p *Producer) fence(instance uint64) {
	if instance != 0 && instance == p.instance {
		p.markMoved()
	}
	p.fenceMu.Lock()
	if !wait.Closed(p.fenced) {
		close(p.fenced)
		p.stream.ProducerFenced()
	}
	p.fenceMu.Unlock()
	p.q.proposer.signalProgress() // Publish may be waiting for a full inbox
}

// Fenced is closed when another producer takes this one's id.
func (p *Producer) Fenced() <-chan struct{} { return p.fenced }

// FenceErr returns the error for the client once Fenced is closed, and nil before.
func (p *Producer) FenceErr() *wire.Error {
	if !wait.Closed(p.fenced) {
		return nil
	}
	if p.ended.Load() {
		return endedError(p.holder.key.id)
	}
	return idError(wire.ProducerFenced, p.holder.key.id)
}

// Retire returns the command that makes the queue forget a client's producer id. From this call on, the producer that
// holds the id gets no answer before its message is applied. The command leaves no tombstone; see Queue.Retire.
func (t *LeaderTerm) Retire(id string, client [32]byte) queue.Command {
	if p := t.holders.current(holderKey{id, client}); p != nil {
		p.retired.Store(true)
	}
	return queue.Command{Kind: queue.Retire, Producer: id, Identity: client, Session: t.NewSession()}
}

// Retire is LeaderTerm.Retire with a tombstone. The queue then refuses the id's old sequences.
func (q *Queue) Retire(t *LeaderTerm, id string, client [32]byte) queue.Command {
	c := t.Retire(id, client)
	c.Tombstone = true
	return c
}
