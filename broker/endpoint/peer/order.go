package peer

import (
	"cmp"
	"slices"
	"time"

	"weida/raftstore"
)

const (
	// waitBytes and waitFrames limit the frames that wait for gaps. Beyond them the oldest gap counts as lost.
	waitBytes  = 8 << 20
	waitFrames = 4 << 10
)

// numbered is a frame with its group's sequence number.
type numbered struct {
	number uint64
	raftstore.Frame
}

// order restores the order of each group's frames, which arrive on different streams. A frame waits only for a gap in
// its own group. order reads no clock and is not safe for concurrent use.
type order struct {
	wait     time.Duration // a gap that is older counts as lost
	next     map[raftstore.GroupID]uint64
	backlogs map[raftstore.GroupID]*backlog
	gaps     []gap // oldest first; may include gaps that have closed

	bytes, frames int // in backlogs
	lost, late    uint64
}

// backlog holds the frames of one group that wait for a gap, sorted by number.
type backlog struct {
	frames []waiting
	since  time.Time // when the gap before the first frame opened
}

type waiting struct {
	numbered
	at time.Time
}

type gap struct {
	group raftstore.GroupID
	since time.Time
}

func newOrder(wait time.Duration) order {
	return order{
		wait: wait, next: make(map[raftstore.GroupID]uint64), backlogs: make(map[raftstore.GroupID]*backlog),
	}
}

// take adds f, and appends the frames that are now deliverable to out. A frame that must wait is copied, so that it
// does not pin its exchange's buffer.
func (o *order) take(out []raftstore.Frame, f numbered, now time.Time) []raftstore.Frame {
	due := o.next[f.Group] + 1
	switch {
	case f.number < due:
		o.late++
		return out
	case f.number == due:
		o.next[f.Group] = due
		return o.follow(append(out, f.Frame), f.Group)
	}
	r := o.backlogs[f.Group]
	if r == nil {
		r = &backlog{since: now}
		o.backlogs[f.Group] = r
		o.gaps = append(o.gaps, gap{f.Group, now})
	}
	i, twice := slices.BinarySearchFunc(r.frames, f.number, func(w waiting, n uint64) int {
		return cmp.Compare(w.number, n)
	})
	if twice {
		o.late++
		return out
	}
	f.Data = slices.Clone(f.Data)
	r.frames = slices.Insert(r.frames, i, waiting{f, now})
	o.bytes += len(f.Data)
	o.frames++
	for o.bytes > waitBytes || o.frames > waitFrames {
		out = o.skip(out, o.gaps[0])
	}
	return out
}

// follow appends the waiting frames that directly follow the group's last delivered frame.
func (o *order) follow(out []raftstore.Frame, group raftstore.GroupID) []raftstore.Frame {
	r := o.backlogs[group]
	if r == nil {
		return out
	}
	n := 0
	for n < len(r.frames) && r.frames[n].number == o.next[group]+1 {
		o.next[group]++
		out = append(out, r.frames[n].Frame)
		o.bytes -= len(r.frames[n].Data)
		o.frames--
		n++
	}
	if n == 0 {
		return out
	}
	clear(r.frames[:n])
	r.frames = r.frames[n:]
	if len(r.frames) == 0 {
		delete(o.backlogs, group)
		return out
	}
	// The group's next gap opened when the oldest remaining frame arrived.
	r.since = r.frames[0].at
	for _, w := range r.frames[1:] {
		if w.at.Before(r.since) {
			r.since = w.at
		}
	}
	i, _ := slices.BinarySearchFunc(o.gaps, r.since, func(g gap, t time.Time) int { return g.since.Compare(t) })
	o.gaps = slices.Insert(o.gaps, i, gap{group, r.since})
	return out
}

// skip gives up on g, the oldest gap, and counts its frames as lost.
func (o *order) skip(out []raftstore.Frame, g gap) []raftstore.Frame {
	o.gaps = o.gaps[1:]
	r := o.backlogs[g.group]
	if r == nil || !r.since.Equal(g.since) {
		return out // it has closed
	}
	first := r.frames[0].number
	o.lost += first - o.next[g.group] - 1
	o.next[g.group] = first - 1
	return o.follow(out, g.group)
}

// expire skips the gaps that have timed out, and appends the frames that waited for them.
func (o *order) expire(out []raftstore.Frame, now time.Time) []raftstore.Frame {
	for len(o.gaps) > 0 && now.Sub(o.gaps[0].since) >= o.wait {
		out = o.skip(out, o.gaps[0])
	}
	return out
}

// due returns the time until the oldest gap times out, or false if there is no gap.
func (o *order) due(now time.Time) (time.Duration, bool) {
	for len(o.gaps) > 0 {
		g := o.gaps[0]
		if r := o.backlogs[g.group]; r != nil && r.since.Equal(g.since) {
			return max(0, g.since.Add(o.wait).Sub(now)), true
		}
		o.gaps = o.gaps[1:]
	}
	return 0, false
}
