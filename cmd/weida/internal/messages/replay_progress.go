package messages

import (
	"context"
	"fmt"
	"slices"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/wire"
	"weida/cmd/weida/internal/remote"
)

// findProgress lets a continued replay begin behind what its target has stored. For a new replay, it warns of the
// unfinished ones among the source's readers.
func (r *replayRun) findProgress(ctx context.Context, cluster remote.Cluster, readers []wire.ReaderInfo) {
	if !r.plan.resumed {
		r.warnOfUnfinished(ctx, cluster, readers)
		return
	}
	next := r.producer.Next()
	if r.o.DryRun { // its producer has no id, because that would end a run under way
		sequences, known := nextSequences(ctx, cluster, r.o.To)
		next, r.uncounted = sequences[r.plan.name], !known
	}
	switch {
	case next > r.at.Offset+1:
		r.at = wire.Cursor{UID: r.at.UID, Offset: next - 1}
	case !r.uncounted:
		r.warn([]string{"the target has no record of a message of this unfinished replay, so the whole range is sent; " +
			"if the target or its producer id was deleted since, earlier messages arrive again"})
	}
}

func (r *replayRun) warnOfUnfinished(ctx context.Context, cluster remote.Cluster, readers []wire.ReaderInfo) {
	if !slices.ContainsFunc(readers, func(x wire.ReaderInfo) bool { return IsReplay(x.Name) }) {
		return
	}
	sequences, known := nextSequences(ctx, cluster, r.o.To)
	target := "to the same target"
	if !known {
		target = "perhaps to the same target"
	}
	for _, x := range readers {
		if IsReplay(x.Name) && (!known || sequences[x.Name] > 1) {
			r.warn([]string{fmt.Sprintf("the replay %s from offset %d, %s, is unfinished; this is a new one, which may "+
				"send its messages again; only the same spelling of the arguments continues a replay",
				wording.Word(x.Name), x.Cursor.Offset, target)})
		}
	}
}

// nextSequences returns the next sequence of each producer id of a queue. known is false if the admin API does not
// tell.
func nextSequences(ctx context.Context, cluster remote.Cluster, queue string) (_ map[string]uint64, known bool) {
	ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
	defer cancel()
	a, err := cluster.Admin()
	if err != nil {
		return nil, false
	}
	producers, err := a.Users(ctx, queue, status.Producers)
	sequences := make(map[string]uint64, len(producers))
	for _, p := range producers {
		sequences[p.ID] = p.NextSeq
	}
	return sequences, err == nil
}
