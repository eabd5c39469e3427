package engine

import (
	"context"
	"slices"
	"strconv"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/admin/status"
)

// This file compares a move or a redrive with the message groups and the drops of its target.

// TargetState returns the queue's drops, and the sizes of the message groups with some hashes.
func (q *Queue) TargetState(groups []uint64) (state status.TargetState) {
	state.Drops.Term = uint64(q.Leadership().Term)
	q.Read(func(s *queue.State) {
		state.Drops.Deleted, state.Drops.All = s.Counts().Dropped, s.Overflowed()
		for _, hash := range groups {
			state.Groups = append(state.Groups, s.GroupMessages(hash))
		}
	})
	return state
}

// askTarget returns the TargetState of the queue with a uid.
type askTarget = func(ctx context.Context, uid uint64, groups []uint64) (status.TargetState, *wire.Error)

// groupLoads returns what each message adds to its message group, by offset. It leaves out the messages to which no
// limit applies.
func (m *Mover) groupLoads(ctx context.Context, g *redriveGroup) (map[uint64]status.GroupLoad, *moveFailure) {
	loads := make(map[uint64]status.GroupLoad)
	name, limit := g.target.Metadata.Name, g.target.Spec.Limits.GroupMessages
	if limit == 0 || g.ask == nil {
		return loads, nil
	}
	var offsets, hashes []uint64
	for _, msg := range g.messages {
		headers, err := m.source.headersOf(msg)
		if err != nil { // the move reports a message that cannot be read
			continue
		}
		if group := headers.Get(wire.HeaderGroup); group != "" {
			offsets, hashes = append(offsets, msg.Offset), append(hashes, GroupHash([]byte(group)))
		}
	}
	if len(hashes) == 0 {
		return loads, nil
	}
	state, err := g.ask(ctx, g.target.Metadata.UID, hashes)
	if err != nil {
		return nil, targetFailure(name, err)
	}
	for i, size := range state.Groups[:min(len(state.Groups), len(hashes))] {
		loads[offsets[i]] = status.GroupLoad{
			Queue: name, Group: strconv.FormatUint(hashes[i], 16), Added: 1, Room: limit - min(size, limit),
		}
	}
	return loads, nil
}

// addGroupLoad adds a load to that of the same message group in a list, or else to the list.
func addGroupLoad(list []status.GroupLoad, load status.GroupLoad) []status.GroupLoad {
	i := slices.IndexFunc(list, func(x status.GroupLoad) bool { return x.Queue == load.Queue && x.Group == load.Group })
	if i < 0 {
		return append(list, load)
	}
	list[i].Added += load.Added
	return list
}

// watchDrops returns a function that fails if the target has dropped messages since this call.
func (g *redriveGroup) watchDrops(ctx context.Context) (check func() *moveFailure, _ *moveFailure) {
	if g.ask == nil || !g.bounds().WatchesDrops() {
		return func() *moveFailure { return nil }, nil
	}
	meta := &g.target.Metadata
	before, err := g.ask(ctx, meta.UID, nil)
	if err != nil {
		return nil, targetFailure(meta.Name, err)
	}
	return func() *moveFailure {
		after, err := g.ask(ctx, meta.UID, nil)
		if err != nil { // the messages are moved, and nothing shows a drop
			return nil
		}
		return refusalOf(g.bounds().CheckDropped(before.Drops, after.Drops))
	}, nil
}

// refusalOf converts a refusal of package capacity, which may be nil.
func refusalOf(err *wire.Error) *moveFailure {
	if err == nil {
		return nil
	}
	return &moveFailure{code: err.Code, text: sentence(err.Detail), ofTarget: true}
}
