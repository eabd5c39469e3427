package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/broker/queue/engine"
	"weida/broker/queue/pool"
	"weida/internal/lists"
	"weida/raftstore"
)

// A replica has diverged when a majority contradicts its log or its state. It may hold the last copy of confirmed
// messages, so it is never opened again, replaced or removed without the operator. The one exception is
// aheadOfBlackout.

// divergedFile lists the diverged replicas of this node as JSON. Without it a restarted replica could be overwritten by
// the leader's snapshot before it notices the divergence again.
const divergedFile = "diverged"

// divergedSet is the content of divergedFile. An entry has no effect once its replica has left the node.
type divergedSet struct {
	dir datadir.Dir

	mu   sync.Mutex
	list []status.Divergence // guarded by mu

	writing sync.Mutex // held while the file is written, before mu
}

// load reads the file. A divergence that a damaged file no longer names is found again at the leader's next append.
func (d *divergedSet) load(dir datadir.Dir) error {
	d.dir = dir
	data, err := dir.Read(divergedFile)
	if err != nil || data == nil {
		return err
	}
	if json.Unmarshal(data, &d.list) != nil {
		d.list = nil
		if err := dir.KeepDamaged(divergedFile, data, "it listed the diverged replicas of this node"); err != nil {
			return err
		}
		return dir.Write(divergedFile, []byte("[]"))
	}
	return nil
}

func (d *divergedSet) find(group, replica uint64) (status.Divergence, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return lists.Lookup(d.list, func(x status.Divergence) bool { return x.Group == group && x.Replica == replica })
}

// recordedDiverged returns the queues that divergedFile names, each once.
func (r *Replicas) recordedDiverged() (queues []*control.Queue) {
	r.diverged.mu.Lock()
	uids := lists.Map(r.diverged.list, func(d status.Divergence) uint64 { return d.Group })
	r.diverged.mu.Unlock()
	slices.Sort(uids)
	for _, uid := range slices.Compact(uids) {
		if k, exists := r.registry.QueueOf(uid); exists {
			queues = append(queues, &k)
		}
	}
	return queues
}

// put records a divergence durably, in place of an earlier record of its replica.
func (d *divergedSet) put(x status.Divergence) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	same := func(o status.Divergence) bool { return o.Group == x.Group && o.Replica == x.Replica }
	d.mu.Lock()
	d.list = append(slices.DeleteFunc(d.list, same), x)
	list := slices.Clone(d.list)
	d.mu.Unlock()
	data, err := json.Marshal(list)
	if err == nil {
		err = d.dir.Write(divergedFile, data)
	}
	if err != nil {
		return fmt.Errorf("record the diverged replica: %w", err)
	}
	return nil
}

// openDivergence describes an open replica that has halted because it diverged. q may be nil.
func (r *Replicas) openDivergence(q *engine.Queue) (status.Divergence, bool) {
	if q == nil || !errors.Is(q.Err(), raftstore.ErrDiverged) {
		return status.Divergence{}, false
	}
	d, differs := r.queueDivergence(q)
	return d, differs && d.Against == 0
}

// groupDivergence describes an open replica that has diverged, or that differs from another.
func (r *Replicas) groupDivergence(g raftstore.Group) (d status.Divergence, differs bool) {
	s := g.Status()
	if s.Replication == nil {
		return d, false
	}
	d = status.Divergence{
		Group: uint64(s.Group), Replica: uint64(s.Replication.Self),
		Index: uint64(s.Marks.Applied), Term: uint64(s.Marks.Term),
	}
	halted, c := errors.Is(s.ReadOnly, raftstore.ErrDiverged), s.Replication.Conflict
	if c == nil && !halted {
		return d, false
	}
	if d.Dir = r.dir.Group(d.Group); c == nil {
		return d, true
	}
	if d.FromTerm, d.State = uint64(c.Term), c.State; c.State {
		d.Index = uint64(c.Index)
	}
	if !halted {
		d.Against = uint64(c.Node)
	}
	return d, true
}

