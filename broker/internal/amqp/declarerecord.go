package amqp

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/internal/adminclient"
)

// A binding and a dead-letter route work only while a client that made them has the permissions. A bind or a declare
// that matches therefore records its client too, if that could have made them. The method succeeds also if the control
// group cannot commit now, and the listener then records the client later.

const (
	// recordInterval is the time between two attempts to record the clients of earlier methods.
	recordInterval = 2 * time.Second
	// unrecordedMax limits the declarations that wait for that.
	unrecordedMax = 10_000
)

// declaration is a client's bind or declare that has matched.
type declaration struct {
	client string
	queue  uint64 // the uid of a queue with a dead-letter route; 0 for a binding

	source, toQueue, toExchange, key string // of a binding
}

// unrecorded holds the declarations whose clients could not be recorded yet. The zero value is empty.
type unrecorded struct {
	mu      sync.Mutex
	waiting map[declaration]requester // guarded by mu
}

func (u *unrecorded) add(d declaration, r requester) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.waiting == nil {
		u.waiting = make(map[declaration]requester)
	}
	if len(u.waiting) < unrecordedMax {
		u.waiting[d] = r
	}
}

func (u *unrecorded) remove(d declaration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.waiting, d)
}

func (u *unrecorded) list() map[declaration]requester {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.waiting)
}

// recordCreator adds the client to the creators of a binding, if that exists.
func (c *connection) recordCreator(ctx context.Context, source string, b control.Binding) {
	c.record(ctx, declaration{
		client: c.caller.Who.Name, source: source, toQueue: b.Queue, toExchange: b.Exchange, key: b.Key,
	})
}

// recordSetter adds the client to those that have set a queue's dead-letter route.
func (c *connection) recordSetter(ctx context.Context, queue uint64) {
	c.record(ctx, declaration{client: c.caller.Who.Name, queue: queue})
}

func (c *connection) record(ctx context.Context, d declaration) {
	s := c.server
	if _, needed := s.lacksClient(d); needed && (s.lacksControlLeader() || d.record(ctx, c.admin()) != nil) {
		s.unrecorded.add(d, c.admin())
	}
}

func (d declaration) binding() control.Binding {
	return control.Binding{Queue: d.toQueue, Exchange: d.toExchange, Key: d.key}
}

// lacksClient reports whether the registry can record the client of a declaration, and has not. It also returns the
// declaration's queue, if that has one.
func (s *Server) lacksClient(d declaration) (q control.Queue, lacks bool) {
	s.o.Read(func(state *control.State) {
		if d.queue == 0 {
			b, found := findBinding(state, d.source, d.binding())
			lacks = found && state.AddsCreator(b, d.client)
		} else if lacks = state.AddsSetter(d.queue, d.client); lacks {
			q, _ = state.QueueOf(d.queue)
		}
	})
	return q, lacks
}

// record makes the binding or applies the queue again, as the client.
func (d declaration) record(ctx context.Context, r requester) error {
	ctx, cancel := context.WithTimeout(ctx, briefCatchUp)
	defer cancel()
	return r.call(ctx, func(api *adminclient.Client) (uint64, error) {
		q, needed := r.server.lacksClient(d) // another connection of the client may have come first
		switch {
		case !needed:
			return 0, nil
		case d.queue == 0:
			response, err := api.Bind(ctx, d.source, []control.Binding{d.binding()}, adminclient.BindOptions{})
			return response.ResourceVersion, err
		}
		unchanged := adminclient.ChangeOptions{Expected: &q.Metadata.ResourceVersion}
		_, err := api.Apply(ctx, adminclient.NewManifest(control.KindQueue, q.Metadata.Name, q.Spec), unchanged)
		return 0, err
	})
}

// recordLater records the clients of earlier declarations, until the server closes.
func (s *Server) recordLater() {
	ticker := time.NewTicker(recordInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-s.ctx.Done():
			return
		}
		for d, r := range s.unrecorded.list() {
			if !s.o.CatchUp(s.ctx) { // a binding that was removed meanwhile must not be made again
				break
			}
			if err := d.record(s.ctx, r); err == nil || isLasting(err) {
				s.unrecorded.remove(d)
			}
		}
	}
}

// isLasting reports whether an error of requester.call would occur again.
func isLasting(err error) bool {
	e, ok := errors.AsType[*frame.Error](err)
	return ok && e.Code != frame.ResourceError
}
