package broker

import (
	"context"
	"fmt"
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

// HoldMoves implements httpapi.Operations.
func (v *adminView) HoldMoves(ctx context.Context, uid, id uint64, d time.Duration) (moved uint64, _ error) {
	if !v.cluster.AwaitVersion(ctx, control.MaintenanceVersion) {
		return 0, &wire.Error{Code: wire.NeedsUpgrade, Detail: fmt.Sprintf("Holding dead letters needs cluster version "+
			"%d, and the cluster is at version %d", control.MaintenanceVersion, v.cluster.Version())}
	}
	reply, err := v.askLeader(ctx, usersRequest{UID: uid, Hold: &holdRequest{ID: id, For: d}})
	return reply.Moved, err
}

// holdMoves returns how many messages have left the queue by a move.
func (l ledUsers) holdMoves(ctx context.Context, r *holdRequest) (moved uint64, _ *wire.Error) {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	e, err := l.ask(ctx, queue.Command{Kind: queue.HoldMoves, Token: r.ID, Delay: uint64(r.For.Milliseconds())})
	switch {
	case err == nil:
		return e.Count, nil
	case retry.Is(err, retry.LeaderMoved):
		return 0, notLeading()
	}
	return 0, &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
}
