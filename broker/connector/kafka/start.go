package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
)

// This file decides where a source begins. docs/connectors/brokers.md has the cases, and these rules add to them:
//
//   - A source without offsets reads a partition of which the queue has had nothing from offset 0. It stops with
//     PositionLost if Kafka has removed any of those records, or of the last ones that were in flight together.
//   - A new group skips removed records only if the node has reported PositionLost since it started. Otherwise the
//     source reports it first, and needs another new name.
//   - The queue remembers which topics a source has read, so startAt: end skips records once. A topic of the same name
//     in another Kafka cluster counts as created again.
//   - Before Kafka 2.8 there are no topic ids, so the queue cannot say where it ends. A source without offsets then
//     reads from offset 0 again, and does not report a topic that was created again. Records in a format before Kafka
//     0.11 are also read again, but stored once.

// start is what a source knows when it decides where to continue.
type start struct {
	own   offsets // that a source has committed in the group
	reset offsets // that somebody else has committed there
	fresh bool    // the group has no offsets for the topic's name

	// For the partitions that the queue has and own lacks:
	complete offsets // the queue has every record before these
	highest  offsets // and none from these on
}

// locate returns the offset at which each partition continues, and those of them that the group has as the source's.
func (s *source) locate(ctx context.Context, l layout, o driver.Options) (at, committed offsets, err error) {
	id := s.id.String()
	if s.id == (topicID{}) {
		id = ""
	}
	known, replaced, err := o.Recall(ctx, "topic "+s.topic, id)
	if err != nil {
		return nil, nil, err
	}
	st, err := s.readGroup(ctx, l)
	if err != nil {
		return nil, nil, err
	}
	if len(st.own) < int(l.partitions) {
		l.leaderless = nil // only its leader can tell where a partition begins
		if st.complete, st.highest, err = s.askQueue(ctx, l, o, st.own); err != nil {
			return nil, nil, err
		}
	}
	clear(s.asked)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	first := st.fresh && len(st.highest) == 0 && !known
	if first && s.startAtEnd && !replaced {
		at, err = s.listOffsets(ctx, l, stableEnd)
		return at, nil, err
	}
	logs, err := s.listLogs(ctx, l)
	if err != nil || first {
		return logs.starts, nil, err
	}
	if at, err = s.resume(ctx, l, st, logs); err != nil {
		return nil, nil, err
	}
	lost, err := s.findLost(ctx, logs, at)
	if len(lost) > 0 {
		i := slices.Min(slices.Collect(maps.Keys(lost)))
		err = s.positionLost(i, at[i].Offset, lost[i])
	}
	return at, st.own, err
}

// readGroup returns the group's offsets. It leaves out those of an earlier topic with the same name.
func (s *source) readGroup(ctx context.Context, l layout) (start, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	group, err := kadm.NewClient(s.client).FetchOffsets(ctx, s.group)
	if err == nil {
		err = group.Error()
	}
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return start{}, s.explain("read group "+s.group+"'s offsets", err)
	}
	st := start{own: make(offsets), reset: make(offsets), fresh: true}
	for i := range l.partitions {
		o, ok := group.Lookup(s.topic, i)
		if !ok || o.At < 0 {
			continue
		}
		st.fresh = false
		at := kgo.EpochOffset{Epoch: o.LeaderEpoch, Offset: o.At}
		if id, ours := strings.CutPrefix(o.Metadata, commitPrefix); !ours {
			st.reset[i] = at
		} else if id == s.id.String() {
			st.own[i] = at
		}
	}
	return st, nil
}

// askQueue returns how far the queue has the partitions that own lacks. Each question opens a producer, which takes a
// commit. One attempt may be too short for thousands of partitions, so the next one continues.
func (s *source) askQueue(
	ctx context.Context, l layout, o driver.Options, own offsets,
) (complete, highest offsets, err error) {
	complete, highest = make(offsets), make(offsets)
	for i := range l.partitions {
		if _, ok := own[i]; ok || s.id == (topicID{}) {
			continue
		}
		name := s.partitionName(i)
		p, ok := s.asked[name]
		if !ok {
			if p, err = o.Stored(ctx, name); err != nil {
				return nil, nil, err
			}
			s.asked[name] = p
		}
		if p.Highest == 0 {
			continue
		}
		last := recordAt(p.Highest)
		complete[i], highest[i] = recordAt(p.Complete+1), kgo.EpochOffset{Epoch: last.Epoch, Offset: last.Offset + 1}
		if p.Complete >= p.Highest || p.Complete+1 == p.Highest && !p.Partial {
			complete[i] = highest[i]
		}
	}
	return complete, highest, nil
}

