// Package clocks compares a node's wall clock with those of its peers, so that one wrong clock decides nothing.
//
// The cluster's time of day is the median of the nodes' clocks. An even number of clocks has two medians, and a
// reading of a peer is uncertain by its round trip. [Set.Earliest] and [Set.Latest] therefore give a range. A span that
// begins at Latest and ends at Earliest is never too long, if at most one clock is wrong and there are two or more.
package clocks

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
)

// Tolerance is the largest difference between two clocks that counts as agreement.
const Tolerance = status.ClockTolerance

// Set holds this node's clocks, and the last reading of each peer's wall clock. A reading advances with this node's
// monotonic clock. Any goroutine may call the methods.
type Set struct {
	monotonic, wall func() time.Time
	epoch           time.Time // on the monotonic clock

	first      chan struct{}
	closeFirst func()

	mu       sync.Mutex
	readings map[uint64]reading     // guarded by mu; by node number
	sorted   atomic.Pointer[bounds] // of readings; never nil
	hasPeers atomic.Bool

	firstLows map[uint64]int64 // guarded by mu; this node's clock as 0, and the first readings of the first two peers
	fixed     atomic.Int64     // their lower median
}

// reading bounds what a peer's wall clock showed at the epoch, in microseconds since 1970.
type reading struct{ low, high int64 }

// bounds has the lows and the highs of all readings, each in rising order.
type bounds struct{ lows, highs []int64 }

// NewSet returns a set without peers.
func NewSet(monotonic, wall func() time.Time) *Set {
	s := &Set{monotonic: monotonic, wall: wall, epoch: monotonic(), readings: make(map[uint64]reading)}
	s.first = make(chan struct{})
	s.closeFirst = sync.OnceFunc(func() { close(s.first) })
	s.sorted.Store(new(bounds))
	s.firstLows = make(map[uint64]int64)
	s.fix(0, wall().UnixMicro())
	return s
}

// Record notes a peer's answer that has just arrived. asked is when the request left, on the monotonic clock.
func (s *Set) Record(node uint64, wall, asked time.Time) {
	r := reading{wall.Add(s.epoch.Sub(s.monotonic())).UnixMicro(), wall.Add(s.epoch.Sub(asked)).UnixMicro()}
	s.update(func() {
		s.readings[node] = r
		s.fix(node, r.low)
	})
	s.closeFirst()
}

// fix takes the first reading of a clock, until there are three. That many outvote a wrong one.
func (s *Set) fix(node uint64, low int64) {
	if _, known := s.firstLows[node]; !known && len(s.firstLows) < 3 {
		s.firstLows[node] = low
		s.fixed.Store(slices.Sorted(maps.Values(s.firstLows))[(len(s.firstLows)-1)/2])
	}
}

// Fixed is Earliest as it was at the node's start, plus the monotonic time since. No later step of the clocks moves it.
func (s *Set) Fixed() (_ time.Time, compared bool) {
	compared = s.Compared() // first, so that the time rests on that reading
	return time.UnixMicro(s.fixed.Load()).Add(s.monotonic().Sub(s.epoch)), compared
}

// FirstReading is closed by the first Record.
func (s *Set) FirstReading() <-chan struct{} { return s.first }

// Retain names the peers whose clocks can be read, and forgets the readings of all other nodes.
func (s *Set) Retain(nodes []uint64) {
	s.hasPeers.Store(len(nodes) > 0)
	s.update(func() {
		maps.DeleteFunc(s.readings, func(node uint64, _ reading) bool { return !slices.Contains(nodes, node) })
	})
}

func (s *Set) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	var b bounds
	for _, r := range s.readings {
		b.lows, b.highs = append(b.lows, r.low), append(b.highs, r.high)
	}
	slices.Sort(b.lows)
	slices.Sort(b.highs)
	s.sorted.Store(&b)
}

// Compared reports whether the set has a reading of a peer.
func (s *Set) Compared() bool { return s.Peers() > 0 }

// Peers returns the number of readings.
func (s *Set) Peers() int { return len(s.sorted.Load().lows) }

// Awaits reports whether Retain has named peers, and the set has no reading.
func (s *Set) Awaits() bool { return s.hasPeers.Load() && !s.Compared() }

// Disagrees reports whether any reading differs from this node's wall clock by more than Tolerance.
func (s *Set) Disagrees() bool {
	b, own := s.sorted.Load(), s.wall()
	return s.ranked(own, b.lows, len(b.lows)).Sub(own) > Tolerance || own.Sub(s.ranked(own, b.highs, 0)) > Tolerance
}

// Own returns the time on this node's wall clock.
func (s *Set) Own() time.Time { return s.wall() }

// Earliest returns the lower bound of the cluster's time of day. compared is false if the set has no reading of a
// peer, and the time is this node's.
func (s *Set) Earliest() (_ time.Time, compared bool) {
	lows := s.sorted.Load().lows
	return s.ranked(s.wall(), lows, len(lows)/2), len(lows) > 0
}

// Latest returns the upper bound of the cluster's time of day. Without peers it is this node's.
func (s *Set) Latest() time.Time {
	highs := s.sorted.Load().highs
	return s.ranked(s.wall(), highs, (len(highs)+1)/2)
}

// ranked returns the time of the clock that has n clocks before it, among own and the peers.
func (s *Set) ranked(own time.Time, peers []int64, n int) time.Time {
	if len(peers) == 0 {
		return own
	}
	elapsed := s.monotonic().Sub(s.epoch)
	at := func(i int) time.Time { return time.UnixMicro(peers[i]).Add(elapsed) }
	switch {
	case n > 0 && own.Before(at(n-1)):
		return at(n - 1)
	case n < len(peers) && own.After(at(n)):
		return at(n)
	}
	return own
}

// Offset returns how far this node's wall clock is certainly ahead of at least half of all clocks. It is negative if
// the clock is behind. Of two nodes that differ, both have an offset.
func (s *Set) Offset() time.Duration {
	b, own := s.sorted.Load(), s.wall()
	n := len(b.lows)
	if ahead := own.Sub(s.ranked(own, b.highs, n/2)); ahead > 0 {
		return ahead
	}
	return min(own.Sub(s.ranked(own, b.lows, (n+1)/2)), 0)
}
