package raftstore

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"weida/fsync"
	"weida/internal/lists"
	"weida/wal"
)

// scrubber rereads the node's logs to find damage, and large ones take turns. It runs on a worker with limits on
// bytes and groups per tick, and no round waits for it.
type scrubber struct {
	host     *Host
	perTick  int64
	every    int64 // ticks
	found    atomic.Uint64
	repaired atomic.Uint64

	mu sync.Mutex
	// guarded by mu
	running bool   // a worker is reading
	credit  int64  // bytes that may be read
	now     int64  // ticks
	begins  int64  // tick at which the next pass may begin
	before  uint64 // bytes when the last pass began
	turn    int64  // bytes read in the turn of left[0]
	inPass  bool
	// left has the groups that are left in this pass; the first is being read. One that stops must not stay in memory.
	left    []GroupID
	current scrubTurn             // of left[0], once it has begun; owned by the worker while it runs
	paused  map[GroupID]scrubTurn // of the groups in left that have had a turn
	bytes   uint64
	passes  uint64
	ended   int64 // tick at which the last whole pass ended
	closed  bool
}

// scrubTurn is a scrub that has begun, and its group.
type scrubTurn struct {
	group *groupBase
	scrub *wal.Scrub
}

const (
	// ScrubBytesDefault is the default of HostOptions.ScrubBytes.
	ScrubBytesDefault = 8 << 20
	// ScrubEveryDefault is the longest default interval between the starts of two passes, in ticks.
	ScrubEveryDefault = 24 * 3600 * ticksPerSecond

	// ScrubRest is the default ratio of the pause after a pass to the time that its bytes take at the full rate. The
	// scrubber thus finds damage in a small store within a minute, and its share of the time does not grow with the store.
	ScrubRest = 300

	scrubBeginsTicks = 60 * 10 // latest tick at which the first pass begins
	// scrubGroupsPerTick limits the pass over small logs, whose cost is in opening their files.
	scrubGroupsPerTick = 2
	// scrubSaturatedTicks is the interval of the ticks in which a saturated disk is read.
	scrubSaturatedTicks = 8
	// scrubTurnTicks is how long a log is read before the next one has its turn.
	scrubTurnTicks = 10 * ticksPerSecond
	// scrubPausedMax limits the logs that wait for another turn. Each holds a buffer, and perhaps a file.
	scrubPausedMax = 32
)

// groupScrub is the scrubber's progress in one group. It is guarded by repairer.mu.
type groupScrub struct {
	pass  uint64 // number of the last pass begun
	done  uint64 // number of the last complete pass
	ended int64  // tick at which that pass ended
	bytes uint64
}

// ScrubStats is the scrubber's progress on a node. The counters include groups that have since stopped.
type ScrubStats struct {
	Bytes  uint64 // bytes read
	Passes uint64 // complete passes over all groups
	// SincePass is the number of ticks since the last pass ended, or -1 if none has.
	SincePass int64
	Found     uint64 // instances of damage found
	Mended    uint64 // instances repaired
	Open      int    // unrepaired instances in the open groups
}

func (s *scrubber) init(h *Host) {
	s.host, s.perTick = h, max(h.o.ScrubBytes/ticksPerSecond, 1)
	s.every = int64(cmp.Or(h.o.ScrubEvery, ScrubEveryDefault))
	s.begins, s.paused = min(s.every, scrubBeginsTicks), map[GroupID]scrubTurn{}
}

// tick grants one tick's bytes, and starts a worker if a pass is running or due. saturated says that the
// disk is the node's limit.
func (s *scrubber) tick(saturated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now++; saturated && s.now%scrubSaturatedTicks != 0 {
		return
	}
	s.credit = min(s.credit+s.perTick, s.perTick) // unused bytes do not accumulate
	if s.host.o.ScrubOff || s.running || s.closed || s.credit <= 0 {
		return
	}
	if !s.inPass && !s.beginLocked() {
		return
	}
	s.running = true
	s.host.pool.Submit(s.run)
}

// beginLocked begins a pass if it is time.
func (s *scrubber) beginLocked() bool {
	if s.now < s.begins {
		return false
	}
	s.left = lists.Map(s.host.openGroups(), func(g *groupBase) GroupID { return g.id })
	s.inPass = len(s.left) > 0
	s.before, s.begins = s.bytes, s.now+s.every
	return s.inPass
}

