package cluster

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"weida/broker/api/status"
	"weida/broker/cluster/recovery"
	"weida/broker/control"
	"weida/broker/control/clusterid"
	"weida/broker/endpoint"
	"weida/broker/endpoint/peer"
	"weida/broker/internal/datadir"
	"weida/internal/lists"
	"weida/raftstore"
	"weida/wal"
)

// This file is a running node's part in a recovery; see package recovery and control.Recovering.

// FinishRecovery completes the recovery of a data directory if one has begun, and returns its record. The result is nil
// if the directory was never recovered. starting says that the node goes on to run on the open store.
func FinishRecovery(dir datadir.Dir, store *wal.Store, starting bool) (*recovery.Record, error) {
	r, err := recovery.ReadRecord(dir)
	if err != nil || r == nil {
		return nil, err
	}
	first := store.Identity().Incarnation
	if !starting {
		first++
	}
	err = r.Apply(dir, store, first, func(id raftstore.ReplicaID) error {
		return dir.Write(joinedFile, encodeNumber(uint64(id)))
	})
	if err != nil {
		return nil, fmt.Errorf("complete the recovery of %s: %w", dir.Path, err)
	}
	return r, nil
}

// openRecovered is the first step of a start. It refuses a directory that a recovery has excluded.
func openRecovered(c *Config) (*recovery.Record, error) {
	r, err := FinishRecovery(c.Dir, c.Store, true)
	if errors.Is(err, recovery.ErrDamagedRecord) {
		c.Dir.Log.Error("file damaged", "err", err, "doing", "lost members are still refused, but are not told why")
	} else if err != nil {
		return nil, err
	}
	if fenced, err := c.Dir.Read(recovery.FencedFile); err != nil {
		return nil, err
	} else if fenced != nil {
		return nil, &FencedError{}
	}
	if r != nil && c.Store.Identity().Incarnation == r.Done {
		logRecovery(c.Dir, &r.Plan)
	}
	return r, nil
}

func logRecovery(dir datadir.Dir, p *recovery.Plan) {
	lost := lists.Map(p.Lost, func(m recovery.Member) string { return m.Name })
	dir.Log.Warn("cluster recovered", "plan", p.ID, "lostNodes", lost, "kept", p.Control.Keep, "mayBeLost", p.Control.Loss)
	for i := range p.Queues {
		if g := &p.Queues[i]; g.Keep == "" {
			dir.Log.Warn("no survivor had the queue", "group", g.Name, "lost", g.Loss)
		}
	}
}

// firstNodes returns the nodes to link to until the registry is read. After a recovery those are its survivors, with
// their new disk ids, and not all that the node file names. r may be nil.
func firstNodes(named []control.Node, r *recovery.Record) []control.Node {
	if r == nil {
		return named
	}
	var list []control.Node
	for _, m := range r.Plan.Survivors {
		list = append(list, control.Node{
			Metadata: control.Metadata{UID: m.Number, Name: m.Name},
			Spec:     control.NodeSpec{Fingerprint: m.Key, Address: m.Address}, Status: control.NodeStatus{Disk: m.Disk},
		})
	}
	for _, n := range named { // the node file may name members that were added since
		known := slices.ContainsFunc(list, func(o control.Node) bool { return o.Number() == n.Number() })
		if !known && !slices.Contains(r.Fence.Keys, n.Spec.Fingerprint) {
			list = append(list, n)
		}
	}
	return list
}

// setFence sets the keys and disks that the links refuse as excluded. r may be nil.
func setFence(o *peer.Options, r *recovery.Record) (err error) {
	if r == nil {
		return nil
	}
	o.FencedBelow = raftstore.NodeID(r.Index) // a node's number is the index of the entry that added it
	for _, text := range r.Fence.Keys {
		key, keyErr := endpoint.ParseFingerprint(text)
		o.FencedKeys, err = append(o.FencedKeys, key), errors.Join(err, keyErr)
	}
	for _, text := range r.Fence.Disks {
		disk, diskErr := parseID(text)
		o.FencedDisks, err = append(o.FencedDisks, disk), errors.Join(err, diskErr)
	}
	return err
}

// FencedError says that the cluster was recovered without this data directory.
type FencedError struct{ cause peer.DisplacedError }

func (e *FencedError) Error() string {
	return "the cluster was recovered without this data directory, so this node is out of the cluster; its files are " +
		"unchanged and may hold messages that the cluster has lost; to use the machine again, move the directory away " +
		"and run `weida node add`; if the node was named as a survivor, run `weida quorum recover` for it"
}

// Unwrap returns a *peer.DisplacedError, because the process must exit for the same reason.
func (e *FencedError) Unwrap() error { return &e.cause }

// fence stops a node that a recovered one has refused. One refusal is enough: the majority that this node knows may
// consist of nodes that were excluded too.
type fence struct{ once sync.Once }

// check looks at the error of a link.
func (f *fence) check(err error, dir datadir.Dir, d *displacement) {
	var refused *peer.RefusedError
	if !errors.As(err, &refused) || !refused.Remote || refused.Why != peer.Recovered {
		return
	}
	f.once.Do(func() {
		if err := dir.Write(recovery.FencedFile, []byte(refused.Peer.String()+"\n")); err != nil {
			dir.Log.Error("cannot record that this node is out of the cluster; do not start it again", "err", err)
		}
		d.set(&FencedError{peer.DisplacedError{By: refused.Node}})
	})
}

// ownerRecovery returns how the owner of a queue takes its log over, or nil unless the queue is being recovered.
func ownerRecovery(
	dir datadir.Dir, k *control.Queue, row *control.Replica, id clusterid.ID, next func() uint64,
) *raftstore.Recovery {
	if k.Status.Step != control.Recovering {
		return nil
	}
	return &raftstore.Recovery{
		Self: raftstore.ReplicaID(row.Replica),
		// The index of the decision keeps the terms apart if a queue starts empty more than once.
		SkipTerms:  raftstore.Term(control.RecoveryGap + row.Replica/control.ReplicasPerEntry - id.SkippedEntries()),
		RecordLoss: true,
		Done: func(last wal.Mark, discarded uint64) {
			loss := status.LossOfAllIn(k)
			if row.Made {
				loss = status.LossAfter(k, next(), discarded)
			}
			dir.Log.Warn("queue recovered", "queue", k.Metadata.Name, "term", uint64(last.Term), "index", uint64(last.Index),
				"mayBeLost", loss)
		},
	}
}

// aloneIn reports whether a replica is the only voter of its queue, before or after the current step.
func aloneIn(k *control.Queue, row *control.Replica) bool {
	other := func(r control.Replica) bool { return !r.Learner && r.Replica != row.Replica }
	rows := k.Status.Placement
	return !slices.ContainsFunc(rows, other) || !slices.ContainsFunc(control.Members(k.Status.Step, rows), other)
}
