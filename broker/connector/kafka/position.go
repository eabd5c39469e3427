package kafka

import (
	"context"
	"encoding/hex"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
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

// recordAt returns the epoch and offset of a position in a partition whose name has no suffix.
func recordAt(position uint64) kgo.EpochOffset {
	return kgo.EpochOffset{Epoch: int32((position - 1) / offsetSpan), Offset: int64((position - 1) % offsetSpan)}
}

// offsets has, by partition, the offset of the next record and the epoch of the record before it.
type offsets map[int32]kgo.EpochOffset

// firstOffset is where a new partition begins.
var firstOffset = kgo.EpochOffset{Epoch: -1}

// commitPrefix begins the metadata of a commit. The topic's id follows.
const commitPrefix = "weida topic "

func (id topicID) String() string { return hex.EncodeToString(id[:]) }

// commit stores offsets in the group. The source is no member of it, because it reads every partition itself.
func (s *source) commit(ctx context.Context, at offsets) error {
	if len(at) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var list kadm.Offsets
	metadata := commitPrefix + s.id.String()
	for i, o := range at {
		list.Add(kadm.Offset{
			Topic: s.topic, TopicID: kadm.TopicID(s.id), Partition: i, At: o.Offset, LeaderEpoch: o.Epoch, Metadata: metadata,
		})
	}
	if err := kadm.NewClient(s.client).CommitAllOffsets(ctx, s.group, list); err != nil {
		return s.explain("commit group "+s.group+"'s offsets", err)
	}
	return nil
}
