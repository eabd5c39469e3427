package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weida/raftstore"
)

// Two processes can have the same key if a data directory was copied. The handshake detects the one on the copy.
//
// Each side's hello names the latest incarnation of the other side that it knows, from the registry or from an earlier
// link. A process whose own history does not include that incarnation runs on an old copy. It reports Displaced before
// it sends any message of a group.
//
// A copy taken while the node is running does include it. That copy is detected because the original still responds.

// probeWait is how long a linked process has to respond before another incarnation of its node replaces it.
const probeWait = time.Second

// DisplacedError means that this process runs on a copy of the node's data directory. It must stop.
type DisplacedError struct {
	By          raftstore.NodeID // the node that detected it; 0 for the registry
	Incarnation uint64           // of this process
	Known       uint64           // the incarnation that the other node knows; 0 if it did not say
	Twin        bool             // another process with this key is running, or has the same incarnation
	OtherDisk   bool             // the node is known with another data directory
}

func (e *DisplacedError) Error() string {
	if e.OtherDisk {
		return fmt.Sprintf("peer: node %d knows this node with another data directory. This one lacks what the node "+
			"acknowledged and voted for, so this process does not vote or count towards evidence. Run the node on its "+
			"original directory, and check that its volume is mounted. If that is lost, run `weida node replace`", e.By)
	}
	what := fmt.Sprintf("node %d has seen a later incarnation of this node", e.By)
	switch {
	case e.Twin:
		what = fmt.Sprintf("node %d has seen another process with this node's key; that process is still running, "+
			"or has the same incarnation (%d) as this one", e.By, e.Incarnation)
	case e.Known > 0:
		who := fmt.Sprintf("node %d", e.By)
		if e.By == 0 {
			who = "the registry"
		}
		what = fmt.Sprintf("%s knows a start of this node (incarnation %d) that is not recorded here",
			who, e.Known)
	}
	return "peer: " + what + ": this data directory is a copy. It lacks what the node acknowledged and voted for " +
		"after the copy was made, so this process does not vote or count towards evidence. The other nodes' data is " +
		"unaffected. Stop this process and run the node on its original directory. If that is lost, run " +
		"`weida node replace`, which needs a running majority. If most nodes have only copies, stop all nodes and run " +
		"`weida quorum recover --copies` with their node files. `weida log dump` lists the records in this directory"
}

// displaces reports whether the peer refused this process because it knows another process as this node.
func (e *RefusedError) displaces() bool {
	return e.Remote && (e.Why == OldIncarnation || e.Why == TwinIncarnation || e.Why == OtherDisk)
}

// known returns the latest known incarnation of the peer: the registered one, or a later one that was linked.
func (k *link) known() process {
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := &k.node; n.Nonce != [16]byte{} && n.Incarnation >= k.seen.incarnation {
		return process{n.Disk, n.Incarnation, n.Nonce}
	}
	return k.seen
}

// displaced reports whether the peer's hello shows that this process runs on a copy, and emits the event if so.
func (k *link) displaced(h *hello) bool {
	o := &k.links.o
	if h.known.incarnation == 0 || h.known.disk != o.Disk || o.Follows(h.known.incarnation, h.known.nonce) {
		return false
	}
	k.reportDisplaced(&DisplacedError{By: k.id, Incarnation: o.Incarnation, Known: h.known.incarnation})
	return true
}

func (k *link) reportDisplaced(e *DisplacedError) {
	k.links.o.Event(Event{Kind: Displaced, Node: k.id, Err: e})
}

// twinRunning reports whether another incarnation than the hello's is linked and still responds. A node restarts only
// after its old process has ended, so these are two processes.
func (k *link) twinRunning(h *hello) bool {
	p := k.pair.Load()
	if p == nil || p.process == h.process || p.process.disk != h.disk {
		return false
	}
	ctx, cancel := context.WithTimeout(p.ctx, probeWait)
	defer cancel()
	_, err := p.call(ctx, probeRequest[:])
	var refused *StreamRefusedError
	return err == nil || errors.As(err, &refused)
}
