package operations

import (
	"context"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/protocol/retry"
)

// holdRequest asks a queue's leader to set the end of a hold on the queue's moves. It is safe to repeat.
type holdRequest struct {
	ID  uint64        `json:"id"`
	For time.Duration `json:"for"` // 0 ends the hold
}

var hold = declareOnLeader(leaderCall[holdRequest, uint64]{
	name: "hold", version: control.MaintenanceVersion, what: "Holding dead letters", serve: ledQueue.holdMoves,
})

// HoldMoves implements httpapi.Operations.
func (o *Node) HoldMoves(ctx context.Context, uid, id uint64, d time.Duration) (moved uint64, _ error) {
	return hold.onLeader(ctx, o, uid, holdRequest{ID: id, For: d})
}

// holdMoves returns how many messages have left the queue by a move.
func (l ledQueue) holdMoves(ctx context.Context, r holdRequest) (moved uint64, _ *wire.Error) {
	e, err := l.ask(ctx, queue.Command{Kind: queue.HoldMoves, Token: r.ID, Delay: uint64(r.For.Milliseconds())})
	switch {
	case err == nil:
		return e.Count, nil
	case retry.Is(err, retry.LeaderMoved):
		return 0, notLeading()
	}
	return 0, &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
}
