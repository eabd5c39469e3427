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
//
// It reads closed logs too. Only an open group can judge and repair damage, so it has such a group opened, and reads it
// again.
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

	suspects map[GroupID]bool    // closed groups with damage, until they open
	harmless map[damageSite]bool // damage that an open group has repaired, or does not need
}

// damageSite is the place of a damaged record.
type damageSite struct {
	path string
	pos  int64
}

// scrubTurn is a scrub that has begun, and its group.
type scrubTurn struct {
	group   *groupBase // nil for a closed log
	scrub   *wal.Scrub
	release func() // of a closed log
}

// end releases the files of the scrub.
func (t *scrubTurn) end() {
	if t.scrub != nil {
		t.scrub.Close()
	}
	if t.release != nil {
		t.release()
	}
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
	// While more than scrubManyGroups are left, a closed log takes scrubClosedTicks, so that a pass over idle queues
	// takes little of a processor. A pass over 100,000 then still ends within a day.
	scrubManyGroups  = 1000
	scrubClosedTicks = 5
	// scrubSaturatedTicks is the interval of the ticks in which a saturated disk is read.
	scrubSaturatedTicks = 8
	// scrubTurnTicks is how long a log is read before the next one has its turn.
	scrubTurnTicks = 10 * ticksPerSecond
	// scrubPausedMax limits the logs that wait for another turn. Each holds a buffer, and perhaps a file.
	scrubPausedMax = 32
	// harmlessMax bounds the harmless damage that is remembered.
	harmlessMax = 1 << 16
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
	s.suspects = make(map[GroupID]bool)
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
	if closed := s.host.o.Closed; closed != nil {
		s.left = append(s.left, closed()...)
	}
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
		id, credit := s.left[0], s.credit
		if s.current.scrub == nil {
			s.current = s.paused[id]
			delete(s.paused, id)
		}
		s.mu.Unlock()
		n, done, err := s.step(id, credit)
		o, over := s.current.group, done || err != nil
		if o != nil && err != nil && !errors.Is(err, fsync.ErrClosed) {
			s.host.o.Event(Event{Kind: JobFailed, Group: id, Err: err})
		} else if o == nil && err != nil && !fsync.IsShortage(err) {
			s.suspect(id) // the opening reports the error
		}
		if over {
			s.current.end()
			groups++
		}
		s.read(o, n, done && err == nil, over)
	}
}

// step reads about limit bytes of the current group's log.
func (s *scrubber) step(id GroupID, limit int64) (n int64, done bool, err error) {
	if t := &s.current; t.scrub == nil {
		if t.group = s.host.openGroupOf(id); t.group != nil {
			t.scrub = t.group.repairs.beginScrub()
		} else if s.host.o.Closed == nil {
			return 0, true, nil // the group has stopped
		} else if t.scrub, t.release, err = s.host.o.Store.ScrubClosed(id, s.judgeClosed(id)); err != nil {
			return 0, false, err
		}
	}
	return s.current.scrub.Step(limit)
}

// beginScrub begins a pass over an open group.
func (p *repairer) beginScrub() *wal.Scrub {
	p.mu.Lock()
	p.scrub.pass++
	p.mu.Unlock()
	return p.log.NewScrub(p.reportDamage)
}

// judgeClosed returns the function that takes the damage of a closed log.
func (s *scrubber) judgeClosed(id GroupID) func(wal.Damage) {
	return func(d wal.Damage) {
		s.mu.Lock()
		harmless := s.harmless[damageSite{d.Path, d.Pos}]
		s.mu.Unlock()
		if !harmless {
			s.suspect(id)
		}
	}
}

// suspect has a closed group opened, and read next. It does nothing if the group has been opened or removed meanwhile.
func (s *scrubber) suspect(id GroupID) {
	s.mu.Lock()
	s.suspects[id] = true
	s.mu.Unlock()
	if !s.host.o.Wanted(id) {
		s.takeSuspect(id)
	}
}

// takeSuspect reports whether damage was found while a group was closed.
func (s *scrubber) takeSuspect(id GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	suspect := s.suspects[id]
	delete(s.suspects, id)
	return suspect
}

// markHarmless records damage that needs no repair, and reports whether it is new.
func (s *scrubber) markHarmless(d *wal.Damage) (isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	site := damageSite{d.Path, d.Pos}
	isNew = !s.harmless[site]
	if s.harmless == nil || (isNew && len(s.harmless) == harmlessMax) {
		s.harmless = make(map[damageSite]bool)
	}
	s.harmless[site] = true
	return isNew
}

// read accounts for n bytes read in the current group. over means that its scrub has ended, and whole that it
// succeeded. o is nil for a closed log.
func (s *scrubber) read(o *groupBase, n int64, whole, over bool) {
	s.mu.Lock()
	s.credit -= n
	if over && o == nil && len(s.left) > scrubManyGroups {
		s.credit -= scrubClosedTicks * s.perTick
	}
	s.bytes += uint64(n)
	now := s.now
	s.turn += n
	yields := !over && s.turn/s.perTick >= scrubTurnTicks && len(s.paused) < scrubPausedMax
	if yields {
		s.paused[s.left[0]] = s.current
		s.left = append(s.left, s.left[0])
	}
	if over || yields {
		s.current = scrubTurn{}
		s.turn = 0
		s.left = s.left[1:]
	}
	s.mu.Unlock()
	if o == nil {
		return
	}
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
	if s.closed {
		s.current.end()
		s.current = scrubTurn{}
		for _, turn := range s.paused {
			turn.end()
		}
		clear(s.paused)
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
	s := &h.scrub
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.inPass {
		s.begins = s.now
		s.beginLocked()
	}
	if turn, paused := s.paused[g]; paused { // it is of an earlier opening, or of the closed log
		turn.end()
		delete(s.paused, g)
	}
	next := 0
	if s.running || s.current.scrub != nil { // the first group has its turn
		next = min(1, len(s.left))
	}
	rest := slices.DeleteFunc(s.left[next:], func(id GroupID) bool { return id == g })
	s.left = slices.Insert(s.left[:next+len(rest)], next, g)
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
