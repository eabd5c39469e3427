package cluster

import (
	"cmp"
	"context"
	"time"

	"weida/broker/cluster/dormant"
	"weida/fsync"
	"weida/internal/host/wait"
	"weida/raftstore"
	"weida/wal"
)

// The host's scrubber reads only open logs. This file reads the dormant ones by the same rules, and opens a damaged one
// so that it is reported and repaired.

const (
	// dormantScrubBegins is the latest time after the start at which the first pass begins.
	dormantScrubBegins = time.Minute
	// dormantScrubPause is the least time for one log, whose cost is in opening its files.
	dormantScrubPause = 100 * time.Millisecond
	// Above dormantScrubMany logs it is five times as long, so that a pass over idle queues takes little of a processor.
	// A pass over 100,000 then still ends within a day.
	dormantScrubMany = 1000
	// After a start, tailsPerCheck tails are read after each tailCheckPause. 100,000 take 200 s or more.
	tailsPerCheck  = 25
	tailCheckPause = 50 * time.Millisecond
)

// checkTails reads the tails that the start has trusted. It opens a replica whose files were removed or put back.
func (m *Manager) checkTails(ctx context.Context, summaries []*dormant.Summary) {
	for i, s := range summaries {
		if i%tailsPerCheck == 0 && !wait.Sleep(ctx, tailCheckPause) {
			return
		}
		summaries[i] = nil // the replica may open, and its summary is then garbage
		if m.closed.untouched(s) && !m.c.Store.HasTail(raftstore.GroupID(s.Group.ID), s.Tail) {
			m.closed.withdraw(s)
		}
		m.unchecked.Add(-1)
	}
}

// scrubDormant verifies the dormant logs until ctx ends.
func (m *Manager) scrubDormant(ctx context.Context) {
	every := cmp.Or(m.c.ScrubEvery, raftstore.ScrubEveryDefault*raftstore.TickEvery)
	rate := time.Duration(cmp.Or(m.c.ScrubBytes, raftstore.ScrubBytesDefault))
	for rest := min(every, dormantScrubBegins); rate > 0 && wait.Sleep(ctx, rest); {
		summaries, began := m.AllDormant(), time.Now()
		if len(summaries) == 0 {
			continue
		}
		pause := dormantScrubPause
		if len(summaries) > dormantScrubMany {
			pause *= 5
		}
		var reading time.Duration // the time that the bytes of the pass take at the full rate
		for _, s := range summaries {
			took := time.Duration(m.verifyDormant(s)) * time.Second / rate
			reading += took
			if !wait.Sleep(ctx, max(took, pause)) {
				return
			}
		}
		rest = every - time.Since(began)
		if m.c.ScrubEvery == 0 {
			rest = min(rest, raftstore.ScrubRest*max(reading, raftstore.TickEvery))
		}
	}
}

// verifyDormant reads the log of a replica that is still dormant, and returns the number of bytes.
func (m *Manager) verifyDormant(s *dormant.Summary) int64 {
	uid := s.Group.ID
	if !m.closed.untouched(s) {
		return 0
	}
	var found error
	read, err := m.c.Store.Verify(raftstore.GroupID(uid), func(f wal.Finding) { found = cmp.Or(found, f.Err) })
	m.dormantScrubbed.Add(uint64(read.Bytes))
	found = cmp.Or(found, err)
	if found == nil || fsync.IsShortage(found) || !m.closed.untouched(s) {
		return read.Bytes
	}
	if read.Damaged > 0 || err != nil { // the opening itself reports and repairs the other findings
		m.c.Dir.Log.Error("the log of a dormant replica is damaged; it is opened for repair", "queue", s.Group.Queue,
			"group", uid, "err", found)
	}
	m.closed.open(uid)
	m.Replicas.host.ScrubSoon(raftstore.GroupID(uid))
	return read.Bytes
}

// DormantScrubbed returns how many bytes of dormant logs were verified.
func (m *Manager) DormantScrubbed() uint64 { return m.dormantScrubbed.Load() }
