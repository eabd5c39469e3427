package raftstore

import "sync"

// flushTime remembers how long the node's slow flushes have lately taken. The nodes of a cluster mostly have like
// volumes and like load, so a wait for another node's flush allows for that time. It is safe for concurrent use. All
// times are ticks of the host.
type flushTime struct {
	mu      sync.Mutex
	longest int64
	until   int64 // when longest is forgotten
}

// add notes a flush that has ended. It counts for twice its own time, so a single stall is soon forgotten.
func (f *flushTime) add(took, clock int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if took > f.longest || clock >= f.until {
		f.longest = took
	}
	if 2*took >= f.longest { // a flush waits for between one and two rounds
		f.until = clock + 2*f.longest
	}
}

// recent returns the time of the longest recent flush, or 0 if none was slow.
func (f *flushTime) recent(clock int64) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if clock >= f.until {
		return 0
	}
	return f.longest
}

// flushed is called for a response that has waited some ticks for its flush.
func (p *diskPolicy) flushed(ticks int64) {
	if ticks > p.peers.election/2 {
		p.host.flushTime.add(min(ticks, hungTimeouts*p.peers.election), p.host.clock.Load())
	}
}

// slowFlush is flushTime.recent at the present tick.
func (h *Host) slowFlush() int64 { return h.flushTime.recent(h.clock.Load()) }
