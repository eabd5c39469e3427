package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"weida/broker/cluster/recovery"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/control/clusterid"
	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// joinedFile holds the id of this node's replica of the control log, as written by encodeNumber. A node that trusted a
// damaged id would vote as another replica.
const joinedFile = "joined"

// joinLogInterval is how often a node logs that it is still waiting for its cluster.
const joinLogInterval = 10 * time.Second

// reasonGivenUp is the reason for replacing a replica of the control log that opens without error.
const reasonGivenUp = "GivenUp"

var errGivenUp = errors.New("this node's replica of the control log was given up at an earlier start, because its " +
	"files were damaged or unreadable then")

// encodeNumber returns two copies of a number. Each is 8 bytes, big-endian, followed by their digest.
func encodeNumber(n uint64) []byte {
	return bytes.Repeat(datadir.Seal(binary.BigEndian.AppendUint64(nil, n)), 2)
}

// decodeNumber returns 0 if both copies are damaged. repair says that the number is known and the file is damaged.
func decodeNumber(b []byte) (n uint64, repair bool) {
	const size = 8 + len(segment.Digest{})
	for end := size; end <= min(len(b), 2*size); end += size {
		if data, ok := datadir.Unseal(b[end-size : end]); ok {
			n = binary.BigEndian.Uint64(data)
		}
	}
	return n, n > 0 && !bytes.Equal(b, encodeNumber(n))
}

// joiner opens the control log of a node with seeds. It exists only while the node starts.
//
// A seed's first replica id is its number. Any other node must have been added by an operator. It registers with the
// members, becomes a learner of the control log, and asks for its replica id. The id is stored in joinedFile, so later
// starts need no other node.
//
// If the log is damaged or missing and other members have it, the node rejoins:
//
//	opening fails ─▶ the others mark the replica lost ─▶ set aside ─▶ a new id is assigned ─▶ it catches up
//
// After a crash the steps repeat from the first. Meanwhile the node serves no clients and does not touch the queues'
// logs, because only the registry says what they are.
type joiner struct {
	self      *self
	dir       datadir.Dir
	store     *wal.Store
	host      *raftstore.Host
	registry  *registry.Registry
	peers     *Peers
	linker    *linker
	address   string // to register; "" keeps the one with which the node was added
	damage    *DamageLog
	displaced *displacement
	listen    func() (*endpoint.Listener, error)
	// lastMembers are those of membersFile, or nil.
	lastMembers []control.Node

	replica raftstore.ReplicaID // of the control log; 0 until it is known
	stored  bool                // joinedFile holds replica
}

// open opens the control log. It waits for the cluster where it must, until ctx ends. recovered may be nil.
func (j *joiner) open(ctx context.Context, recovered *recovery.Record) error {
	wasMember, err := j.findReplica(ctx)
	if err != nil {
		return err
	}
	if recovered != nil && j.replica == recovered.Placeholder() { // the recovery has kept another node's control log
		if err := j.withLinks(ctx, j.requestReplica); err != nil {
			return err
		}
		return j.openReplica()
	}
	missing, err := controlMissing(j.store, j.dir, wasMember)
	if err != nil {
		return err
	}
	if err = missing; err == nil {
		err = j.openReplica()
	}
	if reason := damageReason(err); reason != "" && j.host.Err() == nil {
		err = j.rejoin(ctx, reason, err)
	} else if err == nil && j.givenUp() {
		j.registry.Group().Stop()
		err = j.rejoin(ctx, reasonGivenUp, errGivenUp)
	}
	if err == nil && !j.stored {
		err = j.storeReplica(j.replica)
	}
	if err != nil {
		return fmt.Errorf("control log: %w", err)
	}
	return nil
}

// findReplica sets j.replica. wasMember says that the node had a control log at an earlier start.
func (j *joiner) findReplica(ctx context.Context) (wasMember bool, err error) {
	data, err := j.dir.Read(joinedFile)
	id, repair := decodeNumber(data)
	switch {
	case err != nil:
		return false, err
	case repair:
		return true, j.storeReplica(raftstore.ReplicaID(id))
	case id > 0:
		j.replica, j.stored = raftstore.ReplicaID(id), true
		return true, nil
	case data != nil:
		err := j.dir.KeepDamaged(joinedFile, data, "it held the id of this node's replica of the control log; the node "+
			"asks the cluster for it")
		if err != nil {
			return false, err
		}
		j.recallMembers()
	case j.peers.founder:
		j.replica = raftstore.ReplicaID(j.peers.number)
		return j.store.IsAside(j.aside()), nil
	}
	return data != nil, j.withLinks(ctx, j.requestReplica)
}

