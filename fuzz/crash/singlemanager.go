package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// managedQueue says what a manager does with the queues of a name.
type managedQueue struct {
	name       string
	durability string
	limits     bool // limits are set, changed and removed
	purges     bool
	recreate   bool // the queue is deleted and created again
}

// managedQueues are the queues of a single node.
var managedQueues = []managedQueue{
	{name: "steady", durability: "flushed"},
	{name: "written", durability: "written", purges: true},
	{name: "purged", durability: "flushed", purges: true},
	{name: "limited", durability: "flushed", limits: true},
	{name: "recreated", durability: "flushed", recreate: true, purges: true},
	{name: "recreated-limited", durability: "flushed", recreate: true, limits: true},
}

// manager is the only worker that creates, changes, purges and deletes the queues of its name.
type manager struct {
	managedQueue
	r     *single
	slot  load.Slot
	rng   *rand.Rand
	steps int // until the next deletion
}

// step reads the resource and makes the next change.
func (g *manager) step(ctx context.Context, rng *rand.Rand) {
	g.rng = rng
	now, err := g.r.lookup(ctx, g.name)
	if err != nil {
		return
	}
	q := g.slot.Current()
	switch {
	case q != nil && (now == nil || now.UID != q.UID): // it is gone
		g.slot.Clear()
	case now == nil:
		if g.slot.Idle() {
			g.create(ctx)
		}
	case now.Deleting:
		if q != nil {
			q.StopProducers()
		}
	case q == nil:
		if now.Observed == now.Generation && g.serves(ctx) {
			g.slot.Assign(checker.Queue{Name: g.name, UID: now.UID}, wants(now.Spec.Durability), 0)
			g.steps = 3 + g.rng.IntN(20)
		}
	default:
		g.change(ctx, q.Queue, now)
	}
}

// wants lists the evidence that messages ask of a queue, each as often as its share.
func wants(durability string) []wire.Want {
	list := append(slices.Repeat([]wire.Want{wire.Stored(wire.Written)}, 6), wire.Accepted())
	if durability == "flushed" {
		list = append(list, slices.Repeat([]wire.Want{wire.Stored(wire.Flushed)}, 3)...)
	}
	return list
}

// serves reports whether the queue accepts clients, which it does soon after its resource is ready.
func (g *manager) serves(ctx context.Context) bool {
	c, err := g.r.cluster.Dial(ctx)
	if err != nil {
		return false
	}
	defer c.Close()
	return c.Unsubscribe(ctx, g.name, "nobody") == nil
}

func (g *manager) create(ctx context.Context) {
	want := checker.Spec{Durability: g.durability}
	if g.recreate && g.rng.IntN(2) == 0 {
		want.Durability = "written"
	}
	if g.limits {
		g.randomLimits(&want.Limits)
	}
	verb := checker.Apply
	var expected *uint64
	switch g.rng.IntN(3) {
	case 0:
		verb = checker.Create
	case 1:
		expected = new(uint64)
	}
	g.mutate(ctx, verb, want, expected)
}

func (g *manager) randomLimits(s *checker.Limits) {
	some := func(low, high uint64) uint64 {
		if g.rng.IntN(2) == 0 {
			return 0
		}
		return low + g.rng.Uint64N(high-low)
	}
	s.Messages, s.Bytes, s.MessageBytes = some(20, 200), some(50_000, 500_000), some(300, 100_000)
	if s.Bytes > 0 {
		s.MessageBytes = min(s.MessageBytes, s.Bytes/2) // a message that could never fit is refused as a spec
	}
}

