package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/raftstore"
)

// versionFile records the cluster version on a node with seeds, as written by encodeNumber. The control log alone is
// not enough there: after a crash a replica may not know that the raise was committed.
const versionFile = "cluster-version"

// raiseRetry is the wait after a raise or a write of versionFile has failed.
const raiseRetry = time.Second

// versionKeeper raises the cluster version on the control leader, and puts a raise into effect on every node.
type versionKeeper struct {
	dir      datadir.Dir
	registry *registry.Registry
	peers    *Peers   // nil without seeds
	max      uint32   // the highest version that this node supports
	hold     bool     // see Config.Hold
	first    [][]byte // see Config.FirstEntries

	current  atomic.Uint32 // durable on this node; 0 until it is at least control.MinClusterVersion
	proposed atomic.Uint32 // by this node as control leader, and possibly in the log
	stored   uint32        // in versionFile; 0 if the file is absent or damaged
}

func (k *versionKeeper) version() uint32 { return max(k.current.Load(), control.MinClusterVersion) }

// required is the version that a peer must support to be linked.
func (k *versionKeeper) required() uint32 {
	return max(k.version(), k.registry.AppliedClusterVersion(), k.proposed.Load())
}

// use puts a version into effect, and reports whether it is new. It ignores one at which this build does not serve.
func (k *versionKeeper) use(version uint32) bool {
	if version < control.MinClusterVersion || version <= k.current.Load() {
		return false
	}
	if k.current.Swap(version) == 0 {
		k.registry.AllowChanges()
	}
	if k.hold && version == control.MinClusterVersion {
		k.dir.Log.Info("this node holds the cluster version", "version", version)
	} else if k.hold {
		k.dir.Log.Warn("the hold of the cluster version has no effect, because the version has risen already; the "+
			"previous release cannot open this data", "version", version)
	}
	return true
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
	k.use(uint32(version))
	return nil
}

// found writes the first entry of a node without seeds, unless its log has one. That entry sets the cluster version.
func (k *versionKeeper) found(ctx context.Context) error {
	if k.registry.Group().Status().Marks.Committed > 0 {
		return nil
	}
	if len(k.first) > 0 {
		return k.writeFirst(ctx)
	}
	_, err := k.registry.ProposeLocal(ctx, control.Command{Raise: &control.Raise{To: k.ownLimit()}}.Append(nil))
	return err
}

// writeFirst begins the log of a new cluster with Config.FirstEntries.
func (k *versionKeeper) writeFirst(ctx context.Context) error {
	for _, command := range k.first {
		res, err := k.registry.ProposeLocal(ctx, command)
		if err != nil {
			return err
		}
		if res.Err != nil {
			return res.Err
		}
	}
	return nil
}

// open adopts the version of the replayed control log. A node without seeds raises it first.
func (k *versionKeeper) open(ctx context.Context) {
	_, _ = k.step(ctx, k.peers == nil) // run repeats a step that failed, and logs the error
	var entries uint64
	k.registry.Read(func(s *control.State) { entries = s.Version() })
	if k.current.Load() == 0 && entries > 0 {
		k.dir.Log.Info("this node serves once a majority of its cluster runs this build")
	}
}

// run keeps the version up to date, until it cannot rise any further.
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
	return err == nil && k.current.Load() == k.max, err
}

// adopt puts the registry's version into effect once it is durable.
func (k *versionKeeper) adopt() (err error) {
	version := max(k.current.Load(), k.registry.DurableClusterVersion())
	if k.peers != nil && version > k.stored && version >= control.MinClusterVersion {
		k.peers.links.DropOutdated()
		if err = k.dir.Write(versionFile, encodeNumber(uint64(version))); err == nil {
			k.stored = version
		}
	}
	if k.use(version) { // even if the file was not written: the raise is committed
		k.dir.Log.Info("cluster version in effect", "version", version)
	}
	return err
}

// raise proposes the target, if there is one.
//
// Older peers are refused from before the proposal. A node that is added meanwhile is either seen by the second check,
// or enters the control group after the raise and is linked only if it supports the version.
func (k *versionKeeper) raise(ctx context.Context) error {
	raise := k.target()
	if raise.To == 0 {
		return nil
	}
	before := k.proposed.Swap(max(raise.To, k.proposed.Load()))
	if k.peers != nil {
		k.peers.links.DropOutdated()
	}
	err := registry.ErrNotLeader
	if k.target().To >= raise.To {
		err = k.propose(ctx, raise)
	}
	if errors.Is(err, registry.ErrNotLeader) { // the raise is in no log
		k.proposed.Store(before)
		return nil
	}
	return err
}

func (k *versionKeeper) propose(ctx context.Context, raise control.Raise) error {
	if raise.New {
		if err := k.writeFirst(ctx); err != nil {
			return err
		}
	}
	_, err := k.registry.ProposeLocal(ctx, control.Command{Raise: &raise}.Append(nil))
	return err
}

// target returns the raise that is due. Its version is 0 if there is none, or another node leads the control group.
//
// A member that is down keeps the cluster at control.MinClusterVersion, because it may come back with the previous
// release or with a hold. It cannot keep it lower, because an older build is refused in any case. A new cluster has no
// members yet, and does not wait for the seeds that are down.
func (k *versionKeeper) target() control.Raise {
	var from uint32
	var nodes []control.Node
	if !k.registry.ReadAsLeader(func(s *control.State) { from, nodes = s.ClusterVersion(), s.Nodes() }) {
		return control.Raise{}
	}
	raise := control.Raise{To: k.ownLimit()}
	if k.peers != nil {
		raise.New = len(nodes) == 0 && from < control.MinClusterVersion
		if len(nodes) == 0 {
			nodes = k.peers.named
		}
		for i := range nodes {
			id := raftstore.NodeID(nodes[i].Number())
			limit, linked := k.limitOf(id)
			if id != k.peers.number && (linked || !raise.New) {
				raise.To = min(raise.To, limit)
			}
		}
	}
	if raise.To <= from {
		return control.Raise{}
	}
	return raise
}

// ownLimit returns the highest version to which this node lets the cluster rise.
func (k *versionKeeper) ownLimit() uint32 {
	if k.hold {
		return control.MinClusterVersion
	}
	return k.max
}

// limitOf is ownLimit for another node.
func (k *versionKeeper) limitOf(id raftstore.NodeID) (limit uint32, linked bool) {
	supported, holds := k.peers.links.Version(id)
	if holds || supported == 0 {
		return control.MinClusterVersion, supported != 0
	}
	return supported, true
}
