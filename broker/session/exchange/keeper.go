package exchange

import (
	"cmp"
	"container/list"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// Publishers do not wait for an exclusive queue whose node is down, and a node that is only paused looks the same. The
// keeper therefore confirms such copies, and leaves them in their target's backlog. It does so only for a queue that a
// note in the control log names. docs/internals/design.md has the reasons.
//
// The keeper clears its note when all kept copies are stored. If it gives one up, the note stays, and it sends that
// queue nothing more until it has reported the gap. If the failed link is the one to the control leader, another node
// proposes the note. A copy without a note fails like one for any unavailable queue. Dead letters wait in their source
// instead of a backlog, and are left out only after such a note.

const (
	// KeptMax limits the bytes of the copies that a node keeps.
	KeptMax = 64 << 20
	// keptOverhead is about what a kept copy takes in memory beyond its size.
	keptOverhead = 1 << 10
	// overdueTime is how long a copy waits before its queue counts as absent. Copies use another connection than the
	// link, so a node that is down may still take them.
	overdueTime = 200 * time.Millisecond
	// returnTime is how long the target of a queue stays patient after its node was last seen down.
	returnTime = 10 * time.Second
)

// errGivenUp refuses the copies for a queue whose connection is certain to be closed.
var errGivenUp = &wire.Error{Code: wire.QueueDeleted, Detail: "The node of the exclusive queue is down"}

// keeper follows the copies for exclusive queues. Any goroutine may call its methods.
type keeper struct {
	router *Router

	mu      sync.Mutex
	waiting map[string]map[messageCopy]struct{} // guarded by mu; the unanswered copies, by destination.exclusiveTo
	absent  map[uint64]*absence                 // guarded by mu; by the queue's uid
	held    map[uint64]int                      // guarded by mu; the targets that wait for other nodes, by that uid
	bytes   int                                 // guarded by mu; the memory of the kept copies
	running bool                                // guarded by mu; see run
	noteID  uint64                              // guarded by mu; of the absences that begin now
}

// absence is the state of a queue that has or needs a note.
type absence struct {
	node     string    // "" if only Router.Skip has named the queue
	lastDown time.Time // when that node was last seen down
	noteID   uint64
	noted    bool // the control log has the note
	refused  bool // the last attempt to write it has failed
	bytes    int  // the size of the kept copies, or 0 once the queue has missed a copy
	answers  bool // the queue has stored a copy since one was last overdue
	missed   bool // a confirmed copy will never arrive, and the queue's node does not know yet

	kept   list.List                     // when each copy was confirmed that the queue has not answered, oldest first
	places map[messageCopy]*list.Element // in kept
	large  map[*Message]struct{}         // the messages in bytes that have a shared part
}

// add is called before a copy goes to its target. It returns false if the copy is answered and must not be sent.
func (k *keeper) add(c messageCopy) bool {
	q := c.queue()
	k.mu.Lock()
	if k.waiting[q.exclusiveTo] == nil {
		k.waiting[q.exclusiveTo] = make(map[messageCopy]struct{})
	}
	k.waiting[q.exclusiveTo][c] = struct{}{}
	k.startLocked()
	a := k.absent[q.uid]
	absent, missed, held := a != nil && a.noted && !a.answers, a.isGivenUp(), k.held[q.uid] > 0
	k.mu.Unlock()
	switch {
	case missed:
		c.refuse(errGivenUp)
	case absent && (held || k.router.o.Down(q.exclusiveTo) || q.uid > k.router.o.OwnUIDs()):
		k.keep(c)
	}
	return !missed
}

// keep confirms a waiting copy if its queue has a note. Beyond the bound, the queues with the most are given up.
func (k *keeper) keep(c messageCopy) {
	k.mu.Lock()
	a := k.absent[c.queue().uid]
	keeps := a != nil && a.noted && k.endWaitLocked(c)
	if keeps {
		a.places[c] = a.kept.PushBack(time.Now())
		k.countLocked(a, c.Message)
	}
	for k.bytes > k.router.o.KeptMax {
		byBytes := func(a, b *absence) int { return cmp.Compare(a.bytes, b.bytes) }
		k.missLocked(slices.MaxFunc(slices.Collect(maps.Values(k.absent)), byBytes))
	}
	k.mu.Unlock()
	if keeps {
		c.confirmKept()
	}
}

// sharedBytes returns the part of the message's size that is in memory once for all its copies. A producer copies a
// small body, and reads a large one piece by piece.
func (m *Message) sharedBytes() int { return max(len(m.message.Bytes)-wire.InlineMax, 0) }

// countLocked adds the copy of a message to the bytes of its queue and of the node.
func (k *keeper) countLocked(a *absence, m *Message) {
	if a.missed {
		return
	}
	size := m.size() + keptOverhead
	a.bytes += size
	k.bytes += size
	if shared := m.sharedBytes(); shared > 0 {
		a.large[m] = struct{}{}
		m.keptFor++
		if m.keptFor > 1 {
			k.bytes -= shared
		}
	}
}

// uncountLocked undoes countLocked.
func (k *keeper) uncountLocked(a *absence, m *Message) {
	if a.missed {
		return
	}
	size := m.size() + keptOverhead
	a.bytes -= size
	k.bytes -= size
	if shared := m.sharedBytes(); shared > 0 {
		delete(a.large, m)
		m.keptFor--
		if m.keptFor > 0 {
			k.bytes += shared
		}
	}
}

// missLocked makes the targets of a queue drop their copies.
func (k *keeper) missLocked(a *absence) {
	for m := range a.large {
		k.uncountLocked(a, m)
	}
	k.bytes -= a.bytes
	a.bytes = 0
	a.missed = true
}

// endWaitLocked reports whether a copy was waiting.
func (k *keeper) endWaitLocked(c messageCopy) bool {
	copies := k.waiting[c.queue().exclusiveTo]
	_, found := copies[c]
	delete(copies, c)
	return found
}

// settle takes the result of each copy that add has seen. It reports whether the copy's message still needs one, and
// whether the queue then counts as unbound because it is given up.
func (k *keeper) settle(c messageCopy, r *client.Result) (awaited, excused bool) {
	failed := r.Outcome != client.OK && r.Outcome != client.BelowRequest
	k.mu.Lock()
	defer k.mu.Unlock()
	a, waited := k.absent[c.queue().uid], k.endWaitLocked(c)
	if !waited {
		a.kept.Remove(a.places[c])
		delete(a.places, c)
		k.uncountLocked(a, c.Message)
		if failed && (r.Err == nil || !endsQueue(r.Err.Code)) {
			k.missLocked(a)
		}
	}
	if a != nil && !failed {
		a.answers = true
	}
	return waited, waited && failed && a.isGivenUp()
}

func (k *keeper) skip(uid uint64) (noted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.absenceLocked(uid)
	k.missLocked(a)
	k.startLocked()
	return a.noted
}

// state reports whether the target of a queue has to wait for that queue's node, or to drop its copies.
func (k *keeper) state(uid uint64) (patient, givenUp bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.absent[uid]
	return a != nil && !a.refused && time.Since(a.lastDown) < returnTime, a.isGivenUp()
}

// absentees returns the uids of the queues that have or need a note.
func (k *keeper) absentees() []uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.absent) == 0 {
		return nil
	}
	return slices.Collect(maps.Keys(k.absent))
}

