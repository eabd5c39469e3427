package gateway

import (
	"container/list"
	"context"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/host/memory"
)

// producerKey says which requests can use a producer.
type producerKey struct {
	connection *connection
	to         Destination
	id         string
}

// producer serves one request or one share at a time, so a slow body delays no other request. The producers of one id
// have the option Shared, so they do not fence each other, on this node or across nodes.
type producer struct {
	*client.Producer
	key      producerKey
	lastUsed time.Time // guarded by Gateway.mu

	messages, largest int // the most of any request so far; largest is a message's size in memory
}

// MessageCost is about how many bytes a message of a request takes in memory, beyond its body and headers.
const MessageCost = 512

// carry notes a request.
func (p *producer) carry(r *Request) {
	for i := range r.Messages {
		p.note(len(r.Messages), len(r.Messages[i].Body))
	}
	if r.Upload != nil {
		p.note(1, pieceBytes)
	}
}

// note notes a number of concurrent messages, and the size of one. A producer keeps the buffers that it needed.
func (p *producer) note(messages, size int) {
	p.messages, p.largest = max(p.messages, messages), max(p.largest, min(size, pieceBytes))
}

// What a client.Producer keeps at most, in bytes: of each message that was in its window, and to send a large body.
const (
	slotBytes  = 4 << 10
	pieceBytes = 256 << 10
)

// buffers estimates the bytes that the producer keeps: its window's slots, and what it writes from.
func (p *producer) buffers() int {
	return p.messages*(MessageCost+min(p.largest, slotBytes)) + min(p.messages*p.largest, pieceBytes)
}

func producerOf(e *list.Element) *producer {
	p, _ := e.Value.(*producer) // the list holds nothing else
	return p
}

// abort ends the producer at once. When it returns, every message has its result.
func (p *producer) abort() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = p.Close(ended) // the results say what became of the messages
}

// takeProducer returns an idle producer, or opens one. The request must keep or abort it. defaultWant says that
// the request names no evidence.
func (g *Gateway) takeProducer(
	ctx context.Context, key producerKey, defaultWant bool,
) (_ *producer, reused bool, _ error) {
	if p := g.takeIdle(key); p != nil {
		if !defaultWant || !p.DefaultWantExpired() {
			return p, true, nil
		}
		p.abort()
	}
	// Each message names its evidence. The gateway reconnects by itself, because only it knows what may be resent.
	open := key.connection.client.Producer
	o := client.ProducerOptions{Want: wire.Accepted(), ID: key.id, Shared: key.id != "", Patience: -1}
	if key.to.Exchange {
		open, o.Want, o.Window = key.connection.client.ExchangeProducer, wire.Want{}, Window
	}
	p, err := open(ctx, key.to.Name, o)
	if err != nil {
		return nil, false, err
	}
	return &producer{Producer: p, key: key}, false, nil
}

// takeIdle returns the idle producer of a key that was used last, or nil.
func (g *Gateway) takeIdle(key producerKey) *producer {
	g.mu.Lock()
	defer g.mu.Unlock()
	if idle := g.producers[key]; len(idle) > 0 {
		return g.takeLocked(idle[len(idle)-1])
	}
	return nil
}

// takeLocked removes a producer from the idle ones.
func (g *Gateway) takeLocked(e *list.Element) *producer {
	p := producerOf(e)
	g.idle.Remove(e)
	g.idleBytes -= p.buffers()
	idle := g.producers[p.key]
	i := slices.Index(idle, e)
	if g.producers[p.key] = slices.Delete(idle, i, i+1); len(idle) == 1 {
		delete(g.producers, p.key)
	}
	return p
}

// keepProducer keeps a producer whose messages all have their results.
func (g *Gateway) keepProducer(p *producer) {
	g.mu.Lock()
	evicted := g.keepLocked(p)
	g.mu.Unlock()
	abortAll(evicted)
}

// keepLocked adds an idle producer. It returns those that exceed the limits, which the caller must abort.
func (g *Gateway) keepLocked(p *producer) (evicted []*producer) {
	p.lastUsed = time.Now()
	g.producers[p.key] = append(g.producers[p.key], g.idle.PushBack(p))
	g.idleBytes += p.buffers()
	for g.idle.Len() > IdleProducersMax || int64(g.idleBytes) > g.o.Memory.Part(memory.IdleProducersDivisor) {
		evicted = append(evicted, g.takeLocked(g.idle.Front()))
	}
	return evicted
}

func abortAll(producers []*producer) {
	for _, p := range producers {
		p.abort()
	}
}

// dropProducers ends the idle producers of a key. When one has failed, the others would fail for the same reason.
func (g *Gateway) dropProducers(key producerKey) {
	var dropped []*producer
	g.mu.Lock()
	for _, e := range slices.Clone(g.producers[key]) {
		dropped = append(dropped, g.takeLocked(e))
	}
	g.mu.Unlock()
	abortAll(dropped)
}
