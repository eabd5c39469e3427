package recovery

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/internal/datadir"
	"weida/raftstore"
	"weida/wal"
)

const (
	// RecordFile holds the Record of a data directory's last recovery: JSON, followed by its digest.
	RecordFile = "recovered"
	// FencedFile exists in a data directory that a recovery has excluded, once its node has been told so.
	FencedFile = "fenced"

	recordFormat = 1
)

// Record is a Plan as one survivor stores it. Writing it is the atomic step of the recovery of that directory. The rest
// is repeated until Done is stored, by the command or by the node's next start.
type Record struct {
	Format int     `json:"format"`
	Plan   Plan    `json:"plan"`
	Fence  Fence   `json:"fence"`
	Own    *Survey `json:"own"` // of this directory, before the recovery
	// Term and Index are those of the new control log's first snapshot. Registry is its content.
	Term     uint64 `json:"term"`
	Index    uint64 `json:"index"`
	Registry []byte `json:"registry"`
	// Done is the first incarnation of the directory that runs as a recovered node, or 0 while the recovery is pending.
	Done uint64 `json:"done"`
}

// ReadRecord returns a directory's record, or nil if it was never recovered.
func ReadRecord(dir datadir.Dir) (*Record, error) {
	sealed, err := dir.Read(RecordFile)
	if err != nil || sealed == nil {
		return nil, err
	}
	path, r := filepath.Join(dir.Path, RecordFile), new(Record)
	data, ok := datadir.Unseal(sealed)
	if ok {
		err = json.Unmarshal(data, r) // it sets Format even if another field has changed its type
	}
	switch {
	case r.Format > recordFormat:
		return nil, fmt.Errorf("%s has format %d, and this build reads format %d; upgrade weida", path, r.Format,
			recordFormat)
	case err != nil || r.Format != recordFormat:
		return nil, fmt.Errorf("%s: %w", path, ErrDamagedRecord)
	}
	return r, nil
}

// ErrDamagedRecord means that RecordFile does not match its digest.
var ErrDamagedRecord = errors.New("the record of the last recovery is damaged")

func (r *Record) write(dir datadir.Dir) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return dir.Write(RecordFile, datadir.Seal(data))
}

// replica is the id of the first replica of the new control log.
func (r *Record) replica() uint64 { return r.Index * control.ReplicasPerEntry }

// Placeholder is what a survivor stores as its replica of the control log until the leader has given it a new one. No
// replica has that id, because it belongs to one of the skipped entries. It also names the logs that are
// set aside.
func (r *Record) Placeholder() raftstore.ReplicaID { return raftstore.ReplicaID(r.replica() - 1) }

// Apply completes the recovery of a store in which no log is open. setReplica durably stores the id of the node's
// replica of the control log. first becomes Done.
func (r *Record) Apply(
	dir datadir.Dir, store *wal.Store, first uint64, setReplica func(raftstore.ReplicaID) error,
) error {
	if r.Done != 0 {
		return nil
	}
	self := r.Plan.Survivor(r.Own.Key)
	disk, err := hex.DecodeString(self.Disk)
	if err != nil {
		return err
	}
	if err := r.setAside(store, self); err != nil {
		return err
	}
	replica := r.Placeholder()
	if r.Plan.Control.Keep == self.Name {
		replica = raftstore.ReplicaID(r.replica())
		if err := r.refound(store, raftstore.Member{Replica: replica, Node: raftstore.NodeID(self.Number)}); err != nil {
			return fmt.Errorf("rewrite the control log: %w", err)
		}
	}
	if err := setReplica(replica); err != nil {
		return err
	}
	if err := store.ChangeDisk([16]byte(disk)); err != nil {
		return err
	}
	if err := dir.FS.Remove(filepath.Join(dir.Path, FencedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.Done, r.Registry = first, nil
	return r.write(dir) // this also flushes the removal
}

// setAside sets aside every log that the plan does not keep on this node.
func (r *Record) setAside(store *wal.Store, self *Member) error {
	keep := map[uint64]bool{r.Plan.Control.ID: r.Plan.Control.Keep == self.Name}
	for i := range r.Plan.Queues {
		keep[r.Plan.Queues[i].ID] = r.Plan.Queues[i].Keep == self.Name
	}
	groups, err := store.Groups()
	if err != nil {
		return err
	}
	for _, g := range groups {
		if keep[uint64(g)] {
			continue
		}
		if err := store.SetAside(wal.Aside{Group: g, Replica: uint64(r.Placeholder())}); err != nil {
			return err
		}
	}
	return nil
}

func (r *Record) refound(store *wal.Store, only raftstore.Member) error {
	log, err := store.OpenLog(registry.GroupID)
	if err != nil {
		return err
	}
	at := wal.Mark{Term: raftstore.Term(r.Term), Index: raftstore.Index(r.Index)}
	return errors.Join(raftstore.Refound(log, at, only, r.Registry), log.Close())
}
