package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/access"
	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/mover"
	"weida/broker/wire"
)

const (
	// moveReconnect is how long a mover's producer looks for the target's leader before the mover reports trouble.
	moveReconnect = 8 * time.Second
	// moveReconnectExclusive is the same for an exclusive queue, which gets no other leader.
	moveReconnectExclusive = 3 * time.Second
)

// moverClient is the client of this node that all its movers share. It exists while one of them uses it.
type moverClient struct {
	options func() client.Options

	mu    sync.Mutex
	users int            // guarded by mu
	c     *client.Client // guarded by mu; nil until it is needed
}

func (s *moverClient) acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users++
}

func (s *moverClient) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users--; s.users == 0 && s.c != nil {
		s.c.Close()
		s.c = nil
	}
}

// get is called between acquire and release.
func (s *moverClient) get(ctx context.Context) (_ *client.Client, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		o := s.options()
		o.OnBehalfOf = access.MoverKey
		s.c, err = client.Dial(ctx, o)
	}
	return s.c, err
}

// movePort implements mover.Port. It reaches the target through this node, which forwards to the target's leader.
type movePort struct {
	*engine.Queue // for Ask
	registry      *registry.Registry
	catchUp       func(context.Context) bool
	isFull        func(context.Context, control.Exclusive) bool
	skip          func(uid uint64) bool
	awaitRoutes   func(string)
	client        *moverClient
	dials         moveDials
	stalls        map[uint64]*atomic.Int32 // how often each target has exceeded its time, by uid
}

func (ms *Movers) newPort(q *engine.Queue) *movePort {
	p := &movePort{
		Queue: q, registry: ms.registry, catchUp: ms.catchUp, isFull: ms.isFull, skip: ms.skip, client: &ms.client,
		awaitRoutes: ms.awaitRoutes, stalls: make(map[uint64]*atomic.Int32),
	}
	p.dials = moveDials{open: p.open, byUID: make(map[uint64]*moveDial)}
	return p
}

// Registry implements mover.Port.
func (p *movePort) Registry(f func(*control.State)) { p.registry.ReadNewest(f) }

// AwaitRoutes lets the mover route dead letters by the same bindings as a publisher.
func (p *movePort) AwaitRoutes(exchange string) { p.awaitRoutes(exchange) }

// CatchUp lets the mover drop unroutable messages.
func (p *movePort) CatchUp(ctx context.Context) bool { return p.catchUp(ctx) }

// RequesterIsFull lets the mover hold back the replies to a requester that does not read.
func (p *movePort) RequesterIsFull(ctx context.Context, requester control.Exclusive) bool {
	return p.isFull(ctx, requester)
}

// Skip lets the mover leave out an exclusive queue that does not answer.
func (p *movePort) Skip(uid uint64) (noted bool) { return p.skip(uid) }

// Open implements mover.Port.
func (p *movePort) Open(ctx context.Context, t mover.Target) (mover.Stream, *wire.Error) {
	if !t.Impatient {
		p.dials.discard(t.UID) // the new producer would fence that one
		stream, err := p.open(ctx, t)
		if err != nil {
			return nil, err
		}
		return stream, nil
	}
	stream, err := p.dials.try(ctx, t)
	if err != nil {
		return nil, err
	}
	if p.stalls[t.UID] == nil {
		p.stalls[t.UID] = new(atomic.Int32)
	}
	return &impatientStream{moveStream: stream, stalls: p.stalls[t.UID]}, nil
}

// open may be called from any goroutine.
func (p *movePort) open(ctx context.Context, t mover.Target) (*moveStream, *wire.Error) {
	c, err := p.client.get(ctx)
	if err != nil {
		return nil, moveError(err)
	}
	o := client.ProducerOptions{Want: t.Want, ID: t.Producer, UID: t.UID, Window: queue.MoveMax, Patience: moveReconnect}
	o.Want.Persistence = wire.Written // each message states the whole want
	p.registry.ReadNewest(func(s *control.State) {
		if q, _ := s.QueueOf(t.UID); q.Spec.IsExclusive() {
			o.Patience = moveReconnectExclusive
		}
	})
	producer, err := c.Producer(ctx, t.Name, o)
	if err != nil {
		return nil, moveError(err)
	}
	return &moveStream{client: c, producer: producer, target: t}, nil
}

// moveStream implements mover.Stream.
type moveStream struct {
	client   *client.Client
	producer *client.Producer
	target   mover.Target
	results  []chan *wire.Error // one per Send since the last Flush
	failed   *wire.Error        // a Send was not taken, so the later ones are left out
}

// Next implements mover.Stream.
func (s *moveStream) Next() uint64 { return s.producer.Next() }

// Low returns the lowest sequence that the target remembered when the stream was opened.
func (s *moveStream) Low() uint64 { return s.producer.Low() }

// Send implements mover.Stream.
func (s *moveStream) Send(ctx context.Context, m mover.Message) {
	result := make(chan *wire.Error, 1)
	s.results = append(s.results, result)
	if s.failed == nil {
		message := client.Message{
			Seq: m.Seq, Low: m.Low, Want: s.target.Want, Headers: m.Headers, TTL: m.TTL, Body: m.Body, Length: m.Length,
			Delay: m.Delay,
		}
		s.failed = moveError(s.producer.Send(ctx, message, func(r client.Result) {
			if r.Outcome != client.OK && r.Err == nil {
				r.Err = &wire.Error{Code: wire.ConnectionLost}
			}
			result <- r.Err
		}))
	}
	if s.failed != nil {
		result <- s.failed
	}
}

// Flush implements mover.Stream.
func (s *moveStream) Flush(ctx context.Context) []*wire.Error {
	defer context.AfterFunc(ctx, s.Close)() // which answers every message
	list := make([]*wire.Error, len(s.results))
	for i, result := range s.results {
		list[i] = <-result
	}
	s.results = nil
	return list
}

// Room implements mover.Stream.
func (s *moveStream) Room(ctx context.Context) (messages, bytes uint64, _ *wire.Error) {
	inventory, err := s.client.Inventory(ctx, s.target.Name, client.InventoryOptions{UID: s.target.UID})
	for _, offsets := range inventory.Offsets {
		messages += offsets.Count
	}
	return messages, inventory.Bytes, moveError(err)
}

// ReadHistory describes the target's history for the Mover.
func (s *moveStream) ReadHistory(ctx context.Context, into *capacity.Contents) *wire.Error {
	h, err := s.client.History(ctx, s.target.Name, "")
	into.History = *status.HistoryOf(h.HistoryInfo, h.Readers, time.Now())
	return moveError(err)
}

// BodyBytes returns the size of the target's messages without their headers, for the Mover.
func (s *moveStream) BodyBytes(ctx context.Context) (n uint64, known bool) {
	var d status.QueueInfo
	info, err := s.client.QueueInfo(ctx, s.target.Name)
	if err == nil {
		err = json.Unmarshal([]byte(info.Description), &d)
	}
	return d.BodyBytes, err == nil
}

// Close implements mover.Stream. It does not wait for answers.
func (s *moveStream) Close() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.producer.Close(ctx) // the move under way repeats what has no answer
}

// moveError gives an error of the client a code.
func moveError(err error) *wire.Error {
	if coded, ok := errors.AsType[*wire.Error](err); ok || err == nil {
		return coded
	}
	return &wire.Error{Code: wire.ConnectionLost, Detail: err.Error()}
}
