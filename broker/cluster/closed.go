package cluster

import (
	"errors"
	"runtime"
	"sync"
	"time"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/raftstore"
)

// closedReplicas has this node's replicas that are closed although nothing is wrong with them, and opens each when it
// is asked for. They are those of the node's start, and the dormant ones.
//
// The reconciler leaves a queue alone while it is listed here. It then gets the replicas that have failed to open, and
// those for which something must be destroyed, set aside or learned first.
type closedReplicas struct {
	replicas *Replicas
	opened   func(uid uint64) // is called when a replica is no longer listed
	workers  int              // for each asker
	room     int              // see pacedRoom

	awaited sync.WaitGroup // counts the replicas for which the start waits
	opens   sync.WaitGroup // counts the workers, and the calls of open that have begun

	mu       sync.Mutex
	byUID    map[uint64]*closedReplica // guarded by mu
	dormant  dormant.Set               // those of byUID whose summaries hold; it changes under mu
	unopened int                       // guarded by mu; counts the replicas with fromStart
	lines    [askerKinds]line          // guarded by mu
	running  bool                      // guarded by mu; allow was called, and stop was not
}

type closedReplica struct {
	asked     [askerKinds]bool // such a request is in its line
	begun     bool             // it is being opened
	fromStart bool             // it has been neither open nor dormant since the node's start
	awaited   bool             // it counts in closedReplicas.awaited
	deadline  *time.Timer      // opens it in time for its queue's next deadline; may be nil
	summary   *dormant.Summary // nil unless it is dormant, and its log is not known to differ from that

	stopping sync.WaitGroup // until a replica that has been open in this process has stopped
	past     *engine.Past   // is set by then
}

func newClosedReplicas(r *Replicas, opened func(uid uint64)) *closedReplicas {
	return &closedReplicas{
		replicas: r, opened: opened, room: pacedRoom, byUID: make(map[uint64]*closedReplica),
		workers: 16 * runtime.GOMAXPROCS(0), // opening a log waits for reads of the disk
	}
}

// allow lets requests open their replicas.
func (s *closedReplicas) allow() {
	s.mu.Lock()
	s.running = true
	past := engine.PastAtStart(time.Now())
	for _, c := range s.byUID {
		c.past = past
	}
	s.mu.Unlock()
	s.replicas.registry.WakeAll() // a change may have asked for its queue too early
}

// stop waits for the replicas that are being opened, and lets no other begin.
func (s *closedReplicas) stop() {
	s.mu.Lock()
	s.running = false
	for _, c := range s.byUID {
		c.stopTimer()
	}
	s.mu.Unlock()
	s.opens.Wait()
}

func (c *closedReplica) stopTimer() {
	if c.deadline != nil {
		c.deadline.Stop()
	}
}

// addDormant lists a replica that is about to stop. The caller passes the result to stopped.
func (s *closedReplicas) addDormant(summary *dormant.Summary, untilDue time.Duration) *closedReplica {
	c := new(closedReplica)
	c.stopping.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byUID[summary.Group.ID] = c
	s.makeDormantLocked(c, summary, untilDue)
	return c
}

func (c *closedReplica) stopped(past *engine.Past) {
	c.past = past
	c.stopping.Done()
}

func (s *closedReplicas) makeDormantLocked(c *closedReplica, summary *dormant.Summary, untilDue time.Duration) {
	c.summary = summary
	s.dormant.Add(summary)
	if uid := summary.Group.ID; summary.Due != 0 {
		c.deadline = time.AfterFunc(untilDue-dormant.OpensAhead, func() { s.ask(uid, byDeadline) })
	}
}

// withdraw ends the dormancy of a replica whose summary is wrong, and opens it in its turn.
func (s *closedReplicas) withdraw(summary *dormant.Summary) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if uid := summary.Group.ID; s.byUID[uid] != nil && s.byUID[uid].summary == summary {
		s.byUID[uid].summary = nil
		s.dormant.Remove(uid)
		s.askLocked(uid, inBackground)
	}
}

// wanted is raftstore.HostOptions.Wanted. The others may elect and commit before the replica is open, so its
// summary no longer answers for it.
func (s *closedReplicas) wanted(g raftstore.GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dormant.Remove(uint64(g))
	return s.askLocked(uint64(g), byPeer)
}

// postponed is control.Options.Postponed.
func (s *closedReplicas) postponed(uid uint64, wanted bool) bool {
	if wanted {
		return s.ask(uid, byRegistry)
	}
	return s.has(uid)
}

// has reports whether a replica is listed.
func (s *closedReplicas) has(uid uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byUID[uid] != nil
}

// untouched reports whether a summary holds, and nobody has begun to open its replica. It waits until that has stopped.
func (s *closedReplicas) untouched(summary *dormant.Summary) bool {
	s.mu.Lock()
	c := s.byUID[summary.Group.ID]
	untouched := c != nil && !c.begun && s.dormant.Get(summary.Group.ID) == summary
	s.mu.Unlock()
	if untouched {
		c.stopping.Wait()
	}
	return untouched
}

// open opens a replica, unless that has begun already.
func (s *closedReplicas) open(uid uint64) {
	c := s.begin(uid)
	if c == nil {
		return
	}
	defer s.opens.Done()
	c.stopping.Wait()
	s.mu.Lock()
	r, summary := s.replicas, c.summary
	s.mu.Unlock()
	if k, ok := r.registry.QueueOf(uid); ok && r.opensUndecided(&k) {
		q, err := r.open(&k, r.self.replica(&k), c.past, summary)
		if _, logged := errors.AsType[*control.Trouble](err); err != nil && !logged {
			r.dir.Log.Error("queue not opened", "queue", k.Metadata.Name, "err", err)
		}
		if err == nil && k.Status.ObservedGeneration > 0 {
			q.SetReady()
		}
	}
	awaited := s.end(uid)
	s.opened(uid)
	if awaited {
		s.awaited.Done()
	}
}

// begin returns nil unless the caller is the one to open a replica.
func (s *closedReplicas) begin(uid uint64) *closedReplica {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.byUID[uid]
	if c == nil || c.begun || !s.running {
		return nil
	}
	c.begun = true
	s.opens.Add(1)
	return c
}

func (s *closedReplicas) end(uid uint64) (awaited bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.byUID[uid]
	c.stopTimer()
	if c.fromStart {
		s.unopened--
	}
	delete(s.byUID, uid)
	s.dormant.Remove(uid)
	return c.awaited
}

// opensUndecided reports whether this node has a replica of a queue that needs no decision of the reconciler.
func (r *Replicas) opensUndecided(k *control.Queue) bool {
	uid, row := k.Metadata.UID, r.self.replica(k)
	var retired bool
	r.registry.Read(func(s *control.State) { retired = len(s.RetiredOf(uid)) > 0 })
	if k.Status.Destroying || row == nil || retired || len(r.toSetAside(uid, k.Status.Placement)) > 0 {
		return false
	}
	wait, err := r.mustCatchUp(k, row)
	return err != nil || !wait
}
