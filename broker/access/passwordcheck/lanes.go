package passwordcheck

import (
	"context"
	"sync"

	"weida/internal/host/wait"
)

// level says who shares a lane.
type level int

const (
	ofHostAndName level = iota
	ofName
	ofHost
	ofNode
)

type laneKey struct {
	level      level
	name, host string
	retried    bool
}

// lanes are locks that exist only while they are in use. The zero value is ready.
type lanes struct {
	mu    sync.Mutex
	byKey map[laneKey]*lane // guarded by mu
}

type lane struct {
	turn  chan struct{} // capacity 1; its senders are served in order
	users int           // guarded by lanes.mu; the holder and those who wait
}

// enter waits for the turn of a lane. It returns false if ctx ends first.
func (ls *lanes) enter(ctx context.Context, key laneKey) (leave func(), ok bool) {
	l := ls.join(key)
	if !wait.Acquire(ctx, l.turn) {
		ls.part(key, l)
		return nil, false
	}
	return func() {
		<-l.turn
		ls.part(key, l)
	}, true
}

func (ls *lanes) join(key laneKey) *lane {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.byKey == nil {
		ls.byKey = make(map[laneKey]*lane)
	}
	if ls.byKey[key] == nil {
		ls.byKey[key] = &lane{turn: make(chan struct{}, 1)}
	}
	ls.byKey[key].users++
	return ls.byKey[key]
}

func (ls *lanes) part(key laneKey, l *lane) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.users--
	if l.users == 0 {
		delete(ls.byKey, key)
	}
}