// change makes a random change to an existing queue. Some of the changes must be refused.
func (g *manager) change(ctx context.Context, q checker.Queue, now *checker.Resource) {
	g.steps--
	stale, current := now.Version-1, now.Version
	switch v := g.rng.IntN(100); {
	case g.recreate && g.steps < 0:
		var expected *uint64
		if v < 30 {
			expected = &current
		}
		g.mutate(ctx, checker.Delete, checker.Spec{}, expected)
	case v < 4:
		want := checker.Spec{Durability: now.Spec.Durability, Limits: checker.Limits{Messages: 1}}
		g.mutate(ctx, checker.Apply, want, &stale)
	case v < 8:
		g.mutate(ctx, checker.Create, now.Spec, nil)
	case v < 12:
		g.mutate(ctx, checker.Apply, now.Spec, nil)
	case v < 16:
		g.mutate(ctx, checker.Delete, checker.Spec{}, &stale)
	case v < 40 && g.limits:
		want := checker.Spec{Durability: now.Spec.Durability}
		g.randomLimits(&want.Limits)
		var expected *uint64
		if g.rng.IntN(2) == 0 {
			expected = &current
		}
		g.mutate(ctx, checker.Apply, want, expected)
	case v < 30 && g.purges:
		g.purge(ctx, q)
	}
}

// mutate requests one change and records its result.
func (g *manager) mutate(ctx context.Context, do checker.Do, want checker.Spec, expected *uint64) {
	ref := g.r.history.Ref()
	g.r.history.Note(&checker.Change{
		Ref: ref, Name: g.name, Do: do, Durability: want.Durability, Limits: want.Limits, Expected: expected,
	})
	now, err := g.request(ctx, do, want, adminclient.ChangeOptions{Expected: expected})
	e := &checker.Changed{Ref: ref, Fate: checker.Unknown}
	refused, answered := errors.AsType[*adminclient.Error](err)
	switch {
	case err == nil:
		e.Fate = checker.Done
		e.Resource = resourceOf(now)
		e.UID = now.Metadata.UID
	case answered && refused.Code != wire.MutationIndeterminate:
		e.Fate = checker.Refused
		e.Resource = resourceOf(refused.Now)
		e.Code = refused.Code
	}
	g.r.history.Note(e)
}

func (g *manager) request(ctx context.Context, do checker.Do, want checker.Spec, o adminclient.ChangeOptions) (
	*adminclient.Resource, error,
) {
	ctx = adminclient.WithConsent(ctx)
	api, manifest := g.r.node.API, adminclient.NewManifest(control.KindQueue, g.name, want)
	if do == checker.Delete {
		drain := time.Duration(g.rng.IntN(400)) * time.Millisecond
		return api.Delete(ctx, control.KindQueue, g.name, adminclient.DeleteOptions{ChangeOptions: o, Drain: &drain})
	}
	if do == checker.Create {
		return api.Create(ctx, manifest, o)
	}
	return api.Apply(ctx, manifest, o)
}

func (g *manager) purge(ctx context.Context, q checker.Queue) {
	c, err := g.r.cluster.Dial(ctx)
	if err != nil {
		load.NoteError(g.r.history, q, "connect to purge", err)
		return
	}
	defer c.Close()
	ref := g.r.history.Ref()
	g.r.history.Note(&checker.Purge{Ref: ref, Queue: q})
	p, err := c.Purge(ctx, q.Name)
	e := &checker.Purged{Ref: ref, Fate: checker.Done, Count: p.Count, Left: p.Left}
	if err != nil {
		e.Fate = checker.Unknown
	}
	g.r.history.Note(e)
	load.NoteError(g.r.history, q, "purge", err)
}

// lookup reads and records the resource of a name, which is nil if there is none.
func (r *single) lookup(ctx context.Context, name string) (*checker.Resource, error) {
	found, err := r.node.API.Get(ctx, control.KindQueue, name)
	if err != nil && !testbed.NotFound(err) {
		return nil, err
	}
	now := resourceOf(found)
	r.history.Note(&checker.Lookup{Name: name, Resource: now})
	return now, nil
}

func resourceOf(r *adminclient.Resource) *checker.Resource {
	if r == nil || r.Metadata.UID == 0 { // a deletion that left nothing has no uid
		return nil
	}
	m := r.Metadata
	return &checker.Resource{
		UID: m.UID, Generation: m.Generation, Version: m.ResourceVersion, Observed: r.Status.ObservedGeneration,
		Spec: adminclient.As[struct{ Spec checker.Spec }](r).Spec, Phase: string(r.Status.Phase),
		Deleting: m.DeletionTimestamp != 0, DrainUntil: m.DrainUntil, Destroying: r.Status.Destroying,
	}
}