// isGivenUp reports whether the queue's connection is certain to be closed. a may be nil.
func (a *absence) isGivenUp() bool { return a != nil && a.noted && a.missed }

func (k *keeper) absenceLocked(uid uint64) *absence {
	if k.absent[uid] == nil {
		k.absent[uid] = &absence{
			noteID: k.noteID, places: make(map[messageCopy]*list.Element), large: make(map[*Message]struct{}),
		}
	}
	return k.absent[uid]
}

func (k *keeper) startLocked() {
	if !k.running {
		k.running = true
		k.router.spawn(k.run)
	}
}

// run writes and clears notes while a copy is unanswered or a queue has a note.
func (k *keeper) run() {
	cleared := make(notes) // the absences have ended, and the control log may still have their notes
	for wait.Sleep(k.router.ctx, retryInterval) {
		absentees := k.findAbsentees()
		k.writeNotes()
		for _, c := range absentees {
			k.keep(c)
		}
		k.reportMissed()
		k.endAbsences(cleared)
		k.clearNotes(cleared)
		if len(cleared) == 0 && k.stopIfIdle() {
			return
		}
	}
}

// findAbsentees returns the overdue copies whose nodes are down, whose queues this node cannot find yet, or that wait
// for other nodes. Their queues need notes.
func (k *keeper) findAbsentees() (overdue []messageCopy) {
	known := k.router.o.OwnUIDs()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noteID++
	now, down := time.Now(), make(map[string]bool)
	for node, copies := range k.waiting {
		down[node] = k.router.o.Down(node)
		if !down[node] && known == math.MaxUint64 && len(k.held) == 0 {
			continue
		}
		for c := range copies {
			uid := c.queue().uid
			if now.Sub(c.began) < overdueTime || (!down[node] && uid <= known && k.held[uid] == 0) {
				continue
			}
			a := k.absenceLocked(uid)
			a.node = node
			a.answers = false
			overdue = append(overdue, c)
		}
	}
	for uid, a := range k.absent {
		if down[a.node] || uid > known || k.held[uid] > 0 {
			a.lastDown = now
		}
	}
	return overdue
}

func (k *keeper) stopIfIdle() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, copies := range k.waiting {
		if len(copies) > 0 {
			return false
		}
	}
	if len(k.absent) > 0 {
		return false
	}
	clear(k.waiting)
	k.running = false
	return true
}
