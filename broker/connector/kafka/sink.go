package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
	"weida/internal/host/wait"
)

const (
	// requestBytesMax is the default of a broker's socket.request.max.bytes. A broker disconnects at a larger request.
	requestBytesMax = 100 << 20
	// roundBytesMax is the default of max.message.bytes, which limits a batch.
	roundBytesMax   = 1 << 20
	roundRecordsMax = 10_000
	batchOverhead   = 61
	// slowestUpload, in bytes a second, extends the timeout of a large round.
	slowestUpload = 256 << 10
)

var codecs = map[string]kgo.CompressionCodec{
	"": kgo.SnappyCompression(), "snappy": kgo.SnappyCompression(), "none": kgo.NoCompression(),
	"gzip": kgo.GzipCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// sink produces in rounds: it sends the waiting messages together, and waits for all answers.
//
// Kafka refuses a whole batch because of one record, and franz-go then fails the partition's later records too. The
// sink sends those again in halves, until a refused record is alone. No later round has begun, so the order is kept.
type sink struct {
	*conn
	guarantee  driver.Guarantee
	partitions int32 // at the latest check; only OpenSink and Probe use it
	roundBytes atomic.Int64
	stop       context.CancelFunc
	stopped    chan struct{}
	wake       chan struct{}

	mu      sync.Mutex
	waiting []outgoing
	err     error // ends the sink
}

type outgoing struct {
	record *kgo.Record
	size   int
	done   func(error)
}

// OpenSink connects and reads the topic's configs.
func (r *remote) OpenSink(ctx context.Context, o driver.Options) (driver.Sink, error) {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(r.topic), kgo.ManualFlushing(), kgo.MaxBufferedRecords(2 * roundRecordsMax),
		kgo.RecordRetries(requestRetries), kgo.ProducerBatchCompression(codecs[r.compression], kgo.NoCompression()),
		// A round's records without a key go to one or two partitions. Each further partition costs the brokers a produce
		// request and the fetches of its followers.
		kgo.RecordPartitioner(kgo.UniformBytesPartitioner(roundBytesMax, true, true, nil)),
		// The broker decides what is too large: its limit applies after compression, and can change.
		kgo.BrokerMaxWriteBytes(requestBytesMax), kgo.ProducerBatchMaxBytes(requestBytesMax),
	}
	if r.leaderAck {
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	}
	c, l, err := r.connect(ctx, o, opts...)
	if err != nil {
		return nil, err
	}
	s := &sink{conn: c, partitions: l.partitions, stopped: make(chan struct{}), wake: make(chan struct{}, 1)}
	if s.guarantee, err = s.inspect(ctx, l); err != nil {
		c.client.Close()
		return nil, err
	}
	ctx, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	go s.run(ctx)
	return s, nil
}

func (s *sink) Guarantee() driver.Guarantee { return s.guarantee }

func (s *sink) Probe(ctx context.Context) (driver.Guarantee, error) {
	l, err := s.check(ctx)
	if err != nil {
		return driver.Guarantee{}, err
	}
	if l.partitions != s.partitions { // franz-go would hash the keys with the old count for up to a minute
		s.partitions = l.partitions
		s.client.ForceMetadataRefresh()
	}
	return s.inspect(ctx, l)
}

func (s *sink) inspect(ctx context.Context, l layout) (driver.Guarantee, error) {
	c, err := s.readSinkConfigs(ctx, l)
	if err != nil {
		return driver.Guarantee{}, err
	}
	limit := roundBytesMax
	if n := c.number(configMaxBytes); n > 0 {
		limit = min(limit, n)
	}
	s.roundBytes.Store(int64(limit - batchOverhead))
	return s.sinkGuarantee(l, c), nil
}

// Send does not block. The connector's window bounds the waiting messages.
func (s *sink) Send(_ context.Context, m driver.Sent, done func(error)) error {
	record := recordOf(m)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	s.waiting = append(s.waiting, outgoing{record, sizeOf(record), done})
	wait.Notify(s.wake)
	return nil
}