// storeReplica writes joinedFile. From then on an absent control log counts as damage.
func (j *joiner) storeReplica(id raftstore.ReplicaID) error {
	if err := j.dir.Write(joinedFile, encodeNumber(uint64(id))); err != nil {
		return err
	}
	j.replica, j.stored = id, true
	return nil
}

func (j *joiner) aside() wal.Aside { return asideOf(uint64(registry.GroupID), uint64(j.replica)) }

// controlMissing returns a description of the damage if the control log is absent although it should exist: the node
// was a member before, or the store has other groups.
func controlMissing(store *wal.Store, dir datadir.Dir, wasMember bool) (missing, err error) {
	groups, err := store.Groups()
	if err != nil {
		return nil, err
	}
	exists, err := store.HasLog(registry.GroupID)
	if err != nil || exists || !wasMember && len(groups) == 0 {
		return nil, err
	}
	return fmt.Errorf("the control log is missing: %s holds %d groups but not groups/%d, which describes them; "+
		"nothing was created or changed; restore that directory: %w", dir.Path, len(groups), uint64(registry.GroupID),
		raftstore.ErrNoSuchGroup), nil
}

// openReplica opens the control log. Only a seed's first replica starts with the members; the others learn them.
func (j *joiner) openReplica() error {
	skipped := clusterid.ID(j.peers.birth.ClusterID).SkippedEntries()
	g := &raftstore.Genesis{Term: 1, Index: raftstore.Index(control.GenesisIndex + skipped)}
	if j.peers.founder && uint64(j.replica) == uint64(j.peers.number) {
		g.Members = engine.Members(j.peers.birth.Members)
	}
	o := raftstore.ReplicaOptions{Self: j.replica, Genesis: g, Prompt: true}
	_, err := j.host.OpenReplica(registry.GroupID, j.registry, o)
	return err
}

// givenUp reports whether the registry lists this node as a member, and its replica as lost or not at all.
func (j *joiner) givenUp() (lost bool) {
	j.registry.Read(func(s *control.State) {
		node, ok := s.Node(j.self.fingerprint)
		if !ok || node.Metadata.DeletionTimestamp != 0 {
			return
		}
		lost = true
		for _, r := range s.Cluster().Replicas {
			if r.Replica == uint64(j.replica) {
				lost = r.Lost != ""
			}
		}
	})
	return lost
}

// rejoin gives up this node's replica of the control log and opens a new one.
func (j *joiner) rejoin(ctx context.Context, reason string, cause error) error {
	j.recallMembers()
	// Of two nodes, only the first votes.
	if others := len(j.peers.others()); others == 0 || others == 1 && j.peers.founder {
		return fmt.Errorf("%w; this node knows no other voter that has the control log, so nothing was moved or changed, "+
			"and the queues' logs are not affected; if the cluster has three nodes or more, run `weida node replace %s` "+
			"there, and put back no copy; otherwise restore %s from a backup", cause, j.self.name,
			j.dir.Group(uint64(registry.GroupID)))
	}
	old := j.aside()
	j.damage.found(old, reason)
	file, pos := damageLocation(cause)
	j.dir.Log.Error("control log damaged", "group", uint64(old.Group), "replica", old.Replica, "reason", reason,
		"file", file, "position", pos, "doing", "the node asks the others to give this replica up, moves its files to "+
			j.store.AsidePath(old)+", and copies the control log from the leader; no queue's log is touched", "err", cause)
	err := j.withLinks(ctx, func(ctx context.Context) error {
		if err := j.reportLost(ctx, reason, cause); err != nil {
			return err
		}
		if err := j.store.SetAside(old); err != nil {
			return err
		}
		j.damage.setAside(uint64(old.Group), time.Now())
		return j.requestReplica(ctx)
	})
	if err != nil {
		return err
	}
	j.registry.Reset()
	return j.openReplica()
}

// recallMembers links to the members that the node knew at its last run. Any of them then provides the current list.
func (j *joiner) recallMembers() {
	if m := j.linker.membership; m.offer(memberList{m.current().Version, j.lastMembers}) {
		j.linker.relink()
	}
}

