package load

import (
	"context"
	"sync"
)

// gate lets workers take turns while the cluster is up and the load is not paused. A turn ends by itself soon after
// either changes.
type gate struct {
	mu      sync.Mutex // guards all other fields
	changed sync.Cond
	turn    turn
	down    context.CancelFunc // ends turn.up
	pause   context.CancelFunc // ends turn.unpaused
	closed  bool
	active  int // turns
}

// turn holds the contexts that limit one turn of one worker.
type turn struct{ up, unpaused context.Context }

func (g *gate) init() {
	g.changed.L = &g.mu
	g.turn.up, g.down = context.WithCancel(context.Background())
	g.down()
	g.Resume()
}

// update changes the gate's state and wakes all who wait for a change.
func (g *gate) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.changed.Broadcast()
}

// enter waits until a turn may start. It returns false when the gate is closed.
func (g *gate) enter() (turn, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for !g.closed {
		if g.turn.up.Err() == nil && g.turn.unpaused.Err() == nil {
			g.active++
			return g.turn, true
		}
		g.changed.Wait()
	}
	return turn{}, false
}

func (g *gate) leave() { g.update(func() { g.active-- }) }

// Up announces that the cluster is ready. No worker runs before the first call.
func (g *gate) Up() {
	g.update(func() { g.turn.up, g.down = context.WithCancel(context.Background()) })
}

// Down announces that the only node was killed.
func (g *gate) Down() { g.update(func() { g.down() }) }

// Pause waits until all sessions have ended, and lets no new one begin. It returns false if ctx ends first.
func (g *gate) Pause(ctx context.Context) bool {
	defer context.AfterFunc(ctx, func() { g.update(func() {}) })()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pause()
	for g.active > 0 && ctx.Err() == nil {
		g.changed.Wait()
	}
	return g.active == 0
}

// Resume ends a pause.
func (g *gate) Resume() {
	g.update(func() { g.turn.unpaused, g.pause = context.WithCancel(context.Background()) })
}

func (g *gate) close() {
	g.update(func() {
		g.closed = true
		g.pause()
	})
}