func (s *sink) Close() error {
	s.stop()
	<-s.stopped
	s.client.Close()
	return nil
}

func (s *sink) run(ctx context.Context) {
	defer close(s.stopped)
	var err error
	for err == nil {
		if round := s.nextRound(); len(round) > 0 {
			err = s.deliver(ctx, round)
			clear(round)
			continue
		}
		if !wait.For(ctx, s.wake) {
			err = kgo.ErrClientClosed
		}
	}
	s.mu.Lock()
	rest := s.waiting
	s.waiting, s.err = nil, err
	s.mu.Unlock()
	failAll(rest, err)
}

func failAll(list []outgoing, err error) {
	for _, m := range list {
		m.done(err)
	}
}

// nextRound takes as many waiting messages as fit in one batch, and at least one if there is any.
func (s *sink) nextRound() []outgoing {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, free := 0, int(s.roundBytes.Load())
	for n < min(len(s.waiting), roundRecordsMax) && (n == 0 || s.waiting[n].size <= free) {
		free -= s.waiting[n].size
		n++
	}
	round := s.waiting[:n:n]
	s.waiting = s.waiting[n:]
	return round
}

// deliver calls done for every message of the round. Its error ends the sink.
func (s *sink) deliver(ctx context.Context, round []outgoing) error {
	results, err := s.produce(ctx, round)
	if err != nil {
		failAll(round, err)
		return err
	}
	var refused []outgoing
	for i, m := range round {
		switch result := results[i]; {
		case result == nil:
			m.done(nil)
		case !isOneOf(result, kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord):
			if err == nil {
				err = s.explain("write the records", result)
			}
			m.done(err)
		case len(round) == 1:
			m.done(s.unfit(m.record, result))
		default:
			refused = append(refused, m)
		}
	}
	for _, half := range [][]outgoing{refused[:len(refused)/2], refused[len(refused)/2:]} {
		if err != nil {
			failAll(half, err)
		} else if len(half) > 0 {
			err = s.deliver(ctx, half)
		}
	}
	return err
}

func (s *sink) unfit(r *kgo.Record, cause error) error {
	if errors.Is(cause, kerr.InvalidRecord) {
		return &driver.UnfitError{Err: fmt.Errorf(
			"topic %s refuses the record (a compacted topic needs the header %s): %w", s.topic, driver.HeaderKey, clause{cause})}
	}
	return &driver.UnfitError{Err: fmt.Errorf(
		"a record with a body of %d bytes is too large for topic %s (see its %s): %w",
		len(r.Value), s.topic, configMaxBytes, clause{cause})}
}

// produce sends a round and returns the result of each message. After an error, any of them may have been written.
func (s *sink) produce(ctx context.Context, round []outgoing) ([]error, error) {
	results, records, size := make([]error, len(round)), make([]kgo.Record, len(round)), 0
	var answers sync.WaitGroup
	answers.Add(len(round))
	for i, m := range round {
		size += m.size
		records[i] = *m.record // franz-go fills in the record, and it may be sent again
		s.client.Produce(ctx, &records[i], func(_ *kgo.Record, err error) {
			results[i] = err
			answers.Done()
		})
	}
	deadline := time.Now().Add(requestTimeout + time.Duration(size/slowestUpload)*time.Second)
	for {
		wait, cancel := context.WithTimeout(ctx, checkInterval)
		err := s.client.Flush(wait)
		cancel()
		if err == nil {
			answers.Wait()
			s.confirmed.add(s.id, records, results)
			return results, nil
		}
		if _, err := s.check(ctx); err != nil {
			return nil, err
		}
		if time.Now().After(deadline) {
			return nil, &driver.Error{
				Reason: driver.Unreachable, Err: fmt.Errorf("topic %s did not confirm the records in time", s.topic),
				Advice: "check the brokers, the topic's in-sync replicas and the user's quota",
			}
		}
	}
}
