package dormant

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/cluster/clocks"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/broker/queue/engine"
	"weida/internal/host/memory"
	"weida/raftstore"
	"weida/wal"
)

// These events end a dormancy:
//
//   - a client, an operator's action, or a Raft message: An open replica thus opens all others.
//   - a deadline, OpensAhead before it: Each replica has its own timer, so no member depends on another.
//   - another member with a later log: The nodes compare all summaries whenever their link has come up, and announce
//     the replicas that they open. Raft does not reach a replica behind a cut link, or one whose disk was put back.
//   - the return of a member that the leader had missed: That member has to catch up.
//   - a change of the queue's record, of the nodes or of the cluster version: The reconciler has work.
//   - a step of the cluster's time of day, if the queue has messages or a deadline: The leader has to record it.
//   - a full disk: The leaders have to move, and the status has to say which queues suffer.
//   - damage, which the host's scrubber finds in the closed log: Only an open replica is repaired.
//
// A node that is down opens nothing: the first request elects among the others. That request opens one replica, whose
// pre-vote opens the others. A node keeps that pre-vote until its replica is open, so the request waits for no timer.

// Options connect Replicas to their node.
type Options struct {
	Dir      datadir.Dir
	Store    *wal.Store
	Tails    *Tails
	Registry *registry.Registry
	Clocks   *clocks.Set
	Memory   memory.Budget

	// These replace the values of rules.go if they are not zero.
	ReplicasMin, TrustFrom, OpenMax int
	CloseIdleAfter                  time.Duration

	// OpenCount counts the open replicas.
	OpenCount func() int
	// Queue returns an open replica, or nil.
	Queue func(uid uint64) *engine.Queue
	// Open opens a replica, unless the reconciler has to decide about it. past and summary may be nil.
	Open func(uid uint64, past *engine.Past, summary *Summary)
	// Opened is called when a replica is no longer listed.
	Opened func(uid uint64)
	// Sound reports whether the replica of a queue has not diverged, and needs no decision of the reconciler.
	Sound func(*control.Queue) bool
	// DiskFull reports whether the node's disk has no space.
	DiskFull func() bool
}

// Replicas has this node's replicas that are closed although nothing is wrong with them, and opens each when it
// is asked for. They are those of the node's start, and the dormant ones.
//
// The reconciler leaves a queue alone while it is listed here. It then gets the replicas that have failed to open, and
// those for which something must be destroyed, set aside or learned first.
type Replicas struct {
	Set       Set  // the listed replicas whose summaries hold; only this type changes it, under mu
	Summaries File // the node adds to it after Start

	o          Options
	workers    int          // for each asker
	room       int          // see pacedRoom
	startOrder []uint64     // the uids of the replicas of the start, until Start returns
	unchecked  atomic.Int64 // see Unchecked

	awaited sync.WaitGroup // counts the replicas for which the start waits
	opens   sync.WaitGroup // counts the workers, and the calls of open that have begun

	mu       sync.Mutex
	byUID    map[uint64]*closedReplica // guarded by mu
	unopened int                       // guarded by mu; counts the replicas with fromStart
	lines    [askerKinds]line          // guarded by mu
	running  bool                      // guarded by mu; allow was called, and stop was not
}

type closedReplica struct {
	asked     [askerKinds]bool // such a request is in its line
	begun     bool             // it is being opened
	fromStart bool             // it has been neither open nor dormant since the node's start
	awaited   bool             // it counts in Replicas.awaited
	deadline  *time.Timer      // opens it in time for its queue's next deadline; may be nil
	summary   *Summary         // nil unless it is dormant, and its log is not known to differ from that

	stopping sync.WaitGroup // until a replica that has been open in this process has stopped
	past     *engine.Past   // is set by then
}

// NewReplicas returns an empty list.
func NewReplicas(o Options) *Replicas {
	return &Replicas{
		Summaries: File{Dir: o.Dir}, o: o, byUID: make(map[uint64]*closedReplica),
		room:    min(pacedRoom, OpenMaxOf(o.Memory)/3),
		workers: 16 * runtime.GOMAXPROCS(0), // opening a log waits for reads of the disk
	}
}

