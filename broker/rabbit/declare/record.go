package declare

import (
	"context"
	"maps"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/host/wait"
)

// A binding, a dead-letter route and an alternate exchange work only while a client that made them has the
// permissions. A bind or a declare that matches therefore records its client too, if that could have made them. The
// request succeeds also if the control group cannot commit now, and RecordLater then records the client.

const (
	// recordInterval is the time between two attempts to record the clients of earlier requests.
	recordInterval = 2 * time.Second
	// unrecordedMax limits the declarations that wait for that.
	unrecordedMax = 10_000
)

// declaration is a client's bind or declare that has matched.
type declaration struct {
	client      string
	queue       uint64 // the uid of a queue with a dead-letter route, or 0
	alternateOf string // an exchange with an alternate exchange, or ""

	source, toQueue, toExchange, id string // of a binding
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
func (s *Scope) recordCreator(ctx context.Context, source string, b control.Binding) {
	s.record(ctx, declaration{
		client: s.Caller().Who.Name, source: source, toQueue: b.Queue, toExchange: b.Exchange, id: b.ID(),
	})
}

// recordSetter adds the client to those that have set a queue's dead-letter route.
func (s *Scope) recordSetter(ctx context.Context, queue uint64) {
	s.record(ctx, declaration{client: s.Caller().Who.Name, queue: queue})
}

func (s *Scope) record(ctx context.Context, d declaration) {
	if _, needed := s.lacksClient(d); needed && (s.lacksControlLeader() || d.record(ctx, s.admin()) != nil) {
		s.unrecorded.add(d, s.admin())
	}
}

func (d declaration) binding() control.Binding {
	key, filter := routing.SplitID(d.id)
	b := control.Binding{Queue: d.toQueue, Exchange: d.toExchange, Key: key, Types: routing.TypesOf(filter)}
	b.Match, b.Headers = filter.Parts()
	return b
}

// lacksClient reports whether the registry can record the client of a declaration, and has not. Unless the
// declaration is of a binding, it also returns the resource as it is.
func (d *Declarer) lacksClient(made declaration) (m *adminclient.Manifest, lacks bool) {
	d.Read(func(state *control.State) {
		switch {
		case made.source != "":
			b, found := findBinding(state, made.source, made.binding())
			lacks = found && state.AddsCreator(b, made.client)
		case made.alternateOf != "" && state.AddsAlternateSetter(made.alternateOf, made.client):
			e, _ := state.Exchange(made.alternateOf)
			m, lacks = adminclient.NewManifest(e.Kind, e.Metadata.Name, e.Spec), true
			m.Version = e.Metadata.ResourceVersion
		case made.queue != 0 && state.AddsSetter(made.queue, made.client):
			q, _ := state.QueueOf(made.queue)
			m, lacks = adminclient.NewManifest(q.Kind, q.Metadata.Name, q.Spec), true
			m.Version = q.Metadata.ResourceVersion
		}
	})
	return m, lacks
}

// record makes the binding or applies the resource again, as the client.
func (d declaration) record(ctx context.Context, r requester) error {
	ctx, cancel := context.WithTimeout(ctx, briefCatchUp)
	defer cancel()
	return r.call(ctx, func(api *adminclient.Client) (uint64, error) {
		m, needed := r.declarer.lacksClient(d) // another connection of the client may have come first
		switch {
		case !needed:
			return 0, nil
		case m == nil:
			response, err := api.Bind(ctx, d.source, []control.Binding{d.binding()}, adminclient.BindOptions{})
			return response.ResourceVersion, err
		}
		_, err := api.Apply(ctx, m, adminclient.ChangeOptions{Expected: &m.Version})
		return 0, err
	})
}

// RecordLater records the clients of earlier declarations, until ctx ends.
func (d *Declarer) RecordLater(ctx context.Context) {
	for wait.Sleep(ctx, recordInterval) {
		for made, r := range d.unrecorded.list() {
			if !d.CatchUp(ctx) { // a binding that was removed meanwhile must not be made again
				break
			}
			if err := made.record(ctx, r); err == nil || IsLasting(err) {
				d.unrecorded.remove(made)
			}
		}
	}
}
