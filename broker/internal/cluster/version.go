package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/broker/internal/registry"
	"weida/internal/cluster/feature"
	"weida/raftstore"
)

// versionFile records the cluster version on a node with seeds, as written by encodeNumber. The control log alone is
// not enough there: after a crash a replica may not know that the raise was committed.
const versionFile = "cluster-version"

// raiseRetry is the wait after a raise or a write of versionFile has failed.
const raiseRetry = time.Second

// versionKeeper raises the cluster version on the control leader, and puts a raise into effect on every node. In its
// fields, zero means version 1.
type versionKeeper struct {
	dir      datadir.Dir
	registry *registry.Registry
	peers    *Peers // nil without seeds
	max      uint32 // the highest version that this node supports
	founding bool   // this is the first start of a seed

	current  atomic.Uint32 // durable on this node; new formats may be used
	proposed atomic.Uint32 // by this node as control leader, and possibly in the log
	stored   uint32        // in versionFile; 0 if the file is absent or damaged
	waiters  versionWaiters
	reports  versionWaiters // of ReportVersion
}

func (k *versionKeeper) version() uint32 { return max(k.current.Load(), control.FirstClusterVersion) }

// required is the version that a peer must support to be linked.
func (k *versionKeeper) required() uint32 {
	return max(k.current.Load(), k.registry.AppliedClusterVersion(), k.proposed.Load())
}

// load reads versionFile before the node speaks to any peer. A damaged file is written again from the control log.
func (k *versionKeeper) load() error {
	data, err := k.dir.Read(versionFile)
	if err != nil {
		k.dir.Log.Warn("the cluster version is taken from the control log", "file", versionFile, "err", err)
		return nil
	}
	version, repair := decodeNumber(data)
	if version > uint64(k.max) {
		return fmt.Errorf("%s is at cluster version %d, and this build supports at most version %d; upgrade weida",
			k.dir.Path, version, k.max)
	}
	if !repair {
		k.stored = uint32(version)
	}
	k.current.Store(uint32(version))
	return nil
}

// start adopts the version of the replayed control log and keeps it up to date in the background. A node without seeds
// raises its version before start returns.
func (k *versionKeeper) start(t *tasks) {
	if done, _ := k.step(t.ctx, k.peers == nil); !done { // run repeats a step that failed, and logs the error
		t.run(k.run)
	}
}

func (k *versionKeeper) run(ctx context.Context) {
	var logged string
	for {
		changed := k.registry.Changed() // also closed after a link came up or the leader changed
		done, err := k.step(ctx, true)
		if done || ctx.Err() != nil {
			return
		}
		var retry <-chan time.Time
		if err != nil {
			changed, retry = nil, time.After(raiseRetry)
			if err.Error() != logged {
				logged = err.Error()
				k.dir.Log.Warn("updating the cluster version failed; it is tried again", "err", err)
			}
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// step proposes a raise if that is possible and wanted, and adopts the registry's version. done says that the version
// is stored and cannot rise any further.
func (k *versionKeeper) step(ctx context.Context, propose bool) (done bool, err error) {
	if propose {
		err = k.raise(ctx)
	}
	err = errors.Join(err, k.adopt())
	return err == nil && k.version() == k.max, err
}

// adopt puts the registry's version into effect once it is durable.
func (k *versionKeeper) adopt() (err error) {
	version := max(k.version(), k.registry.DurableClusterVersion())
	if k.peers != nil && version > max(k.stored, control.FirstClusterVersion) {
		k.peers.links.DropOutdated()
		if err = k.dir.Write(versionFile, encodeNumber(uint64(version))); err == nil {
			k.stored = version
		}
	}
	if version > k.version() { // even if the file was not written: the raise is committed
		k.current.Store(version)
		k.dir.Log.Info("cluster version in effect", "version", version)
	}
	return err
}

// raise proposes the target, if there is one.
//
// Older peers are refused from before the proposal. A node that is added meanwhile is either seen by the second check,
// or enters the control group after the raise and is linked only if it supports the version.
func (k *versionKeeper) raise(ctx context.Context) error {
	to := k.target()
	if to == 0 {
		return nil
	}
	before := k.proposed.Swap(max(to, k.proposed.Load()))
	if k.peers != nil {
		k.peers.links.DropOutdated()
	}
	err := registry.ErrNotLeader
	if k.target() >= to {
		raise := control.Raise{To: to, New: k.founding && to >= feature.Placement}
		_, err = k.registry.ProposeLocal(ctx, control.Command{Raise: &raise}.Append(nil))
	}
	if errors.Is(err, registry.ErrNotLeader) { // the raise is in no log
		k.proposed.Store(before)
		return nil
	}
	return err
}

// target returns the highest version that every node supports. It returns 0 unless this node leads the control group,
// and the cluster is below that version. A node that is down holds the version back, because it may come back with an
// older build.
func (k *versionKeeper) target() uint32 {
	var from uint32
	var nodes []control.Node
	leads := k.registry.ReadAsLeader(func(s *control.State) { from, nodes = s.ClusterVersion(), s.Nodes() })
	to := k.max
	for i := range nodes {
		if id := raftstore.NodeID(nodes[i].Number()); k.peers != nil && id != k.peers.number {
			to = min(to, k.peers.links.Version(id))
		}
	}
	if !leads || to <= from || k.peers != nil && len(nodes) == 0 {
		return 0
	}
	return to
}
