//go:build full

package compat

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"

	"weida/broker/client"
)

// messageID names a message of a producer with an id.
type messageID struct {
	producer string
	seq      uint64
}

const (
	// cliProducer is the producer id of the released command line, whose bodies are lines.
	cliProducer = "cli"
	// tracedProducer is the producer id of the messages that have traceHeader, a delay and a time to live.
	tracedProducer = "traced"
)

// loadLengths are the body lengths of the load, in turn. Those above 64 KiB get a file of their own.
var loadLengths = []int{100, 0, 3000, 64 << 10, 20, 64<<10 + 1, 700, 1, 300_000, 50, 9000}

func (id messageID) body() []byte {
	switch id.producer {
	case cliProducer, groupedProducer:
		return fmt.Appendf(nil, "line %d", id.seq)
	case bulkProducer:
		return body(id.producer, id.seq, snapshotBytes)
	}
	return body(id.producer, id.seq, loadLengths[id.seq%uint64(len(loadLengths))])
}

// ledger compares what one queue confirmed with what it delivers. Any goroutine may use it.
type ledger struct {
	t     *testing.T
	queue string

	mu        sync.Mutex
	offsets   map[messageID]uint64 // from confirmations and deliveries
	messages  map[uint64]messageID // the reverse
	confirmed map[messageID]bool
	delivered map[messageID]bool
	settled   map[uint64]bool // offsets whose accept was answered
}

func newLedger(t *testing.T, queue string) *ledger {
	return &ledger{
		t: t, queue: queue, offsets: map[messageID]uint64{}, messages: map[uint64]messageID{},
		confirmed: map[messageID]bool{}, delivered: map[messageID]bool{}, settled: map[uint64]bool{},
	}
}

// locate checks that a message has one offset and an offset has one message. The caller holds mu.
func (l *ledger) locate(id messageID, offset uint64) {
	if other, ok := l.offsets[id]; ok && other != offset {
		l.t.Errorf("%s: %v is at offsets %d and %d", l.queue, id, other, offset)
	}
	if other, ok := l.messages[offset]; ok && other != id {
		l.t.Errorf("%s: offset %d holds %v and %v", l.queue, offset, other, id)
	}
	l.offsets[id], l.messages[offset] = offset, id
}

// confirm records an ok. offset is nil if the answer had none.
func (l *ledger) confirm(id messageID, offset *uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed[id] = true
	if offset != nil {
		l.locate(id, *offset)
	}
}

// deliver reads a delivery's body and records it. An error means that the body was cut off.
func (l *ledger) deliver(d *client.Delivery) error {
	data, err := io.ReadAll(d.Body())
	if err != nil {
		return err
	}
	if d.Producer == tracedProducer && !slices.Equal(d.Headers, traceHeader) {
		l.t.Errorf("%s: offset %d has the headers %q", l.queue, d.Offset, d.Headers)
	}
	l.receive(messageID{d.Producer, d.Seq}, d.Offset, data)
	return nil
}

// receive records a delivery.
func (l *ledger) receive(id messageID, offset uint64, data []byte) {
	if !bytes.Equal(data, id.body()) {
		l.t.Errorf("%s: %v has another body, of %d bytes: %.60q", l.queue, id, len(data), data)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.settled[offset] {
		l.t.Errorf("%s: offset %d was settled and is delivered again", l.queue, offset)
	}
	l.locate(id, offset)
	l.delivered[id] = true
}

func (l *ledger) settle(offset uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settled[offset] = true
}

// totals returns the numbers of confirmed and of delivered messages.
func (l *ledger) totals() (confirmed, delivered int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.confirmed), len(l.delivered)
}

// checkComplete expects that the confirmed and the delivered messages are the same, in each producer's order.
func (l *ledger) checkComplete() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.confirmed {
		if !l.delivered[id] {
			l.t.Errorf("%s: %v was confirmed and never delivered", l.queue, id)
		}
	}
	for id := range l.delivered {
		if !l.confirmed[id] {
			l.t.Errorf("%s: %v was delivered and never confirmed", l.queue, id)
		}
		if before, ok := l.offsets[messageID{id.producer, id.seq - 1}]; ok && before > l.offsets[id] {
			l.t.Errorf("%s: %v is stored before its predecessor", l.queue, id)
		}
	}
}
