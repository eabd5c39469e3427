package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

const (
	// fetchBytes limits the answer of one broker before decompression, unless its first batch is larger.
	fetchBytes = 4 << 20
	// batchBytesMax limits one batch after decompression.
	batchBytesMax = 128 << 20
	// renewInterval is how often unchanged offsets are committed again. Kafka deletes those of an idle group.
	renewInterval = time.Minute
)

// source reads all partitions of a topic, and keeps its offsets in a consumer group.
type source struct {
	*conn
	name    string // of the connector
	group   string
	window  int
	checked time.Time // by Receive
	// allowsGaps is set if the spec has the loss compaction.
	allowsGaps bool

	committing sync.Mutex // keeps commits in order, and guards renewed and partition.committed
	renewed    time.Time

	mu         sync.Mutex
	partitions []*partition
	leaderless []int32   // at the latest Probe
	configs    configs   // at the latest Probe
	unacked    []receipt // in the order of Receive
	firstTag   uint64    // of unacked[0]
}

// partition has three offsets, each of the next record and with the epoch of the record before it.
type partition struct {
	name      string
	read      kgo.EpochOffset // includes transaction markers
	acked     kgo.EpochOffset
	committed kgo.EpochOffset
	unacked   int
}

type receipt struct {
	partition *partition
	next      kgo.EpochOffset
	acked     bool
}

// OpenSource connects and continues at the group's offsets, or else where the queue ends.
func (r *remote) OpenSource(ctx context.Context, o driver.Options) (driver.Source, error) {
	c, l, err := r.connect(ctx, o,
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		// The commits must pass transaction markers. Otherwise their removal would look like the loss of a record.
		kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(fetchBytes), kgo.MaxDecompressBatchBytes(batchBytesMax), kgo.FetchMaxWait(time.Second))
	if err != nil {
		return nil, err
	}
	s := &source{
		conn: c, name: o.Name, group: cmp.Or(r.group, o.Name), window: max(o.Window, 1),
		checked: time.Now(), renewed: time.Now(), leaderless: l.leaderless,
		allowsGaps: slices.Contains(o.Losses, driver.LossCompaction),
	}
	at, committed, err := s.locate(ctx, l, o)
	if err == nil {
		err = s.addEpochs(ctx, l, at)
	}
	if err == nil {
		s.configs, err = s.readConfigs(ctx, s.client)
	}
	if err == nil {
		err = s.assign(ctx, at, committed)
	}
	if err != nil {
		c.client.Close()
		return nil, err
	}
	stops.Delete(s.stopKey())
	return s, nil
}

// assign starts to read further partitions. It first commits where they begin, so that the next connection neither
// applies startAt again, nor overlooks removed records, nor meets the same reset again.
func (s *source) assign(ctx context.Context, at, committed offsets) error {
	var added []*partition
	missing, consume := make(offsets), make(map[int32]kgo.Offset)
	for _, i := range slices.Sorted(maps.Keys(at)) {
		o := at[i]
		if _, ok := committed[i]; !ok {
			missing[i] = o
		}
		consume[i] = kgo.NoResetOffset().At(o.Offset).WithEpoch(o.Epoch)
		added = append(added, &partition{name: s.partitionName(i), read: o, acked: o, committed: o})
	}
	if err := s.commit(ctx, missing); err != nil {
		return err
	}
	s.mu.Lock()
	s.partitions = append(s.partitions, added...)
	s.mu.Unlock()
	s.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{s.topic: consume})
	return nil
}

// assignAdded reads the partitions that were added to the topic, from their beginning.
func (s *source) assignAdded(ctx context.Context, l layout) error {
	added := make(offsets)
	for i := int32(len(s.partitions)); i < l.partitions; i++ { // only this goroutine changes the slice
		added[i] = firstOffset
	}
	if len(added) == 0 {
		return nil
	}
	return s.assign(ctx, added, nil)
}

func (s *source) Receive(ctx context.Context) ([]driver.Received, error) {
	for ctx.Err() == nil {
		if time.Since(s.checked) >= checkInterval {
			l, err := s.check(ctx)
			if err == nil {
				err = s.assignAdded(ctx, l)
			}
			if err != nil {
				return nil, err
			}
			s.checked = time.Now()
		}
		wait, cancel := context.WithDeadline(ctx, s.checked.Add(checkInterval))
		fetches := s.client.PollRecords(wait, s.window)
		cancel()
		if !s.allowsGaps {
			if err := s.checkGaps(ctx, fetches); err != nil {
				return nil, err
			}
		}
		if list, err := s.convert(fetches); err != nil || len(list) > 0 {
			return list, err
		}
	}
	return nil, ctx.Err()
}

