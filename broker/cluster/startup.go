package cluster

import (
	"errors"
	"runtime"
	"sync"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/raftstore"
)

// startup opens the replicas that the node has at its start, while the node serves. It opens them in the order of the
// registry, which is the same on every node. A replica that a client or a peer asks for does not wait for its turn.
// An idle one may stay dormant until somebody does.
//
// The reconciler leaves a queue alone until startup is done with it. It then gets the replicas that failed, and those
// for which something must be destroyed, set aside or learned first.
type startup struct {
	replicas *Replicas
	opened   func(uid uint64) // is called when startup is done with a queue
	// Each kind of request has slots of its own, so that long recoveries in one kind delay no other.
	inTurn int
	slots  [askerKinds]chan struct{}

	order []uint64
	left  sync.WaitGroup // counts the closed replicas that are not dormant, until run returns
	opens sync.WaitGroup // counts the calls of open that have begun

	mu      sync.Mutex
	closed  map[uint64]*closedReplica // guarded by mu; has the uids that startup is not done with
	dormant dormant.Set               // those of them that are dormant; it changes under mu
	running bool                      // guarded by mu; allow was called, and stop was not
}

// asker is a kind of request for a replica.
type asker uint8

const (
	byClient asker = iota
	byPeer
	askerKinds
)

// closedReplica is a replica that startup has not opened yet.
type closedReplica struct {
	asked [askerKinds]bool // such a request waits for a slot
	begun bool
}

func newStartup(r *Replicas, opened func(uid uint64)) *startup {
	s := &startup{replicas: r, opened: opened, closed: make(map[uint64]*closedReplica)}
	s.inTurn = 16 * runtime.GOMAXPROCS(0) // opening a log waits for reads of the disk
	for kind := range s.slots {
		s.slots[kind] = make(chan struct{}, s.inTurn)
	}
	return s
}

// list notes the replicas that the registry places on this node. None is opened before allow.
func (s *startup) list() {
	queues := s.replicas.registry.Copy().Queues
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range queues {
		if uid := queues[i].Metadata.UID; s.replicas.self.replica(&queues[i]) != nil {
			s.order = append(s.order, uid)
			s.closed[uid] = new(closedReplica)
		}
	}
	s.left.Add(len(s.order))
}

// allow lets requests open their replicas.
func (s *startup) allow() {
	s.mu.Lock()
	s.running = true
	s.mu.Unlock()
	s.replicas.registry.WakeAll() // a change may have asked for its queue too early
}

// run returns when each replica is open or dormant. summaryOf returns the summary of one that may be dormant, or nil.
func (s *startup) run(summaryOf func(uid uint64) *dormant.Summary) {
	s.inTurns(s.order, func(uid uint64) {
		if summary := summaryOf(uid); summary != nil {
			s.makeDormant(uid, summary)
		} else {
			s.open(uid)
		}
	})
	s.order = nil
	s.left.Wait()
}

// inTurns calls work with each uid, and with a limited number at a time.
func (s *startup) inTurns(uids []uint64, work func(uid uint64)) {
	turns := make(chan uint64, len(uids))
	for _, uid := range uids {
		turns <- uid
	}
	close(turns)
	var workers sync.WaitGroup
	for range min(s.inTurn, len(uids)) {
		workers.Go(func() { // a goroutine for each queue would have to grow its stack anew
			for uid := range turns {
				work(uid)
				runtime.Gosched() // a log in the page cache opens without a wait, and requests need the CPUs too
			}
		})
	}
	workers.Wait()
}

// stop waits for the replicas that are being opened, and lets no other begin.
func (s *startup) stop() {
	s.mu.Lock()
	s.running = false
	s.mu.Unlock()
	s.opens.Wait()
}

// makeDormant does nothing if somebody has asked for the replica.
func (s *startup) makeDormant(uid uint64, summary *dormant.Summary) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.closed[uid]; c != nil && *c == (closedReplica{}) {
		s.dormant.Add(summary)
		s.left.Done()
	}
}

// hasten opens a queue before its turn, and reports whether startup is not done with it. It does not block.
func (s *startup) hasten(uid uint64, kind asker) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.closed[uid]
	if c != nil && s.running && !c.begun && !c.asked[kind] {
		c.asked[kind] = true
		go func() {
			s.slots[kind] <- struct{}{}
			s.open(uid)
			<-s.slots[kind]
		}()
	}
	return c != nil
}

// wantedByPeer is raftstore.HostOptions.Wanted.
func (s *startup) wantedByPeer(g raftstore.GroupID) bool { return s.hasten(uint64(g), byPeer) }

// postponed is control.Options.Postponed. It reports whether startup is not done with a queue.
func (s *startup) postponed(uid uint64, wanted bool) bool {
	if wanted {
		return s.hasten(uid, byClient)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed[uid] != nil
}

// counts returns how many replicas are dormant, and how many others startup is not done with.
func (s *startup) counts() (dormant, unopened int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dormant.Len(), len(s.closed) - s.dormant.Len()
}

// untouched reports whether a replica is dormant, and nobody has begun to open it.
func (s *startup) untouched(uid uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.closed[uid]
	return c != nil && !c.begun && s.dormant.Get(uid) != nil
}

// open opens a queue, unless that has begun already.
func (s *startup) open(uid uint64) {
	if !s.begin(uid) {
		return
	}
	defer s.opens.Done()
	r := s.replicas
	if k, ok := r.registry.QueueOf(uid); ok && r.opensAtStart(&k) {
		q, err := r.open(&k, r.self.replica(&k), nil)
		if _, logged := errors.AsType[*control.Trouble](err); err != nil && !logged {
			r.dir.Log.Error("queue not opened", "queue", k.Metadata.Name, "err", err)
		}
		if err == nil && k.Status.ObservedGeneration > 0 {
			q.SetReady()
		}
	}
	wasDormant := s.end(uid)
	s.opened(uid)
	if !wasDormant {
		s.left.Done()
	}
}

// begin reports whether the caller is the one to open a queue.
func (s *startup) begin(uid uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.closed[uid]
	if c == nil || c.begun || !s.running {
		return false
	}
	c.begun = true
	s.opens.Add(1)
	return true
}

func (s *startup) end(uid uint64) (wasDormant bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.closed, uid)
	return s.dormant.Remove(uid)
}

// opensAtStart reports whether this node has a replica of a queue that needs no decision of the reconciler.
func (r *Replicas) opensAtStart(k *control.Queue) bool {
	uid, row := k.Metadata.UID, r.self.replica(k)
	var retired bool
	r.registry.Read(func(s *control.State) { retired = len(s.RetiredOf(uid)) > 0 })
	if k.Status.Destroying || row == nil || retired || len(r.toSetAside(uid, k.Status.Placement)) > 0 {
		return false
	}
	wait, err := r.mustCatchUp(k, row)
	return err != nil || !wait
}
