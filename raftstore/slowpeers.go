package raftstore

import "sync"

// slowPeers remembers the nodes whose disks were slow together with this node's. A node announces DiskSlow only after
// seconds, and not at all just below the threshold. Until then it looks like a better leader, although it is not.
// It is safe for concurrent use. All times are ticks of the host.
type slowPeers struct {
	mu    sync.Mutex
	until map[NodeID]int64
}

// add notes that a node and this one have both taken long to flush an append. That counts for as long as DiskSlow does.
func (s *slowPeers) add(n NodeID, clock int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == nil {
		s.until = make(map[NodeID]int64)
	}
	s.until[n] = clock + diskRecoverTicks
}

func (s *slowPeers) has(n NodeID, clock int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return clock < s.until[n]
}

// observedDisk is DiskOf, with DiskSlow also for a node that has lately been as slow as this one.
func (h *Host) observedDisk(n NodeID) DiskState {
	if h.slowPeers.has(n, h.clock.Load()) {
		return h.DiskOf(n) | DiskSlow
	}
	return h.DiskOf(n)
}

// acknowledged is called when a follower on node n has acknowledged an append that was sent some ticks ago.
func (p *diskPolicy) acknowledged(n NodeID, ticks, now int64) {
	long := p.peers.election / 2
	if ticks > long && p.writer.responses.stalled(now-long) {
		p.host.slowPeers.add(n, p.host.clock.Load())
	}
}