// convert returns the messages of a poll, or the first error in it.
func (s *source) convert(fetches kgo.Fetches) (list []driver.Received, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list = make([]driver.Received, 0, fetches.NumRecords())
	fetches.EachPartition(func(f kgo.FetchTopicPartition) {
		if err == nil {
			err = s.fetchError(f.FetchPartition)
		}
		if err != nil {
			return
		}
		for _, r := range f.Records {
			p := s.partitions[f.Partition]
			p.read = kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}
			if !r.Attrs.IsControl() {
				list = append(list, s.track(p, r))
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return list, nil
}

// fetchError returns why the source cannot use a partition's part of a poll.
func (s *source) fetchError(f kgo.FetchPartition) error {
	if isOneOf(f.Err, context.Canceled, context.DeadlineExceeded) {
		return nil // the poll has ended
	}
	if f.Partition >= 0 && int(f.Partition) < len(s.partitions) {
		next := s.partitions[f.Partition].read.Offset
		_, truncated := errors.AsType[*kgo.ErrDataLoss](f.Err)
		switch {
		case truncated, len(f.Records) > 0 && f.Records[0].Offset < next:
			return s.positionLost(f.Partition, next, whyTruncated)
		case errors.Is(f.Err, kerr.OffsetOutOfRange):
			return s.positionLost(f.Partition, next, "the offset is outside the log")
		case len(f.Records) > 0 && min(f.Records[0].Offset, f.LogStartOffset) > next:
			// franz-go moves a first offset into the log's range without an error.
			return s.positionLost(f.Partition, next, whyRemoved)
		}
	}
	if f.Err != nil {
		return s.explain("fetch the records", f.Err)
	}
	return nil
}

// track returns a record's message, and notes that it is not acknowledged yet.
func (s *source) track(p *partition, r *kgo.Record) driver.Received {
	m := driver.Received{Message: driver.Message{Body: r.Value}, Tag: s.firstTag + uint64(len(s.unacked))}
	if s.id != (topicID{}) {
		m.Partition, m.Position = identify(p, r)
	}
	var err error
	if m.Headers, err = headersOf(r); err == nil && s.groupByKey {
		m.Headers = m.Headers.With(wire.HeaderGroup, groupOf(r.Key))
		err = m.Headers.Validate()
	}
	if err != nil {
		m.Unfit = fmt.Errorf("its key and headers do not fit: %w", err)
	}
	p.unacked++
	s.unacked = append(s.unacked, receipt{partition: p, next: p.read})
	return m
}

func (s *source) Acknowledge(ctx context.Context, list []driver.Received) error {
	if err := s.release(list); err != nil {
		return err
	}
	return s.commitProgress(ctx)
}

// Reject passes over a record. Kafka has no dead letters, but the record stays in the topic.
func (s *source) Reject(ctx context.Context, m driver.Received, _ error) error {
	return s.Acknowledge(ctx, []driver.Received{m})
}

// Locate implements driver.Locator.
func (s *source) Locate(m driver.Received) (where, skip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := m.Tag - s.firstTag
	if i >= uint64(len(s.unacked)) {
		return "a record of topic " + s.topic, ""
	}
	r := s.unacked[i]
	partition := slices.Index(s.partitions, r.partition)
	return fmt.Sprintf("offset %d of partition %d of topic %s", r.next.Offset-1, partition, s.topic), ""
}

// release advances the offsets up to the first unacknowledged message, because an offset covers everything before it.
func (s *source) release(list []driver.Received) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range list {
		i := m.Tag - s.firstTag
		if i >= uint64(len(s.unacked)) {
			return fmt.Errorf("message %d is not outstanding", m.Tag)
		}
		s.unacked[i].acked = true
	}
	for len(s.unacked) > 0 && s.unacked[0].acked {
		r := s.unacked[0]
		r.partition.acked = r.next
		r.partition.unacked--
		s.unacked, s.firstTag = s.unacked[1:], s.firstTag+1
	}
	return nil
}

// commitProgress commits the offsets before which every message is acknowledged.
func (s *source) commitProgress(ctx context.Context) error {
	s.committing.Lock()
	defer s.committing.Unlock()
	renew := time.Since(s.renewed) >= renewInterval
	due := make(offsets)
	s.mu.Lock()
	partitions := s.partitions
	for i, p := range partitions {
		if p.unacked == 0 {
			p.acked = p.read
		}
		if renew || p.acked != p.committed {
			due[int32(i)] = p.acked
		}
	}
	s.mu.Unlock()
	if err := s.commit(ctx, due); err != nil {
		return err
	}
	for i, o := range due {
		partitions[i].committed = o
	}
	if renew {
		s.renewed = time.Now()
	}
	return nil
}

// Probe also commits for an idle source.
func (s *source) Probe(ctx context.Context) (driver.Guarantee, error) {
	l, err := s.check(ctx)
	if err != nil {
		return driver.Guarantee{}, err
	}
	found, err := s.readConfigs(ctx, s.client)
	if err != nil {
		return driver.Guarantee{}, err
	}
	s.mu.Lock()
	s.leaderless = l.leaderless
	s.configs = found
	s.mu.Unlock()
	return s.Guarantee(), s.commitProgress(ctx)
}

func (s *source) Close() error {
	s.client.Close()
	return nil
}
