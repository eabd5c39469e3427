package broker

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/fsync"
	"weida/raftstore"
)

// clusterVersion returns the cluster version: 1 until every member is known to support 2. It never decreases, also
// across a restart. It is lock-free and may be called from any goroutine.
//
// Use it to decide what to write or send, never to decide what to decode: another node may learn of a raise first.
func (n *Node) clusterVersion() uint32 {
	return max(n.registry.versions.current.Load(), control.FirstClusterVersion)
}

// versionFile records the cluster version on a node with seeds, in the format of joinedFile. The control log alone is
// not enough there: after a crash a replica may not know that the raise was committed.
const versionFile = "cluster-version"

// raiseRetry is the wait after a raise or a write of versionFile has failed.
const raiseRetry = time.Second

// clusterVersions is what one node knows of the cluster version. Zero means version 1.
type clusterVersions struct {
	current  atomic.Uint32 // durable on this node; new formats may be used
	applied  atomic.Uint32 // in this node's copy of the registry
	proposed atomic.Uint32 // by this node as control leader, and possibly in the log
}

// required is the version that a peer must support to be linked.
func (v *clusterVersions) required() uint32 {
	return max(v.current.Load(), v.applied.Load(), v.proposed.Load())
}

// maxVersion is the highest cluster version that this node supports.
func (c *Config) maxVersion() uint32 {
	if c.versionLimit != 0 {
		return c.versionLimit
	}
	return control.MaxClusterVersion
}

// versionKeeper raises the cluster version on the control leader, and puts a raise into effect on every node.
type versionKeeper struct {
	node   *Node
	stored uint32 // in versionFile; 0 if the file is absent or damaged
}

// load reads versionFile before the node speaks to any peer. A damaged file is written again from the control log.
func (k *versionKeeper) load() error {
	n := k.node
	b, err := readSmall(n.c.files, n.c.Dir, versionFile)
	if err != nil {
		n.c.Log.Warn("the cluster version is taken from the control log", "file", versionFile, "err", err)
		return nil
	}
	version, repair := joinedID(b)
	if uint64(version) > uint64(n.c.maxVersion()) {
		return fmt.Errorf("%s is at cluster version %d, and this build supports at most version %d; upgrade weida",
			n.c.Dir, uint64(version), n.c.maxVersion())
	}
	if !repair {
		k.stored = uint32(version)
	}
	n.registry.versions.current.Store(uint32(version))
	return nil
}

// start takes over the version of the replayed control log and keeps it up to date until the node closes. A node
// without seeds raises its version before it serves.
func (k *versionKeeper) start() {
	life := k.node.control.life
	if done, _ := k.step(life, k.node.cluster == nil); !done { // run repeats a step that failed, and logs the error
		k.node.control.work.Go(func() { k.run(life) })
	}
}

func (k *versionKeeper) run(ctx context.Context) {
	var logged string
	for {
		moved := k.node.Moved() // also closed after a link came up or the leader changed
		done, err := k.step(ctx, true)
		if done || ctx.Err() != nil {
			return
		}
		var retry <-chan time.Time
		if err != nil {
			moved, retry = nil, time.After(raiseRetry)
			if err.Error() != logged {
				logged = err.Error()
				k.node.c.Log.Warn("updating the cluster version failed; it is tried again", "err", err)
			}
		}
		select {
		case <-moved:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// step proposes a raise if that is possible and wanted, and adopts the registry's version. done says that the version
// is stored and cannot rise any further.
func (k *versionKeeper) step(ctx context.Context, propose bool) (done bool, err error) {
	n := k.node
	if propose {
		err = k.raise(ctx)
	}
	err = errors.Join(err, k.adopt())
	return err == nil && n.clusterVersion() == n.c.maxVersion(), err
}

// adopt puts the registry's version into effect once it is durable.
func (k *versionKeeper) adopt() (err error) {
	n, r := k.node, k.node.registry
	version := n.clusterVersion()
	r.mu.Lock()
	if r.raisedAt <= r.durable || r.replicated {
		version = max(version, r.state.ClusterVersion())
	}
	r.mu.Unlock()
	if n.cluster != nil && version > max(k.stored, control.FirstClusterVersion) {
		n.cluster.links.DropOutdated()
		err = fsync.WriteFileAtomic(n.c.files, n.c.Dir, versionFile, joinedText(raftstore.ReplicaID(version)))
		if err == nil {
			k.stored = version
		}
	}
	if version > n.clusterVersion() { // even if the file was not written: the raise is committed
		r.versions.current.Store(version)
		n.c.Log.Info("cluster version in effect", "version", version)
	}
	return err
}

// raise proposes this build's version if this node leads the control group and every node supports the version.
//
// Older peers are refused from before the proposal. A node that is added meanwhile is either seen by the second check,
// or enters the control group after the raise and is linked only if it supports the version.
func (k *versionKeeper) raise(ctx context.Context) error {
	n, r := k.node, k.node.registry
	to := n.c.maxVersion()
	if !k.canRaise(to) {
		return nil
	}
	before := r.versions.proposed.Swap(to)
	if n.cluster != nil {
		n.cluster.links.DropOutdated()
	}
	err := errNotLeading
	if k.canRaise(to) {
		_, err = r.putHere(ctx, control.Command{Raise: &control.Raise{To: to}}.Append(nil))
	}
	if errors.Is(err, errNotLeading) { // the raise is in no log
		r.versions.proposed.Store(before)
		return nil
	}
	return err
}

// canRaise says whether this node leads the control group and every other node is linked and supports the version. A
// node that is down holds the version back, because it may come back with an older build.
func (k *versionKeeper) canRaise(to uint32) bool {
	c, r := k.node.cluster, k.node.registry
	r.mu.Lock()
	wanted, nodes := r.leads && r.state.ClusterVersion() < to, r.state.Nodes()
	r.mu.Unlock()
	if !wanted || c == nil {
		return wanted
	}
	for i := range nodes {
		if id := raftstore.NodeID(nodes[i].Number()); id != c.number && c.links.Version(id) < to {
			return false
		}
	}
	return len(nodes) > 0
}
