package placement

// Usage is what the nodes have reported of their disks and queues at one time. It is in no log.
type Usage struct {
	Disks    map[uint64]Disk       // by node number; a node that has not answered is missing
	Reserves map[uint64]int64      // by node number; see Node.Reserve
	Queues   map[uint64]QueueUsage // by uid; a queue without a leader is missing
}

// SetDisk sets what a node has reported of its disk.
func SetDisk(n *Node, u *Usage) {
	disk, answered := u.Disks[n.Number]
	n.Disk, n.Reserve, n.Silent = disk, u.Reserves[n.Number], !answered
}

// negligibleBytes is a size for which a node of unknown size has room.
const negligibleBytes = 1 << 20

// HasRoom is Node.hasRoom for the node with a number. One that has not answered has room only for very little.
func HasRoom(u *Usage, node uint64, bytes int64) bool {
	n := Node{Number: node}
	SetDisk(&n, u)
	return n.hasRoom(bytes) && (!n.Silent || bytes <= negligibleBytes)
}

// QueueUsage is what the nodes report of one queue.
type QueueUsage struct {
	Bytes int64    // that a new replica has to copy
	Heard []uint64 // the nodes whose replicas answer the leader
	// Dormant says that no leader can report an absence. Heard then has the nodes that one of its replicas reaches.
	Dormant    bool
	Recovering bool // a replica may have lost unflushed entries
}

const (
	// A node receives at most this many huge, large and small queues at a time.
	hugeMovesMax  = 1
	largeMovesMax = 2
	smallMovesMax = 32
	// A queue above hugeBytes, usually a history, may take hours. It must not keep the large ones waiting.
	hugeBytes = 1 << 30
)

// Budget counts the moves that each node is receiving.
type Budget map[budgetKey]int

type budgetKey struct {
	node  uint64
	above int64 // bytes
	limit int
}

func budgetKeyOf(node uint64, bytes int64) budgetKey {
	switch {
	case bytes > hugeBytes:
		return budgetKey{node, hugeBytes, hugeMovesMax}
	case bytes > LargeBytes:
		return budgetKey{node, LargeBytes, largeMovesMax}
	}
	return budgetKey{node, 0, smallMovesMax}
}

// Add counts a move of a queue of that size to a node.
func (b Budget) Add(node uint64, bytes int64) { b[budgetKeyOf(node, bytes)]++ }

// Allows reports whether a node may receive another queue of that size now.
func (b Budget) Allows(node uint64, bytes int64) bool {
	key := budgetKeyOf(node, bytes)
	return b[key] < key.limit
}