// queueDivergence is groupDivergence with the messages of a queue.
func (r *Replicas) queueDivergence(q *engine.Queue) (status.Divergence, bool) {
	d, differs := r.groupDivergence(q.Group())
	if !differs {
		return d, false
	}
	if held, isPool := r.queues.HeldIn(q); isPool { // each of its queues has other offsets
		d.Messages = held.Present()
		return d, true
	}
	counts, terms := q.Counts(), q.TermStarts()
	d.NextOffset, d.Messages = counts.In, counts.Present()
	if len(terms) > 0 {
		d.Term = terms[len(terms)-1].Term
	}
	if k := slices.IndexFunc(terms, func(t engine.TermStart) bool { return t.Term >= d.FromTerm }); d.FromTerm != 0 {
		if d.FromOffset = counts.In; k >= 0 {
			d.FromOffset = terms[k].Offset
		}
	}
	return d, true
}

// divergence describes a diverged replica whose files are still in place. open is the group's open queue, or nil.
func (r *Replicas) divergence(open *engine.Queue, group, replica uint64) (status.Divergence, bool) {
	if d, ok := r.openDivergence(open); ok && d.Replica == replica {
		return d, true
	}
	d, ok := r.diverged.find(group, replica)
	if !ok {
		return d, false
	}
	d.Dir = r.dir.Group(group)
	exists, err := r.store.HasLog(raftstore.GroupID(group))
	return d, exists || err != nil
}

// Divergences lists this node's diverged replicas of the given queues and of the control group, and those that differ
// from another while no majority has decided.
func (r *Replicas) Divergences(queues []*control.Queue) (list []status.Divergence) {
	if d, ok := r.groupDivergence(r.registry.Group()); ok {
		list = append(list, d)
	}
	for _, k := range queues {
		row := r.self.replica(k)
		if row == nil {
			continue
		}
		q := r.queues.Of(k)
		d, ok := r.divergence(q, k.Metadata.UID, row.Replica)
		if !ok && q != nil {
			d, ok = r.queueDivergence(q)
		}
		if ok {
			list = append(list, d)
		}
	}
	return list
}

// Diverged returns an error if this node's replica of the queue is recorded as diverged.
func (r *Replicas) Diverged(k *control.Queue) error {
	if row := r.self.replica(k); row != nil {
		if d, ok := r.divergence(nil, k.Metadata.UID, row.Replica); ok {
			return divergedError(&d, r.self.name)
		}
	}
	return nil
}

// closeDiverged records a divergence and then closes the replica, so that clients are sent to the others. It then takes
// the first lost offset from the log, because the leader may have forgotten it. q is nil if all that has been done.
func (r *Replicas) closeDiverged(q *engine.Queue, d status.Divergence) error {
	if err := r.diverged.put(d); err != nil || q == nil {
		return err
	}
	s := q.Group().Status().Replication
	r.queues.close(q)
	if s == nil || s.Conflict == nil || s.Conflict.State {
		return nil
	}
	if shared, ok := r.countLog(d.Group, s.Conflict.Index); ok && shared.NextOffset < d.FromOffset {
		d.FromOffset = shared.NextOffset
		return r.diverged.put(d)
	}
	return nil
}

// countLog returns the counts of a closed replica after its entries before an index, or after all if that is 0. It does
// not go back behind the snapshot.
func (r *Replicas) countLog(group uint64, before raftstore.Index) (counts pool.Preview, ok bool) {
	log, err := r.store.OpenLog(raftstore.GroupID(group))
	if err == nil {
		counts, err = pool.PreviewOf(&raftstore.LogReader{Log: log, Before: before})
		err = errors.Join(err, log.Close())
	}
	if err != nil {
		r.dir.Log.Warn("cannot count the messages of a closed replica", "group", group, "err", err)
	}
	return counts, err == nil
}

// divergedError is the reconciler's error for a diverged replica. It is not marked Lost, so nothing replaces it.
func divergedError(d *status.Divergence, node string) error {
	return &control.Trouble{Reason: status.ReasonDiverged, Message: d.Why(node, nil) + "; " + d.Remedy(node)}
}

// aheadOfBlackout gives up a diverged learner, and returns nil for any other replica. After a blackout the voters of a
// written queue adopt their best log, and a learner may have applied more. The queue's data-loss event covers those
// entries, and the learner's files are set aside. The spec cannot tell whether that happened, because the durability
// may have changed since. row may be nil.
func aheadOfBlackout(k *control.Queue, row *control.Replica) error {
	if row == nil || !row.Learner {
		return nil
	}
	return &control.Trouble{Reason: reasonAhead, Lost: true, Message: fmt.Sprintf("this learner has entries that the "+
		"voters have lost; its files in groups/%d are set aside, and a new replica takes its place",
		k.Metadata.UID)}
}
