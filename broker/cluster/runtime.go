package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/fsync"
	"weida/raftstore"
)

var errNotOpen = errors.New("the queue is not open here")

// reconcilerRuntime implements control.Runtime. Its methods are called with the registry locked and return at once.
// Slow work runs as a job, which wakes the reconciler when it ends.
type reconcilerRuntime struct {
	self     *self
	host     *raftstore.Host
	registry *registry.Registry
	peers    *Peers // nil without seeds
	queues   *Queues
	replicas *Replicas
	tasks    *tasks
	jobs     *jobRunner

	mu        sync.Mutex
	destroyed map[uint64]uint64 // guarded by mu; by group, a replica that is gone and that Destroy has not reported yet
}

// Ensure implements control.NodeRuntime.
func (rt *reconcilerRuntime) Ensure(k control.Queue) (bool, error) {
	if !k.HasGroup() {
		return rt.ensurePooled(&k)
	}
	uid, row := k.Metadata.UID, rt.self.replica(&k)
	if row == nil {
		return false, errors.New("no replica of the queue is placed on this node and disk")
	}
	if rt.jobs.busy(uid) {
		return false, nil
	}
	if lost := rt.replicas.toSetAside(uid, k.Status.Placement); len(lost) > 0 {
		return false, fmt.Errorf("lost replica %d must be set aside first", lost[0].Replica)
	}
	q := rt.queues.Of(&k)
	// A replica that halted for lack of descriptors or memory has sound files, and only needs to be reopened.
	if q == nil || q.Owned() != row.Owner || q.Replica() != row.Replica || fsync.IsShortage(q.Err()) {
		return false, rt.jobs.start(uid, func(ctx context.Context) error {
			if q == nil {
				return rt.open(ctx, &k, row, nil)
			}
			rt.queues.close(q)
			return rt.open(ctx, &k, row, q.Past())
		})
	}
	return rt.adopt(q, &k)
}

// adopt brings an open queue in line with its record.
func (rt *reconcilerRuntime) adopt(q *engine.Queue, k *control.Queue) (bool, error) {
	if configure, adopted := q.SetSpec(k.Spec, k.Metadata.DeletionTimestamp != 0); !adopted {
		configure.Spares = configure.TTLByPublish && q.Policy().SparesPresent && k.HasDefaultTTL()
		job := func(ctx context.Context) error { return rt.configure(ctx, q, k, configure) }
		return false, rt.jobs.start(k.Metadata.UID, job)
	}
	markReady(q, k)
	return true, nil
}

// configure writes a command from SetSpec to a queue's log.
//
// A policy removes messages, so an outdated one must not replace the current one. A new leader's registry may be older
// than that of the leader before, and catches up first. An exclusive queue has had no other leader.
func (rt *reconcilerRuntime) configure(ctx context.Context, q *engine.Queue, k *control.Queue, c queue.Command) error {
	if c.Kind == queue.SetPolicy && rt.peers != nil && !k.Spec.IsExclusive() {
		if !rt.peers.catchUp(ctx) {
			return errors.New("the delivery policy is not changed until the control group confirms the spec")
		}
		var current control.Queue
		rt.registry.Read(func(s *control.State) { current, _ = s.QueueOf(k.Metadata.UID) })
		if current.Spec.Delivery != k.Spec.Delivery || current.Spec.Lifetime != k.Spec.Lifetime ||
			engine.PolicyOf(&current.Spec) != *c.Policy {
			return nil // the reconciler decides again
		}
	}
	if _, err := q.Ask(ctx, c); err != nil {
		return err
	}
	return nil
}

// open opens a replica, or else lets the registry catch up so that the reconciler decides again.
func (rt *reconcilerRuntime) open(
	ctx context.Context, k *control.Queue, row *control.Replica, past *engine.Past,
) error {
	mustCatchUp, err := rt.replicas.mustCatchUp(k, row)
	switch {
	case err != nil:
	case !mustCatchUp:
		_, err = rt.replicas.open(k, row, past, nil)
	case rt.peers.catchUp(ctx):
		rt.replicas.caughtUp.Store(true)
	}
	return err
}

// StopAdmission implements control.NodeRuntime.
func (rt *reconcilerRuntime) StopAdmission(k control.Queue) (bool, error) {
	if q := rt.queues.Of(&k); q != nil {
		q.StartDrain()
	}
	return true, nil // Ensure writes it to the queue's log
}

// Drained implements control.NodeRuntime.
func (rt *reconcilerRuntime) Drained(k control.Queue) (control.Drain, error) {
	q := rt.queues.Of(&k)
	if q == nil {
		return control.Drain{}, errNotOpen
	}
	return q.Drained(), nil
}

// Disconnect implements control.NodeRuntime.
func (rt *reconcilerRuntime) Disconnect(k control.Queue) (bool, control.Drain, error) {
	q := rt.queues.Of(&k)
	if q == nil {
		return !rt.jobs.busy(k.Metadata.UID), control.Drain{}, nil
	}
	ended, drain := q.Disconnect()
	return ended, drain, nil
}

// SetAside implements control.NodeRuntime.
func (rt *reconcilerRuntime) SetAside(k control.Queue, r control.Replica) (bool, error) {
	uid := k.Metadata.UID
	if rt.replicas.store.IsAside(asideOf(uid, r.Replica)) {
		return true, nil
	}
	if wait := rt.replicas.Damage.cooldown(uid, time.Now()); wait > 0 {
		return false, fmt.Errorf("replica %d of queue %q is lost shortly after the previous one, and is set aside in %v; "+
			"check the disk", r.Replica, k.Metadata.Name, wait.Round(time.Second))
	}
	return false, rt.jobs.start(uid, func(context.Context) error { return rt.replicas.setAside(uid) })
}

