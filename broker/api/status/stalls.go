package status

import (
	"fmt"
	"sync"
)

// Stalls tracks how long each group has had proposals waiting without committing any. Such a group is not healthy,
// whatever else it reports.
type Stalls struct {
	mu    sync.Mutex
	since map[uint64]stall
}

// stall is the commit index of a group with waiting proposals, and when it was first seen.
type stall struct {
	committed uint64
	from      int64 // milliseconds since 1970
}

// Note updates the stalls from a node's facts, and sets each group's StalledMS.
func (s *Stalls) Note(f *Facts) {
	s.mu.Lock()
	defer s.mu.Unlock()
	since := make(map[uint64]stall)
	for i := range f.Groups {
		g := &f.Groups[i]
		if g.Waiting == 0 {
			continue
		}
		was, seen := s.since[g.ID]
		if !seen || was.committed != g.Committed || was.from > f.At {
			was = stall{g.Committed, f.At}
		}
		since[g.ID] = was
		g.StalledMS = max(g.StalledMS, f.At-was.from)
	}
	s.since = since
}

// Recall sets StalledMS from what Note has seen, in facts that may lack groups.
func (s *Stalls) Recall(f *Facts) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range f.Groups {
		g := &f.Groups[i]
		if was, seen := s.since[g.ID]; seen && g.Waiting > 0 && was.committed == g.Committed {
			g.StalledMS = max(g.StalledMS, f.At-was.from)
		}
	}
}

// WithStalls returns a node's health with a problem for each of its groups that is stalled.
func WithStalls(health Health, groups []Group) Health {
	for i := range groups {
		g := &groups[i]
		if g.StalledMS < stalledMax {
			continue
		}
		name, list := "the control log", &health.Ready
		if g.Queue != "" {
			name, list = GroupInWords(g.Queue), &health.Queues
		}
		*list = append(*list, Problem{
			Object: name, What: fmt.Sprintf("%d proposals wait and nothing was committed for %d ms", g.Waiting, g.StalledMS),
			Effect: "the waiting proposals are not confirmed; confirmed ones are safe",
			Remedy: "look at its voters with `weida quorum describe`, and bring back those that do not answer",
		})
	}
	return health
}
