package kafka

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
)

// A position is the leader epoch times offsetSpan, plus the offset, plus 1. An offset does not identify a record:
// after a truncation, a later leader gives the same offsets to other records, which the queue would drop as repeats.
// Queues store positions and partition names, so neither may change between releases.
const (
	offsetSpan = 10_000_000_000_000
	epochSpan  = 100_000
)

// identify returns the partition name and the position of a record. What does not fit the position goes into the name.
// So does the missing epoch of a record in a format before Kafka 0.11.
func identify(p *partition, r *kgo.Record) (name string, position uint64) {
	name, epoch := p.name, max(r.LeaderEpoch, 0)
	if r.LeaderEpoch < 0 {
		name += "-old"
	}
	if epoch >= epochSpan || r.Offset >= offsetSpan {
		name += fmt.Sprintf("-%d-%d", epoch/epochSpan, r.Offset/offsetSpan)
	}
	return name, uint64(epoch%epochSpan)*offsetSpan + uint64(r.Offset%offsetSpan) + 1
}

// commitPrefix begins the metadata of a commit. The topic's id follows.
const commitPrefix = "weida topic "

func (id topicID) String() string { return hex.EncodeToString(id[:]) }

// positionLost says that the source cannot continue at an offset.
func (s *source) positionLost(partition int32, offset int64, why string) error {
	return &driver.Error{
		Reason: driver.PositionLost,
		Err:    fmt.Errorf("partition %d of topic %s cannot be read from offset %d: %s", partition, s.topic, offset, why),
		Advice: "to continue with the records that remain, reset the offsets of the consumer group " + s.group +
			", or set policy.group to a new name and policy.startAt to begin",
	}
}

const (
	whyRemoved   = "Kafka has removed records that the source has not read"
	whyTruncated = "Kafka has truncated the log before that offset"
)

// locate returns the offset at which each partition continues, and whether the group has that offset.
func (s *source) locate(ctx context.Context, l layout) (offsets []kgo.EpochOffset, committed []bool, err error) {
	group, err := kadm.NewClient(s.client).FetchOffsets(ctx, s.group)
	if err == nil {
		err = group.Error()
	}
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, nil, s.explain("read group "+s.group+"'s offsets", err)
	}
	offsets, committed = make([]kgo.EpochOffset, l.partitions), make([]bool, l.partitions)
	first := true
	for i := range l.partitions {
		offsets[i].Epoch = -1 // a partition that was added later begins at 0
		o, ok := group.Lookup(s.topic, i)
		if !ok || o.At < 0 {
			continue
		}
		first = false
		if id, ours := strings.CutPrefix(o.Metadata, commitPrefix); !ours || id == s.id.String() {
			offsets[i], committed[i] = kgo.EpochOffset{Epoch: o.LeaderEpoch, Offset: o.At}, true
		}
	}
	if !first {
		return offsets, committed, s.validate(ctx, l, offsets)
	}
	if s.startAtEnd && !s.started.Load() {
		offsets, err = s.listOffsets(ctx, l, stableEnd)
		return offsets, committed, err
	}
	offsets, err = s.listOffsets(ctx, l, logStart)
	for i := range offsets {
		offsets[i].Epoch = -1 // no record precedes the offset
	}
	return offsets, committed, err
}

// validate checks that each log still has its offset, and the same records before it.
func (s *source) validate(ctx context.Context, l layout, offsets []kgo.EpochOffset) error {
	starts, err := s.listOffsets(ctx, l, logStart)
	if err != nil {
		return err
	}
	ends, err := s.listOffsets(ctx, l, logEnd)
	if err != nil {
		return err
	}
	var req kadm.OffsetForLeaderEpochRequest
	for i := range l.partitions {
		switch o := offsets[i]; {
		case o.Offset < starts[i].Offset:
			return s.positionLost(i, o.Offset, whyRemoved)
		case o.Offset > ends[i].Offset:
			return s.positionLost(i, o.Offset, whyTruncated)
		case o.Epoch >= 0:
			req.Add(s.topic, i, o.Epoch)
		}
	}
	if len(req) == 0 {
		return nil
	}
	const action = "compare the leader epochs"
	epochs, err := kadm.NewClient(s.client).OffsetForLeaderEpoch(ctx, req)
	if err != nil {
		return s.explain(action, err)
	}
	for i := range l.partitions {
		end, ok := epochs[s.topic][i]
		if ok && end.Err != nil {
			return s.explain(action, end.Err)
		}
		if ok && end.EndOffset >= 0 && end.EndOffset < offsets[i].Offset {
			return s.positionLost(i, offsets[i].Offset, whyTruncated)
		}
	}
	return nil
}

// commit stores offsets in the group. The source is no member of it, because it reads every partition itself.
func (s *source) commit(ctx context.Context, offsets map[int32]kgo.EpochOffset) error {
	if len(offsets) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var list kadm.Offsets
	metadata := commitPrefix + s.id.String()
	for i, o := range offsets {
		list.Add(kadm.Offset{
			Topic: s.topic, TopicID: kadm.TopicID(s.id), Partition: i, At: o.Offset, LeaderEpoch: o.Epoch, Metadata: metadata,
		})
	}
	if err := kadm.NewClient(s.client).CommitAllOffsets(ctx, s.group, list); err != nil {
		return s.explain("commit group "+s.group+"'s offsets", err)
	}
	return nil
}
