package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/engine"
	"weida/fsync"
	"weida/raftstore"
)

// A replica has diverged when the leader's log contradicts entries that are committed here. It may hold the last copy
// of confirmed messages, so it is never opened again, replaced or removed without the operator.

// divergedFile lists the diverged replicas of this node as JSON. Without it a restarted replica could be overwritten by
// the leader's snapshot before it notices the divergence again.
const divergedFile = "diverged"

// divergedSet is the content of divergedFile. An entry has no effect once its replica has left the node.
type divergedSet struct {
	mu   sync.Mutex
	list []admin.Divergence // guarded by mu

	writing sync.Mutex
	stored  int // guarded by writing; how many entries of list are in the file
}

// load reads the file. A divergence that a damaged file no longer names is found again at the leader's next append.
func (d *divergedSet) load(c *Config) error {
	text, err := readSmall(c.files, c.Dir, divergedFile)
	if err != nil || text == nil {
		return err
	}
	if json.Unmarshal(text, &d.list) != nil {
		d.list = nil
		return keepDamaged(c.files, c.Dir, divergedFile, text, c.Log, "it listed the diverged replicas of this node")
	}
	d.stored = len(d.list)
	return nil
}

func (d *divergedSet) find(group, replica uint64) (admin.Divergence, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.list {
		if x.Group == group && x.Replica == replica {
			return x, true
		}
	}
	return admin.Divergence{}, false
}

// add records a divergence durably.
func (d *divergedSet) add(c *Config, x admin.Divergence) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	_, known := d.find(x.Group, x.Replica)
	d.mu.Lock()
	if !known {
		d.list = append(d.list, x)
	}
	list := slices.Clone(d.list)
	d.mu.Unlock()
	if d.stored == len(list) {
		return nil
	}
	text, err := json.Marshal(list)
	if err == nil {
		err = fsync.WriteFileAtomic(c.files, c.Dir, divergedFile, text)
	}
	if err != nil {
		return fmt.Errorf("record the diverged replica: %w", err)
	}
	d.stored = len(list)
	return nil
}

func (n *Node) groupDir(group uint64) string {
	return filepath.Join(n.c.Dir, "groups", fmt.Sprint(group))
}

// divergenceOf describes an open replica that has halted because it diverged.
func (n *Node) divergenceOf(q *engine.Queue) (admin.Divergence, bool) {
	if q == nil || !errors.Is(q.Err(), raftstore.ErrDiverged) {
		return admin.Divergence{}, false
	}
	marks := q.Group().Status().Marks
	d := admin.Divergence{
		Group: uint64(q.ID()), Replica: q.Replica(), Dir: n.groupDir(uint64(q.ID())), Index: uint64(marks.Applied),
		Term: uint64(marks.Term),
	}
	if terms := q.TermStarts(); len(terms) > 0 {
		d.Term = terms[len(terms)-1].Term
	}
	counts := q.Counts()
	d.NextOffset, d.Messages = counts.In, counts.Ready+counts.Unsettled
	return d, true
}

// divergence describes a replica of this node that has diverged, open or not, while its files are in place.
func (n *Node) divergence(open *engine.Queue, group, replica uint64) (admin.Divergence, bool) {
	if d, ok := n.divergenceOf(open); ok && d.Replica == replica {
		return d, true
	}
	d, ok := n.diverged.find(group, replica)
	if !ok {
		return d, false
	}
	d.Dir = n.groupDir(group)
	here, err := n.store.HasLog(raftstore.GroupID(group))
	return d, here || err != nil
}

// divergences lists the diverged replicas of this node, the control group's included.
func (n *Node) divergences() (list []admin.Divergence) {
	if errors.Is(n.registry.trouble(), raftstore.ErrDiverged) {
		s := n.registry.group.Status()
		list = append(list, admin.Divergence{
			Group: uint64(controlGroup), Replica: uint64(s.Replication.Self), Dir: n.groupDir(uint64(controlGroup)),
			Index: uint64(s.Marks.Applied), Term: uint64(s.Marks.Term),
		})
	}
	queues := n.registry.copy().Queues
	for i := range queues {
		k := &queues[i]
		if row := n.row(k); row != nil {
			if d, ok := n.divergence(n.serving(*k), k.Metadata.UID, row.Replica); ok {
				list = append(list, d)
			}
		}
	}
	return list
}

// divergedTrouble is the error of a diverged replica as the reconciler takes it. It is not Lost: nothing replaces it.
func (n *Node) divergedTrouble(d *admin.Divergence) error {
	return &control.Trouble{Reason: admin.ReasonDiverged, Message: d.Why(n.c.Name, nil) + "; " + d.Remedy(n.c.Name)}
}

// closeDiverged records a divergence and closes the replica in the background, so that clients are sent to the others.
// It returns the replica's error.
func (c *controller) closeDiverged(q *engine.Queue, d admin.Divergence) error {
	n := c.node
	err := c.do(d.Group, func() error {
		if err := n.diverged.add(&n.c, d); err != nil {
			return err
		}
		n.close(q)
		return nil
	})
	return errors.Join(n.divergedTrouble(&d), err)
}