// Destroy implements control.NodeRuntime.
func (rt *reconcilerRuntime) Destroy(group uint64, r control.Replica) (bool, error) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if replica, ok := rt.destroyed[group]; ok && replica == r.Replica && !rt.jobs.busy(group) {
		delete(rt.destroyed, group)
		return true, nil
	}
	return false, rt.jobs.start(group, func(context.Context) error {
		if err := rt.replicas.destroy(group, r); err != nil {
			return err
		}
		rt.mu.Lock()
		defer rt.mu.Unlock()
		rt.destroyed[group] = r.Replica
		return nil
	})
}

// Propose implements control.NodeRuntime.
func (rt *reconcilerRuntime) Propose(cmd control.Command) error {
	return rt.registry.ProposeLocked(cmd, rt.tasks.run)
}

// Group implements control.NodeRuntime.
func (rt *reconcilerRuntime) Group(k control.Queue) (control.Group, error) {
	q := rt.queues.Of(&k)
	if q == nil {
		return control.Group{}, errNotOpen
	}
	if !k.HasGroup() { // the pool's record reports the troubles of its group
		return control.Group{Serves: q.Leadership().Local != nil}, nil
	}
	if d, ok := rt.replicas.openDivergence(q); ok {
		if err := aheadOfBlackout(&k, rt.self.replica(&k)); err != nil {
			return control.Group{}, err
		}
		err := rt.jobs.start(d.Group, func(context.Context) error { return rt.replicas.closeDiverged(q, d) })
		return control.Group{}, errors.Join(divergedError(&d, rt.self.name), err)
	}
	status := q.Group().Status()
	if row := rt.self.replica(&k); row != nil {
		err := q.Err()
		if damage := status.Damaged; err == nil && damageReason(damage) != "" && rt.othersUp(&k, row) {
			err = damage // the replica has kept serving its sound data, and now the others can take over
		}
		if err != nil {
			return control.Group{}, rt.replicas.classify(&k, row, err)
		}
	}
	g := engine.GroupOf(status)
	// A replica that has begun to lead since Ensure must not report the queue ready before its log has the policy. The
	// change of role has woken the reconciler.
	g.Serves = g.Serves && q.Leadership().Local != nil && q.Policy() == engine.PolicyOf(&k.Spec)
	if !g.Serves && errors.Is(status.ReadOnly, raftstore.ErrDiskFull) {
		return g, nil // the queue continues without this replica
	}
	return g, status.ReadOnly
}

// othersUp reports whether a majority of a queue's voters is reachable without one replica.
func (rt *reconcilerRuntime) othersUp(k *control.Queue, without *control.Replica) bool {
	voters, up := 0, 0
	for _, r := range k.Status.Placement {
		if r.Learner {
			continue
		}
		voters++
		if r.Replica != without.Replica && r.Lost == "" && rt.Reachable(r.Number) {
			up++
		}
	}
	return up > voters/2
}

// Reconfigure implements control.NodeRuntime.
func (rt *reconcilerRuntime) Reconfigure(k control.Queue, want []control.Replica) error {
	q := rt.queues.Of(&k)
	if q == nil {
		return errNotOpen
	}
	return reconfigure(q.Group(), want)
}

// Transfer implements control.NodeRuntime.
func (rt *reconcilerRuntime) Transfer(k control.Queue, to control.Replica) error {
	q := rt.queues.Of(&k)
	if q == nil {
		return errNotOpen
	}
	return q.Group().Reconfigure(raftstore.Change{TransferTo: raftstore.ReplicaID(to.Replica)})
}

// Reachable implements control.LeaderRuntime.
func (rt *reconcilerRuntime) Reachable(number uint64) bool {
	id := raftstore.NodeID(number)
	return rt.peers == nil || id == rt.peers.number || rt.peers.links.Reachable(id)
}

// Sound implements control.LeaderRuntime.
func (rt *reconcilerRuntime) Sound(number uint64) bool {
	return rt.peers == nil || rt.host.DiskOf(raftstore.NodeID(number)) == 0
}

// ControlGroup implements control.LeaderRuntime.
func (rt *reconcilerRuntime) ControlGroup() (control.Group, error) {
	status := rt.registry.Group().Status()
	g := engine.GroupOf(status)
	if status.Replication == nil { // the owner is the only member
		for _, r := range rt.registry.StateLocked().Cluster().Replicas {
			g.Members = append(g.Members, control.Member{
				Replica: r.Replica, Number: r.Number, Learner: r.Learner, CaughtUp: true, Held: true,
			})
		}
	}
	return g, status.ReadOnly
}

// ReconfigureControl implements control.LeaderRuntime.
func (rt *reconcilerRuntime) ReconfigureControl(want []control.Replica) error {
	if rt.peers == nil {
		return errors.New("this node was started without seeds and is a cluster of its own; start it with seeds to add " +
			"others")
	}
	return reconfigure(rt.registry.Group(), want)
}

// reconfigure ignores ErrChangePending: the reconciler asks again when the pending change has ended.
func reconfigure(g raftstore.Group, want []control.Replica) error {
	err := g.Reconfigure(raftstore.Change{Members: engine.Members(want)})
	if errors.Is(err, raftstore.ErrChangePending) {
		return nil
	}
	return err
}