// allow lets requests open their replicas.
func (s *Replicas) allow() {
	s.mu.Lock()
	s.running = true
	past := engine.PastAtStart(time.Now())
	for _, c := range s.byUID {
		c.past = past
	}
	s.mu.Unlock()
	s.o.Registry.WakeAll() // a change may have asked for its queue too early
}

// Stop waits for the replicas that are being opened, and lets no other begin.
func (s *Replicas) Stop() {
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

// Add lists a replica that is about to stop as dormant. The caller calls the result once it has stopped.
func (s *Replicas) Add(summary *Summary, untilDue time.Duration) (stopped func(*engine.Past)) {
	c := new(closedReplica)
	c.stopping.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byUID[summary.Group.ID] = c
	s.makeDormantLocked(c, summary, untilDue)
	return func(past *engine.Past) {
		c.past = past
		c.stopping.Done()
	}
}

func (s *Replicas) makeDormantLocked(c *closedReplica, summary *Summary, untilDue time.Duration) {
	c.summary = summary
	s.Set.Add(summary)
	if uid := summary.Group.ID; summary.Due != 0 {
		c.deadline = time.AfterFunc(untilDue-OpensAhead, func() { s.ask(uid, byDeadline) })
	}
}

// Ask has a replica opened for a client, and reports whether it is listed. It does not block.
func (s *Replicas) Ask(uid uint64) bool { return s.ask(uid, byClient) }

// OpenLater has a replica opened in its turn. Its summary answers for it until then.
func (s *Replicas) OpenLater(summary *Summary) { s.ask(summary.Group.ID, inBackground) }

// Withdraw ends the dormancy of a replica whose summary is wrong, and opens it in its turn.
func (s *Replicas) Withdraw(summary *Summary) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if uid := summary.Group.ID; s.byUID[uid] != nil && s.byUID[uid].summary == summary {
		s.byUID[uid].summary = nil
		s.Set.Remove(uid)
		s.askLocked(uid, inBackground)
	}
}

// Wanted is raftstore.HostOptions.Wanted. The others may elect and commit before the replica is open, so its
// summary no longer answers for it.
func (s *Replicas) Wanted(g raftstore.GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Set.Remove(uint64(g))
	return s.askLocked(uint64(g), byPeer)
}

// Postponed is control.Options.Postponed.
func (s *Replicas) Postponed(uid uint64, wanted bool) bool {
	if wanted {
		return s.ask(uid, byRegistry)
	}
	return s.Has(uid)
}

// Has reports whether a replica is listed.
func (s *Replicas) Has(uid uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byUID[uid] != nil
}

// untouched reports whether a summary holds, and nobody has begun to open its replica. It waits until that has stopped.
func (s *Replicas) untouched(summary *Summary) bool {
	s.mu.Lock()
	c := s.byUID[summary.Group.ID]
	untouched := c != nil && !c.begun && s.Set.Get(summary.Group.ID) == summary
	s.mu.Unlock()
	if untouched {
		c.stopping.Wait()
	}
	return untouched
}

// open opens a replica, unless that has begun already.
func (s *Replicas) open(uid uint64) {
	c := s.begin(uid)
	if c == nil {
		return
	}
	defer s.opens.Done()
	c.stopping.Wait()
	s.mu.Lock()
	summary := c.summary
	s.mu.Unlock()
	s.o.Open(uid, c.past, summary)
	awaited := s.end(uid)
	s.o.Opened(uid)
	if awaited {
		s.awaited.Done()
	}
}

// begin returns nil unless the caller is the one to open a replica.
func (s *Replicas) begin(uid uint64) *closedReplica {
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

func (s *Replicas) end(uid uint64) (awaited bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.byUID[uid]
	c.stopTimer()
	if c.fromStart {
		s.unopened--
	}
	delete(s.byUID, uid)
	s.Set.Remove(uid)
	return c.awaited
}
