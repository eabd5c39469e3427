package connector

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/internal/host/wait"
)

const (
	// partitionHashLength is the length of the part of a producer id that names a partition.
	partitionHashLength = 32
	// plainPatience is how long the producer of messages without a position tries to reconnect. Only its own resending
	// avoids duplicates of them.
	plainPatience = 5 * time.Second
)

// errRewind ends an attempt, so that a driver can read again what the queue has lost.
var errRewind = fmt.Errorf("connector: the queue has lost confirmed messages: %w", errDisconnected)

// partition is the producer of one partition. A message's position is its sequence.
//
// Each publish names the lowest position that is not settled as its Low, and the queue stores that with the message.
// After a crash, every position below the queue's low is therefore settled, and the queue itself recognises the repeats
// from there on. A refused message keeps the low from passing it.
//
// The producer's id is connector-UID-HASH. Three limits follow:
//
//   - Only messages within 1024 consecutive positions are in flight together, so a sparse selection moves more slowly.
//   - Rewinding the other broker stores nothing again. To read messages again, create the connector again.
//   - Each partition counts against the queue's limit of producers, until the connector is deleted.
type partition struct {
	id       string
	queue    string           // empty if it publishes to an exchange
	producer *client.Producer // nil between rounds
	opened   bool             // in this attempt
	compared bool             // see awaitComparison
	low      uint64           // as the queue reported it in this round
	next     uint64           // likewise
	before   uint64           // the queue's next sequence when this attempt began
	last     uint64           // the highest position received; without positions, the last sequence of this round

	confirmed uint64      // guarded by importer.mu; the highest sequence that the queue has had
	unsettled []*imported // guarded by importer.mu; from the lowest sequence that is not settled on
	outrun    bool        // guarded by importer.mu; without positions: a queue behind the exchange has higher sequences
}

// producerID returns the id of a partition's producer.
func (c *remote) producerID(name string) string {
	return fmt.Sprintf("%s-%x", c.id(), xxh3.HashString128(name).Bytes())
}

// partition returns a partition with its producer open.
func (s *importer) partition(ctx context.Context, name string) (*partition, error) {
	p := s.plain
	if name != "" {
		if p = s.partitions[name]; p == nil {
			p = &partition{id: s.c.producerID(name), queue: s.c.plan.queue}
			s.partitions[name] = p
		}
	}
	return p, s.open(ctx, p)
}

// open opens the partition's producer, unless it is open.
func (s *importer) open(ctx context.Context, p *partition) (err error) {
	if p.producer != nil {
		return nil
	}
	if p.queue == "" {
		return s.openRouted(ctx, p)
	}
	// A producer with positions ends with its stream, so nothing is sent after messages that the queue has lost.
	o := client.ProducerOptions{Want: s.c.plan.claim.evidence, ID: p.id, Window: sequenceWindow, Patience: -1}
	if p == s.plain {
		o.Patience, p.last = plainPatience, 0
	}
	s.c.used[p.id] = true
	if p.producer, err = s.client.Producer(ctx, p.queue, o); err != nil {
		return err
	}
	p.low, p.next = max(p.producer.Low(), 1), p.producer.Next()
	if !p.opened {
		p.opened, p.before = true, p.next
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p != s.plain && p.next <= p.confirmed {
		return errRewind
	}
	p.confirmed = p.next - 1
	return nil
}

// progress implements driver.Options.Stored.
func (s *importer) progress(ctx context.Context, name string) (driver.Progress, error) {
	p, err := s.partition(ctx, name)
	if err != nil {
		return driver.Progress{}, err
	}
	if route := s.c.plan.route; route.routed() {
		return s.reach.progress(route.producerID(s.c.o.UID, p.id))
	}
	return driver.Progress{Complete: p.low - 1, Highest: p.next - 1}, nil
}

// fenceOthers takes the producer ids again that the driver opened before it positioned its reader. Another instance of
// the connector may have taken them since. That instance must be unable to publish before this one receives anything.
func (s *importer) fenceOthers(ctx context.Context) error {
	if s.c.plan.route.routed() { // its fence has been open all the time
		return s.checkFence()
	}
	if len(s.partitions) > 0 {
		s.closeProducers(ctx)
	}
	for _, p := range s.partitions {
		if err := s.open(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// addLocked notes a message with a new sequence. It trims too, because unfit messages never reach lowestLocked.
func (p *partition) addLocked(m *imported, seq uint64) {
	m.seq, p.last, p.unsettled = seq, seq, append(p.unsettled, m)
	p.trimLocked()
}

// trimLocked drops the settled messages at the start of unsettled.
func (p *partition) trimLocked() {
	for len(p.unsettled) > 0 && p.unsettled[0].settled() {
		p.unsettled[0], p.unsettled = nil, p.unsettled[1:]
	}
}

// lowestLocked returns the lowest sequence that is not settled. There must be one.
func (p *partition) lowestLocked() uint64 {
	p.trimLocked()
	return p.unsettled[0].seq
}

// anyEnded reports whether a producer has lost its stream.
func (s *importer) anyEnded() bool {
	for _, p := range s.partitions {
		if p.producer != nil && p.producer.Ended() {
			return true
		}
	}
	return s.plain.producer.Ended()
}

// closeProducers waits for the outstanding answers, and closes all producers. Every message then has its answer.
func (s *importer) closeProducers(ctx context.Context) {
	late, done := wait.Outlast(ctx, drainTimeout)
	defer done()
	late, cancel := context.WithTimeout(late, closeTimeout)
	defer cancel()
	var all sync.WaitGroup
	end := func(p *partition) {
		if producer := p.producer; producer != nil {
			p.producer = nil
			all.Go(func() { _ = producer.Close(late) }) // each message's answer has the error
		}
	}
	end(s.plain)
	if s.fence != nil {
		end(s.fence)
	}
	for _, p := range s.partitions {
		end(p)
	}
	for _, p := range s.markers {
		end(p)
	}
	all.Wait()
}
