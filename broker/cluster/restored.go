package cluster

import (
	"bytes"
	"context"
	"fmt"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/control/clusterid"
	"weida/broker/endpoint/peer"
	"weida/broker/internal/datadir"
	"weida/wal"
)

// restoredFile holds the id of a cluster that replaces a lost one, followed by a digest. The nodes of both clusters
// have the same keys, so only this file says whose data a directory holds. An ordinary cluster has no such file.
const restoredFile = "restored-cluster"

// OtherClusterError says that the data directory is not of the cluster that the node file names.
type OtherClusterError struct {
	dir   string
	cause peer.DisplacedError
}

func (e *OtherClusterError) Error() string {
	return fmt.Sprintf("%s holds the data of another cluster than the node file names; nothing was started; a node of a "+
		"restored cluster needs the folder that `weida init --restore` wrote, and begins with an empty data directory",
		e.dir)
}

// Unwrap returns a *peer.DisplacedError, because the process must exit for the same reason.
func (e *OtherClusterError) Unwrap() error { return &e.cause }

// claimDirectory checks that a data directory is new or belongs to the cluster with an id, and records that id.
func claimDirectory(dir datadir.Dir, store *wal.Store, id clusterid.ID) error {
	sealed, err := dir.Read(restoredFile)
	if err != nil {
		return err
	}
	stored, intact := datadir.Unseal(sealed)
	switch {
	case intact && bytes.Equal(stored, id[:]), sealed == nil && !id.Restored():
		return nil
	case intact, !id.Restored():
		return &OtherClusterError{dir: dir.Path}
	case sealed != nil:
		if err := dir.KeepDamaged(restoredFile, sealed, "it is written again from the node file"); err != nil {
			return err
		}
	default:
		if used, err := store.HasLog(registry.GroupID); err != nil {
			return err
		} else if used {
			return &OtherClusterError{dir: dir.Path}
		}
	}
	return dir.Write(restoredFile, datadir.Seal(id[:]))
}

// ID returns the cluster's id. It is zero on a node without seeds.
func (m *Manager) ID() clusterid.ID {
	if m.Peers == nil {
		return clusterid.ID{}
	}
	return m.Peers.birth.ClusterID
}

// replaces is peer.Options.Replaces. It holds only once a majority has founded this cluster, so that one node with the
// wrong file cannot stop a cluster that works.
func (p *Peers) replaces(other [16]byte) bool {
	return clusterid.ID(p.birth.ClusterID).Follows(other) && p.founded.Load()
}

// restoring returns engine.Options.Restoring for a queue that is opened now.
func (r *Replicas) restoring() func() bool {
	var restoring bool
	r.registry.Read(func(s *control.State) { restoring = s.Restoring() })
	if !restoring {
		return nil
	}
	return func() bool { return !r.restoreEnded.Load() }
}

// awaitRestore lets the time of the queues run once the cluster serves applications.
func (m *Manager) awaitRestore(ctx context.Context) {
	if !m.ID().Restored() || m.Registry.Await(ctx, (*control.State).RestoreEnded) != nil {
		return
	}
	m.Replicas.restoreEnded.Store(true)
	for _, q := range m.Queues.All() {
		q.ClocksCompared()
	}
}
