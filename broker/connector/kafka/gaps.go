package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
)

// checkGaps returns an error if a poll skips offsets whose records Kafka has removed. Compaction does that without
// moving the start of the log. A poll also skips the records of aborted transactions, but those are still in the log.
//
// Only the goroutine that calls Receive changes the partitions' read offsets, so checkGaps reads them without a lock.
func (s *source) checkGaps(ctx context.Context, fetches kgo.Fetches) (err error) {
	next := make(map[int32]int64) // a poll can have several parts of one partition
	fetches.EachPartition(func(f kgo.FetchTopicPartition) {
		if err != nil || len(f.Records) == 0 || s.fetchError(f.FetchPartition) != nil {
			return // convert reports the partition's error
		}
		from, ok := next[f.Partition]
		if !ok {
			from = s.partitions[f.Partition].read.Offset
		}
		end := f.Records[len(f.Records)-1].Offset + 1
		next[f.Partition] = end
		if end-from > int64(len(f.Records)) {
			err = s.checkComplete(ctx, f.Partition, from, end)
		}
	})
	return err
}

// checkComplete returns an error unless the log has a record for each offset of a partition from from up to end.
func (s *source) checkComplete(ctx context.Context, partition int32, from, end int64) error {
	for from < end {
		batches, err := s.fetchBatches(ctx, partition, from)
		if err != nil {
			return s.explain("look for the skipped records", err)
		}
		reached := completeUntil(batches, from)
		if reached == from {
			return &driver.Error{
				Reason: driver.PositionLost,
				Err: fmt.Errorf("partition %d of topic %s lacks unread records at or after offset %d, which compaction "+
					"has probably removed", partition, s.topic, from),
				Advice: "to continue with the records that remain, add " + driver.LossCompaction + " to spec.loss",
			}
		}
		from = reached
	}
	return nil
}

// completeUntil returns the offset up to which the batches have every record from the given offset on. A batch keeps
// its range of offsets when compaction removes some of its records.
func completeUntil(batches []byte, offset int64) int64 {
	const (
		lengthEnd = 12 // the bytes of a batch that its length does not count
		magic     = 2  // the older formats have no transactions, so only a removal leaves a gap in them
	)
	for {
		var b kmsg.RecordBatch
		if b.ReadFrom(batches) != nil || b.Magic != magic { // the last batch of a response may be cut off
			return offset
		}
		if b.FirstOffset > offset || b.NumRecords != b.LastOffsetDelta+1 {
			return offset
		}
		offset = max(offset, b.FirstOffset+int64(b.NumRecords))
		batches = batches[lengthEnd+b.Length:]
	}
}

// fetchBatches returns a partition's batches from an offset on, with those of aborted transactions. Kafka returns the
// first batch whole, whatever its size.
func (s *source) fetchBatches(ctx context.Context, partition int32, offset int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	l, err := s.describe(ctx)
	if err != nil {
		return nil, err
	}
	leader, ok := l.leaders[partition]
	if !ok {
		return nil, kerr.LeaderNotAvailable
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, fetchBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = fetchBytes
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: s.topic, TopicID: s.id, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	resp, err := req.RequestWith(ctx, retrying{s.client.Broker(int(leader))})
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errIncomplete
	}
	answer := resp.Topics[0].Partitions[0]
	if answer.ErrorCode == 0 && len(answer.RecordBatches) == 0 {
		return nil, errIncomplete // as from a new leader whose high watermark is behind
	}
	return answer.RecordBatches, kerr.ErrorForCode(answer.ErrorCode)
}