// run reads until the tick's bytes or groups are used up. It runs on a worker.
func (s *scrubber) run() {
	for groups := 0; ; {
		s.mu.Lock()
		if s.credit <= 0 || groups == scrubGroupsPerTick || len(s.left) == 0 || s.closed {
			s.stopLocked()
			s.mu.Unlock()
			return
		}
		if !s.beginTurnLocked() {
			s.left = s.left[1:]
			s.mu.Unlock()
			continue
		}
		o, credit := s.current.group, s.credit
		s.mu.Unlock()
		if s.current.scrub == nil {
			o.repairs.mu.Lock()
			o.repairs.scrub.pass++
			o.repairs.mu.Unlock()
			s.current.scrub = o.log.NewScrub(o.repairs.reportDamage)
		}
		n, done, err := s.current.scrub.Step(credit)
		if err != nil {
			s.current.scrub.Close()
			if !errors.Is(err, fsync.ErrClosed) {
				s.host.o.Event(Event{Kind: JobFailed, Group: o.id, Err: err})
			}
		}
		over := done || err != nil
		if s.read(o, n, done && err == nil, over); over {
			groups++
		}
	}
}

// beginTurnLocked makes the first group that is left the current one. It returns false if that has stopped.
func (s *scrubber) beginTurnLocked() bool {
	if id := s.left[0]; s.current.group == nil {
		s.current = s.paused[id]
		delete(s.paused, id)
		s.current.group = cmp.Or(s.current.group, s.host.openGroupOf(id))
	}
	return s.current.group != nil
}

// read accounts for n bytes read in a group. over means that the group's scrub has ended, and whole that it succeeded.
func (s *scrubber) read(o *groupBase, n int64, whole, over bool) {
	s.mu.Lock()
	s.credit -= n
	s.bytes += uint64(n)
	now := s.now
	s.turn += n
	yields := !over && s.turn/s.perTick >= scrubTurnTicks && len(s.paused) < scrubPausedMax
	if yields {
		s.paused[o.id] = s.current
		s.left = append(s.left, o.id)
	}
	if over || yields {
		s.current = scrubTurn{}
		s.turn = 0
		s.left = s.left[1:]
	}
	s.mu.Unlock()
	o.repairs.mu.Lock()
	o.repairs.scrub.bytes += uint64(n)
	if whole {
		o.repairs.scrub.done, o.repairs.scrub.ended = o.repairs.scrub.pass, now
	}
	o.repairs.mu.Unlock()
	if whole && o.published.openDamage() > 0 { // wake only a group whose damage this pass may have cleared
		o.handle.enqueue()
	}
}

// stopLocked records that the worker has stopped, and ends the pass if no group is left.
func (s *scrubber) stopLocked() {
	s.running = false
	if s.closed && s.current.scrub != nil {
		s.current.scrub.Close()
		s.current = scrubTurn{}
	}
	if s.closed {
		for _, turn := range s.paused {
			turn.scrub.Close()
		}
	}
	if s.inPass && len(s.left) == 0 {
		s.inPass, s.left = false, nil
		s.passes++
		s.ended = s.now
		if s.host.o.ScrubEvery == 0 {
			s.begins = min(s.begins, s.now+ScrubRest*max(1, int64(s.bytes-s.before)/s.perTick))
		}
	}
}

// close stops the scrubber. A running worker stops after its current read.
func (s *scrubber) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if !s.running {
		s.stopLocked()
	}
}

// ScrubSoon makes the scrubber read an open group next, however far the next pass is.
func (h *Host) ScrubSoon(g GroupID) {
	if h.openGroupOf(g) == nil {
		return
	}
	s := &h.scrub
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.inPass {
		s.begins = s.now
		s.beginLocked()
	}
	i := slices.Index(s.left, g)
	if i == 0 && s.current.group != nil && s.current.group != h.openGroupOf(g) {
		i = -1 // the scrubber is still at the group's earlier opening
	}
	if i != 0 && s.inPass {
		if i > 0 {
			s.left = slices.Delete(s.left, i, i+1)
		}
		s.left = slices.Insert(s.left, min(1, len(s.left)), g) // a worker may be reading the first
	}
}

// Scrub returns the scrubber's progress.
func (h *Host) Scrub() ScrubStats {
	s := &h.scrub
	st := ScrubStats{Found: s.found.Load(), Mended: s.repaired.Load()}
	for _, o := range h.openGroups() {
		st.Open += o.published.openDamage()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.Bytes, st.Passes, st.SincePass = s.bytes, s.passes, -1
	if s.passes > 0 {
		st.SincePass = s.now - s.ended
	}
	return st
}

// since returns the number of ticks that have passed since tick.
func (s *scrubber) since(tick int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now - tick
}
