package dormant

import (
	"runtime"
	"time"

	"weida/broker/queue/engine"
)

// This file has the lines in which requests wait for closed replicas to be opened.
//
// A change of all queues asks for all replicas at once. If they all opened, their elections and heartbeats would
// overload the node, and none would get as far as closing again. A line for which no client waits is therefore paced:
// its worker takes the next request only when the last replica is quiescent, and idle ones have closed.

const (
	// pacedWorkers is how many replicas of a paced line may be electing or catching up.
	pacedWorkers = 256
	// pacedRoom is by how many the open replicas may grow while a paced line is busy, if the node has the memory.
	pacedRoom = 3000
	// A worker waits for at most pacedWait. If only room was lacking then, many replicas have reason to stay open, and
	// the room grows by pacedGrowth.
	pacedWait   = 10 * time.Second
	pacedGrowth = 4
	pacedPoll   = 100 * time.Millisecond
)

// asker is a kind of request for a replica. Each has a line of its own, so that long recoveries in one delay no other.
type asker uint8

const (
	byClient asker = iota
	byPeer
	byDeadline
	byRegistry // a change of the queue's record
	inBackground
	askerKinds
)

func (a asker) paced() bool { return a == byRegistry || a == inBackground }

// line has the requests of one asker, oldest first.
type line struct {
	uids    []uint64
	workers int
	openMax int // of a paced line; the number of open replicas above which it waits
}

// ask has a replica opened, and reports whether it is listed. It does not block.
func (s *Replicas) ask(uid uint64, kind asker) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.askLocked(uid, kind)
}

func (s *Replicas) askLocked(uid uint64, kind asker) bool {
	c, l := s.byUID[uid], &s.lines[kind]
	if c == nil || !s.running || c.begun || c.asked[kind] {
		return c != nil
	}
	c.asked[kind] = true
	l.uids = append(l.uids, uid)
	if l.workers < s.workers || (kind.paced() && l.workers < pacedWorkers) {
		l.workers++
		s.opens.Go(func() { s.work(kind) })
	}
	return true
}

// work opens the replicas of a line until it is empty.
func (s *Replicas) work(kind asker) {
	open := s.o.OpenCount()
	for uid := s.next(kind, open); uid != 0; uid = s.next(kind, open) {
		s.open(uid)
		if kind.paced() {
			s.pace(&s.lines[kind], uid)
		}
		runtime.Gosched() // a log in the page cache opens without a wait, and requests need the CPUs too
	}
}

// next returns the first request of a line that is not served yet. The uid 0 ends the worker. open is the number of
// replicas that were open when the worker began.
func (s *Replicas) next(kind asker, open int) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &s.lines[kind]
	if l.openMax == 0 {
		l.openMax = open + s.room
	}
	for s.running && len(l.uids) > 0 {
		uid := l.uids[0]
		l.uids = l.uids[1:]
		if c := s.byUID[uid]; c != nil && c.asked[kind] && !c.begun {
			return uid
		}
	}
	l.uids = nil
	l.workers--
	if l.workers == 0 {
		l.openMax = 0
	}
	return 0
}

// pace waits until a worker that has opened a replica may open another.
func (s *Replicas) pace(l *line, uid uint64) {
	for giveUp := time.Now().Add(pacedWait); ; time.Sleep(pacedPoll) {
		rested, open, late := Rests(s.o.Queue(uid)), s.o.OpenCount(), time.Now().After(giveUp)
		s.mu.Lock()
		done := late || !s.running || len(l.uids) == 0 || (rested && open <= l.openMax)
		if late && rested {
			l.openMax += pacedGrowth
		}
		s.mu.Unlock()
		if done {
			return
		}
	}
}

// Rests reports whether a replica needs no election and no heartbeats. q is nil for a closed one.
func Rests(q *engine.Queue) bool {
	if q == nil {
		return true
	}
	r := q.Group().Status().Replication
	return r == nil || r.Quiesced
}
