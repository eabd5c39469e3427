package fsync

import (
	"sync"
	"time"
)

// Direct writes save processor time, and harm a device that has no requests to spare. Each log sends its next write as
// soon as the last one has ended, so the device's queue never empties. A flush round makes several requests one after
// the other, and each of them waits behind that whole queue. Buffered appends reach the device only within a round, and
// with one request for each log however many they are.

const (
	// A direct write that takes queuedAfter has waited in the device's queue.
	queuedAfter = 50 * time.Millisecond
	// It takes queuedMin slow writes or rounds in a row to show a limit. One file that hangs is not enough.
	queuedMin = 4
	// A pause lasts directPauseMin. It doubles if the next one follows within directPauseMax.
	directPauseMin = 10 * time.Second
	directPauseMax = 10 * time.Minute
	// A long round that takes slowPerFile for each file shows that the device is still the limit.
	slowPerFile = 300 * time.Microsecond
)

// directGate pauses direct writes while the device is the limit. It is safe for concurrent use.
//
// A pause goes on while rounds are slow.
type directGate struct {
	mu     sync.Mutex
	queued int           // direct writes in a row
	slow   int           // rounds in a row
	pause  time.Duration // the latest one
	until  time.Time
}

// open reports whether appends may be written directly.
func (g *directGate) open(now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !now.Before(g.until)
}

// limited reports whether the latest rounds show that the device is the limit.
func (g *directGate) limited() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.slow >= queuedMin
}

// wrote notes a direct write or a submission that has just ended. It reports whether a pause begins.
func (g *directGate) wrote(began, now time.Time) (pauses bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(began) < queuedAfter || now.Before(g.until) {
		g.queued = 0
		return false
	}
	g.queued++
	if g.queued < queuedMin {
		return false
	}
	g.pause = min(2*g.pause, directPauseMax)
	if now.Sub(g.until) > directPauseMax {
		g.pause = directPauseMin
	}
	g.queued, g.until = 0, now.Add(g.pause)
	return true
}

// flushed notes a shared round that has just ended. Several slow ones in a row extend a pause.
func (g *directGate) flushed(files int, took time.Duration, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if took < queuedAfter || took < time.Duration(files)*slowPerFile {
		g.slow = 0
		return
	}
	g.slow++
	if g.slow >= queuedMin && now.Before(g.until) && g.until.Sub(now) < directPauseMin {
		g.until = now.Add(directPauseMin)
	}
}