// withLinks runs f while the node accepts other nodes and refuses clients.
func (j *joiner) withLinks(ctx context.Context, f func(context.Context) error) error {
	l, err := j.listen()
	if err != nil {
		return err
	}
	j.peers.start(l, j.host)
	ctx, cancel := context.WithCancel(ctx)
	var accepting sync.WaitGroup
	defer accepting.Wait()
	defer cancel()
	accepting.Go(func() {
		for {
			conn, err := l.Accept(ctx)
			if err != nil {
				return
			}
			if !j.peers.Accept(conn) {
				conn.Refuse(uint64(wire.NotReady), "This node is joining its cluster")
			}
		}
	})
	return f(ctx)
}

// requestReplica registers this node with the members until one names a replica id other than j.replica, and stores it.
func (j *joiner) requestReplica(ctx context.Context) error {
	s := j.self
	register := control.Register{
		NodeSpec: control.NodeSpec{Fingerprint: s.fingerprint, Address: j.address, Admin: j.peers.admin},
		Name:     s.name, Disk: s.disk, Incarnation: s.id.Incarnation, Nonce: s.nonce, At: time.Now().UnixMilli(),
	}
	var id uint64
	log := j.dir.Log.With("number", uint64(j.peers.number), "key", s.fingerprint)
	done, _ := j.askMembers(ctx, log, slog.LevelInfo, "waiting to join the cluster",
		func(member raftstore.NodeID) (bool, error) {
			res, err := j.peers.forward(ctx, member, control.Command{Register: &register}.Append(nil))
			if err == nil && res.Err != nil {
				err = res.Err
			}
			if n := res.Node; n != nil && n.Status.Disk == s.disk && s.follows(&n.Status) {
				register.After = n.Status.Nonce // an earlier start of this directory registered, and missed the reply
			}
			id, _ = j.peers.callForNumber(ctx, member, []byte{callJoin})
			return id != 0 && id != uint64(j.replica), err
		})
	if done {
		return j.storeReplica(raftstore.ReplicaID(id))
	}
	if err := j.displaced.cause(); err != nil {
		return err
	}
	return fmt.Errorf("the cluster has not let this node join: %w; its number is %d and its key is %s; "+
		"run `weida node add` on the cluster to add it", context.Cause(ctx), uint64(j.peers.number), s.fingerprint)
}

// reportLost asks the members to mark this node's replica of the control log as lost, until one has done so. They
// refuse while the other members are not a majority.
func (j *joiner) reportLost(ctx context.Context, reason string, cause error) error {
	command := control.Command{Lost: &control.Lost{
		Kind: control.KindCluster, Replica: uint64(j.replica), Reason: reason,
	}}.Append(nil)
	done, last := j.askMembers(ctx, j.dir.Log, slog.LevelWarn,
		"waiting for the other members to give up this node's damaged control log",
		func(member raftstore.NodeID) (bool, error) {
			res, err := j.peers.forward(ctx, member, command)
			if err == nil && res.Err != nil && res.Err.Reason != control.NotFound {
				err = res.Err
			}
			return err == nil, err
		})
	if done {
		return nil
	}
	if err := j.displaced.cause(); err != nil {
		return err
	}
	return fmt.Errorf("%w; the other members of the control group have not given it up (%w): a majority of them must "+
		"be up; nothing was moved or changed, and the queues' logs are not affected; start this node again when they "+
		"are up, or restore the directory", cause, errors.Join(context.Cause(ctx), last))
}

// askMembers calls ask for each other node, round after round, and logs the message waiting now and then. It stops when
// ask is done, ctx ends or the node is displaced. last is the latest error of the last round.
func (j *joiner) askMembers(
	ctx context.Context, log *slog.Logger, level slog.Level, waiting string, ask func(raftstore.NodeID) (bool, error),
) (done bool, last error) {
	var logged time.Time
	for {
		last = nil
		j.linker.learn(ctx)
		for _, member := range j.peers.others() {
			if ctx.Err() == nil {
				done, err := ask(member)
				if done {
					return true, nil
				}
				if err != nil && !errors.Is(err, registry.ErrNotLeader) {
					last = err
				}
			}
		}
		if time.Since(logged) > joinLogInterval {
			logged = time.Now()
			log.Log(ctx, level, waiting, WithErr(last)...)
		}
		select {
		case <-time.After(registry.RetryInterval):
		case <-j.displaced.done:
			return false, last
		case <-ctx.Done():
			return false, last
		}
	}
}
