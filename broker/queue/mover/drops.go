package mover

import (
	"context"

	"weida/broker/api/capacity"
	"weida/broker/wire"
)

// askDrops returns the Drops of the queue with a uid.
type askDrops = func(ctx context.Context, uid uint64) (capacity.Drops, *wire.Error)

// watchDrops returns a function that fails if the target has dropped messages since this call.
func (g *redriveGroup) watchDrops(ctx context.Context) (check func() *moveFailure, _ *moveFailure) {
	if g.ask == nil || !g.bounds().WatchesDrops() {
		return func() *moveFailure { return nil }, nil
	}
	meta := &g.target.Metadata
	before, err := g.ask(ctx, meta.UID)
	if err != nil {
		return nil, targetFailure(meta.Name, err)
	}
	return func() *moveFailure {
		after, err := g.ask(ctx, meta.UID)
		if err != nil { // the messages are moved, and nothing shows a drop
			return nil
		}
		return refusalOf(g.bounds().CheckDropped(before, after))
	}, nil
}

// refusalOf converts a refusal of package capacity, which may be nil.
func refusalOf(err *wire.Error) *moveFailure {
	if err == nil {
		return nil
	}
	return &moveFailure{code: err.Code, text: sentence(err.Detail), ofTarget: true}
}
