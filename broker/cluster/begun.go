package cluster

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"weida/broker/internal/datadir"
	"weida/internal/host/slowlock"
	"weida/raftstore"
)

// begunFile lists the replicas that were created on this node and that the registry has not marked Made yet. A queue
// serves before that mark is set. So a listed replica without a log may have voted and acknowledged, and is never
// created again under its id.
//
// A replica is listed after its log is durable and before it takes part in its group. If it were listed earlier, a
// crash would turn a replica that never existed into a lost one. A queue with a majority of those would never serve.
//
// The file holds big-endian numbers of 8 bytes: begunSet.floor, then a group and a replica id for each entry, sorted.
// A digest follows.
const begunFile = "begun"

// begunFew is the number of entries up to which each write drops the obsolete ones.
const begunFew = 100

type replicaKey struct{ group, replica uint64 }

// begunSet is the content of begunFile. Any goroutine may call it.
type begunSet struct {
	dir datadir.Dir

	mu      sync.Mutex
	set     map[replicaKey]bool // guarded by mu; the value is false until the file has the entry
	changes uint64              // guarded by mu; counts the additions to set
	// After the file was damaged, any replica that the registry had placed by then may have been listed. Ids up to floor
	// therefore count as listed. damaged is true until rewrite or has learns the floor.
	damaged bool                // guarded by mu
	floor   raftstore.ReplicaID // guarded by mu

	writing slowlock.Mutex
	written uint64 // guarded by writing; the value of changes that the file reflects
	kept    int    // guarded by writing; how many entries were left when the obsolete ones were last dropped
}

func (b *begunSet) load(dir datadir.Dir) error {
	b.dir, b.set = dir, make(map[replicaKey]bool)
	sealed, err := dir.Read(begunFile)
	if err != nil || sealed == nil {
		return err
	}
	data, ok := datadir.Unseal(sealed)
	if !ok || len(data)%16 != 8 {
		b.damaged = true
		return dir.KeepDamaged(begunFile, sealed, "it listed the replicas that were created here before the registry "+
			"recorded them; any such replica without a log now counts as lost")
	}
	b.floor = raftstore.ReplicaID(binary.BigEndian.Uint64(data))
	for entry := range slices.Chunk(data[8:], 16) {
		b.set[replicaKey{binary.BigEndian.Uint64(entry), binary.BigEndian.Uint64(entry[8:])}] = true
	}
	return nil
}

// rewrite replaces a damaged file. newest is at least the highest id that the file can have listed.
func (b *begunSet) rewrite(newest raftstore.ReplicaID) error {
	b.writing.Lock()
	defer b.writing.Unlock()
	b.mu.Lock()
	damaged := b.damaged
	if damaged {
		b.damaged, b.floor = false, newest
	}
	b.mu.Unlock()
	if !damaged {
		return nil
	}
	data, _ := b.encode(nil)
	return b.dir.Write(begunFile, data)
}

// has reports whether a replica may have been created here. newest is the highest id that was assigned so far.
func (b *begunSet) has(group raftstore.GroupID, id, newest raftstore.ReplicaID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.damaged {
		b.damaged, b.floor = false, newest
	}
	return id <= b.floor || b.set[replicaKey{uint64(group), uint64(id)}]
}

// add lists a replica durably, unless it already counts as listed. The write may drop the obsolete entries. Concurrent
// calls share a write.
func (b *begunSet) add(group raftstore.GroupID, id raftstore.ReplicaID, obsolete func(group, id uint64) bool) error {
	key := replicaKey{uint64(group), uint64(id)}
	b.mu.Lock()
	if b.damaged || id <= b.floor || b.set[key] {
		b.mu.Unlock()
		return nil
	}
	b.set[key] = false
	b.changes++
	change := b.changes
	b.mu.Unlock()
	b.writing.Lock()
	defer b.writing.Unlock()
	if b.written < change {
		if b.kept > begunFew && b.count() < b.kept*5/4 { // each look at an entry takes the lock of the registry
			obsolete = nil
		}
		data, changes := b.encode(obsolete)
		if obsolete != nil {
			b.kept = b.count()
		}
		if err := b.dir.Write(begunFile, data); err != nil {
			return err
		}
		b.written = changes
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.set[key] = true
	return nil
}

func (b *begunSet) count() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.set)
}

// encode drops the obsolete entries and returns the file's content. It calls obsolete, which may be nil, without
// holding mu.
func (b *begunSet) encode(obsolete func(group, id uint64) bool) (data []byte, changes uint64) {
	b.mu.Lock()
	keys, changes := slices.SortedFunc(maps.Keys(b.set), func(x, y replicaKey) int {
		return cmp.Or(cmp.Compare(x.group, y.group), cmp.Compare(x.replica, y.replica))
	}), b.changes
	data = binary.BigEndian.AppendUint64(nil, uint64(b.floor))
	b.mu.Unlock()
	for _, key := range keys {
		if obsolete != nil && obsolete(key.group, key.replica) {
			b.mu.Lock()
			delete(b.set, key)
			b.mu.Unlock()
			continue
		}
		data = binary.BigEndian.AppendUint64(data, key.group)
		data = binary.BigEndian.AppendUint64(data, key.replica)
	}
	return datadir.Seal(data), changes
}
