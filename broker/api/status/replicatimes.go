package status

import "sync"

// ReplicaTimes keeps the timestamps of replicas from going backwards. A leader counts time in ticks, so a timestamp
// computed within a tick can be earlier than the one before.
type ReplicaTimes struct {
	mu   sync.Mutex
	last map[fetchKey]fetchTimes
}

// fetchKey identifies a replica under one leader. A new leader starts with new times.
type fetchKey struct {
	group     string
	replica   int32
	directory string
	epoch     int32
}

type fetchTimes struct{ fetch, caughtUp int64 }

// fetchesMax limits the replicas whose times are remembered. Beyond it, times may go back by a tick.
const fetchesMax = 100_000

// Keep raises the timestamps of a group to those that it has seen before, and remembers them.
func (f *ReplicaTimes) Keep(g *GroupQuorum) {
	if g.ErrorCode != 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.last) > fetchesMax || f.last == nil {
		f.last = make(map[fetchKey]fetchTimes)
	}
	for _, list := range [][]ReplicaState{g.CurrentVoters, g.CommittedVoters, g.Observers} {
		for i := range list {
			s := &list[i]
			key := fetchKey{g.Group, s.ReplicaID, s.ReplicaDirectoryID, g.LeaderEpoch}
			was := f.last[key]
			if s.LastFetchTimestamp >= 0 {
				s.LastFetchTimestamp = max(s.LastFetchTimestamp, was.fetch)
			}
			if s.LastCaughtUpTimestamp >= 0 {
				s.LastCaughtUpTimestamp = max(s.LastCaughtUpTimestamp, was.caughtUp)
			}
			f.last[key] = fetchTimes{max(was.fetch, s.LastFetchTimestamp), max(was.caughtUp, s.LastCaughtUpTimestamp)}
		}
	}
}
