package cluster

import (
	"sync"
	"time"

	"weida/broker/endpoint/peer"
	"weida/raftstore"
)

// linkStates follows the events of the links, so that sessions can wait for the end of one. The zero value has no link
// up.
type linkStates struct {
	mu sync.Mutex
	up map[raftstore.NodeID]chan struct{} // guarded by mu; a channel is closed and removed when its link goes down

	downSince map[raftstore.NodeID]time.Time // guarded by mu
}

// lostAfter is how long a link must be down before its node counts as lost. A link that is replaced is back sooner.
const lostAfter = time.Second

// record takes an event. Those of one node arrive in order.
func (s *linkStates) record(e peer.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch down := s.up[e.Node]; {
	case e.Kind == peer.Up && down == nil:
		if s.up == nil {
			s.up = make(map[raftstore.NodeID]chan struct{})
		}
		s.up[e.Node] = make(chan struct{})
		delete(s.downSince, e.Node)
	case e.Kind == peer.Down && down != nil:
		close(down)
		delete(s.up, e.Node)
		s.downSinceLocked(e.Node)
	}
}

// downSinceLocked returns when a link went down. One that was never up counts from the first call.
func (s *linkStates) downSinceLocked(node raftstore.NodeID) time.Time {
	if s.downSince == nil {
		s.downSince = make(map[raftstore.NodeID]time.Time)
	}
	if s.downSince[node].IsZero() {
		s.downSince[node] = time.Now()
	}
	return s.downSince[node]
}

// lost reports whether the link to a node has been down for lostAfter.
func (s *linkStates) lost(node raftstore.NodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.up[node] == nil && time.Since(s.downSinceLocked(node)) >= lostAfter
}

// down returns a channel that is closed when the link to a node is down.
func (s *linkStates) down(node raftstore.NodeID) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	down := s.up[node]
	if down == nil {
		down = make(chan struct{})
		close(down)
	}
	return down
}

func (s *linkStates) countUp() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.up)
}
