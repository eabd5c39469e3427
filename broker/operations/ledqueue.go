package operations

import (
	"cmp"
	"context"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/retry"
	"weida/internal/host/wait"
)

// ledQueue is a queue that this node leads, for the handler of a leaderCall.
type ledQueue struct {
	node *Node
	q    *engine.Queue
	term *engine.LeaderTerm
}

// confirmLeadership commits an entry. That proves that this node still leads, so its state is the latest.
func (l ledQueue) confirmLeadership(ctx context.Context) *wire.Error {
	switch _, err := l.ask(ctx, queue.Continue()); {
	case err == nil:
		return nil
	case retry.Is(err, retry.LeaderMoved):
		return notLeading()
	default:
		return &wire.Error{Code: wire.NotCommitted, Detail: causeOf(err)}
	}
}

// ask is an engine.AskFunc that fails once the term has ended, because the next term has other connected producers.
func (l ledQueue) ask(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error) {
	if wait.Closed(l.term.Done()) {
		return queue.Effect{}, &wire.Error{Code: wire.LeaderChanged}
	}
	e, err := l.q.Ask(ctx, c)
	if err != nil && ctx.Err() != nil {
		err = &wire.Error{Code: wire.Uncommitted, Detail: "The queue did not commit in time"}
	}
	return e, err
}

// causeOf describes an error without the effect and the remedy of its code, which are about a message.
func causeOf(err *wire.Error) string {
	info, _ := wire.Lookup(err.Code)
	return cmp.Or(err.Detail, info.Meaning, err.Code.String())
}