// resume returns the offsets of a source that has run before. Only a remedy for PositionLost may skip records.
func (s *source) resume(ctx context.Context, l layout, st start, logs logs) (offsets, error) {
	lost, err := s.findLost(ctx, logs, st.highest)
	if err != nil {
		return nil, err
	}
	noted, _ := stops.Load(s.stopKey())
	last, stopped := noted.(stop)
	newGroup := st.fresh && stopped && last.group != s.group && !s.startAtEnd
	// A reset after a loss usually covers the whole topic, so it also moves back partitions that have lost nothing.
	afterLoss := len(lost) > 0 || last.lost
	at := make(offsets)
	for i := range l.partitions {
		own, isOwn := st.own[i]
		reset, isReset := st.reset[i]
		complete, stored := st.complete[i]
		intact := stored && lost[i] == "" && complete.Offset >= logs.starts[i].Offset
		switch {
		case isOwn:
			at[i] = own
		case isReset && (!intact || reset.Offset >= complete.Offset):
			at[i] = reset
		case isReset && !afterLoss:
			return nil, s.rewound(i, reset.Offset, st.highest[i].Offset)
		case intact:
			at[i] = complete
		case newGroup:
			at[i] = logs.starts[i]
		case lost[i] != "":
			return nil, s.positionLost(i, st.highest[i].Offset, lost[i])
		case logs.starts[i].Offset > 0:
			return nil, s.positionLost(i, complete.Offset, whyUnsure)
		default:
			at[i] = firstOffset
		}
	}
	return at, nil
}

// logs has the bounds of the partitions that have a leader. A new leader may withhold its end.
type logs struct{ starts, ends offsets }

func (s *source) listLogs(ctx context.Context, l layout) (found logs, err error) {
	if found.starts, err = s.listOffsets(ctx, l, logStart); err != nil {
		return logs{}, err
	}
	for i, o := range found.starts {
		found.starts[i] = kgo.EpochOffset{Epoch: -1, Offset: o.Offset} // no record precedes the offset
	}
	found.ends, err = s.listOffsets(ctx, l, logEnd)
	return found, err
}

// findLost returns why, for each log that no longer has its offset with the same records before it. A partition
// without a leader is checked by its first fetch.
func (s *source) findLost(ctx context.Context, logs logs, at offsets) (map[int32]string, error) {
	lost := make(map[int32]string)
	epochs := make(map[int32]int32)
	for i, o := range at {
		start, led := logs.starts[i]
		switch end, known := logs.ends[i]; {
		case !led:
		case o.Offset < start.Offset:
			lost[i] = whyRemoved
		case known && o.Offset > end.Offset:
			lost[i] = whyTruncated
		case o.Epoch >= 0:
			epochs[i] = o.Epoch
		}
	}
	ends, err := s.epochEnds(ctx, epochs)
	if err != nil {
		return nil, err
	}
	for i, end := range ends {
		if end < at[i].Offset {
			lost[i] = whyTruncated
		}
	}
	return lost, nil
}

// addEpochs gives the present leader's epoch to each offset that has none, as after a reset. A later truncation below
// the offset is then found even if the log has grown again. Without an epoch, franz-go would also wait for the log's
// end, which a leader may withhold.
func (s *source) addEpochs(ctx context.Context, l layout, at offsets) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	epochs := make(map[int32]int32)
	for i, epoch := range l.epochs {
		if epoch >= 0 && at[i].Epoch < 0 {
			epochs[i] = epoch
		}
	}
	ends, err := s.epochEnds(ctx, epochs)
	for i, end := range ends {
		if end >= at[i].Offset { // otherwise the metadata was out of date
			at[i] = kgo.EpochOffset{Epoch: epochs[i], Offset: at[i].Offset}
		}
	}
	return err
}

// epochEnds returns, by partition, the offset at which an epoch ends in the leader's log. It leaves out a partition
// whose leader does not know.
func (s *source) epochEnds(ctx context.Context, epochs map[int32]int32) (map[int32]int64, error) {
	if len(epochs) == 0 {
		return nil, nil
	}
	const action = "compare the leader epochs"
	answers, err := kadm.NewClient(s.client).OffsetForLeaderEpoch(ctx, kadm.OffsetForLeaderEpochRequest{s.topic: epochs})
	if err != nil {
		return nil, s.explain(action, err)
	}
	ends := make(map[int32]int64)
	for i, end := range answers[s.topic] {
		if end.Err != nil {
			return nil, s.explain(action, end.Err)
		}
		if end.EndOffset >= 0 {
			ends[i] = end.EndOffset
		}
	}
	return ends, nil
}

// partitionName is the name by which the queue knows a partition.
func (s *source) partitionName(i int32) string { return fmt.Sprintf("%s-%d", s.id, i) }
