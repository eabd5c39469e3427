package raftstore

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
)

var _ Receiver = (*Host)(nil)

// nodes holds the state of the other nodes.
type nodes struct {
	mu sync.RWMutex
	// guarded by mu
	list map[NodeID]*nodeState
	// degraded says that the disk of some node is degraded. It is written under mu.
	degraded atomic.Bool
}

// nodeState is one other node.
type nodeState struct {
	up          bool
	incarnation uint64
	// epoch increases whenever the node goes up or down. An acknowledgement from an earlier epoch does not count.
	epoch uint64
	// disk is the state that the node announced at the tick diskAt.
	disk   DiskState
	diskAt int64
	// electingUntil is an election timeout after the tick at which the node last came up or asked for a vote.
	electingUntil int64
	// openingUntil is the tick at which the node's announcement that it opens its groups expires; 0 if there is none.
	openingUntil int64
	// beats says that the node has reported the progress of its shards in this epoch, last at the tick aliveAt.
	beats   bool
	aliveAt int64
}

// epochOf returns the present epoch of a node, and whether it is up.
func (h *Host) epochOf(n NodeID) (epoch uint64, up bool) {
	h.nodes.mu.RLock()
	defer h.nodes.mu.RUnlock()
	if s := h.nodes.list[n]; s != nil {
		return s.epoch, s.up
	}
	return 0, false
}

// stateOf returns what is known of a node. The incarnation stays when the node goes down.
func (h *Host) stateOf(n NodeID) nodeState {
	h.nodes.mu.RLock()
	defer h.nodes.mu.RUnlock()
	if s := h.nodes.list[n]; s != nil {
		return *s
	}
	return nodeState{}
}

// sawElection notes that a node has asked for a vote.
func (h *Host) sawElection(n NodeID) {
	h.nodes.mu.Lock()
	defer h.nodes.mu.Unlock()
	if s := h.nodes.list[n]; s != nil {
		s.electingUntil = h.clock.Load() + int64(h.o.ElectionTicks)
	}
}

// electing reports whether a node may be working through a backlog of elections.
func (h *Host) electing(n NodeID) bool { return h.clock.Load() < h.stateOf(n).electingUntil }

// nodesUp returns the nodes that are up, sorted.
func (h *Host) nodesUp() (list []NodeID) {
	h.nodes.mu.RLock()
	defer h.nodes.mu.RUnlock()
	for n, s := range h.nodes.list {
		if s.up {
			list = append(list, n)
		}
	}
	slices.Sort(list)
	return list
}

// PeerUp implements Receiver.
func (h *Host) PeerUp(n NodeID, incarnation uint64) {
	h.nodes.mu.Lock()
	s := h.nodes.list[n]
	if s == nil {
		s = &nodeState{}
		if h.nodes.list == nil {
			h.nodes.list = make(map[NodeID]*nodeState)
		}
		h.nodes.list[n] = s
	}
	changed := !s.up || s.incarnation != incarnation
	if changed {
		s.up, s.incarnation, s.disk, s.openingUntil, s.beats = true, incarnation, 0, 0, false
		s.epoch++
		s.electingUntil = h.clock.Load() + int64(h.o.ElectionTicks)
	}
	h.nodes.mu.Unlock()
	if !changed {
		return
	}
	h.announceChange(n)
	if h.opening(h.o.Node) {
		h.announceState()
	}
}

// PeerDown implements Receiver. The replicas whose leader is on that node forget it, and elect another without waiting
// for the election timeout. A false report changes no term while a majority still hears the leader. The node's
// acknowledgements are no evidence until PeerUp is called for it.
func (h *Host) PeerDown(n NodeID) {
	h.nodes.mu.Lock()
	s := h.nodes.list[n]
	changed := s != nil && s.up
	if changed {
		s.up, s.disk, s.openingUntil, s.beats = false, 0, 0, false
		s.epoch++
	}
	h.nodes.mu.Unlock()
	if changed {
		h.transfers.CancelNode(n)
		h.announceChange(n)
	}
}

// announceChange tells every shard that the state of a node has changed.
func (h *Host) announceChange(n NodeID) {
	for _, s := range h.shards {
		s.nodeChanged(nodeChange{node: n})
	}
}

// served returns the replica of a group, or nil. known is also true for an owner, and while the group is being opened.
func (h *Host) served(g GroupID) (r *replica, known bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	m, known := h.groups[g]
	r, _ = m.(*replica)
	return r, known
}

// ReceiveRaft implements Receiver. It decodes the frames on the caller's goroutine, and drops those whose receiveQueue
// is full.
func (h *Host) ReceiveRaft(from NodeID, frames []Frame) (refused []Refusal) {
	epoch, _ := h.epochOf(from)
	for _, f := range frames {
		r, known := h.served(f.Group)
		if r == nil {
			if _, data, _ := codec.CutHistory(f.Data); !codec.IsNotice(data) && !codec.IsStateHash(data) && h.want(f.Group) {
				h.keepCampaign(from, epoch, f)
			} else if !known {
				refused = append(refused, h.refusal(f.Group))
			}
			continue
		}
		l := inboundMessage{from: from, epoch: epoch}
		if err := l.parse(f.Data); err != nil {
			h.badFrame(from, f.Group, err)
			continue
		}
		if r.received.put(l) {
			r.handle.enqueueFor(workMessages)
		}
	}
	return refused
}

// ReceivePayload implements Receiver. It verifies the digests of bodies on the caller's goroutine.
func (h *Host) ReceivePayload(from NodeID, frames []Frame) { h.receivePayload(from, frames, false) }

// ReceivePooledPayload is ReceivePayload for frames whose data each came from a call of NewPayloadBuffer. The host
// reuses their memory, so the caller must not keep them or deliver them twice.
func (h *Host) ReceivePooledPayload(from NodeID, frames []Frame) {
	h.receivePayload(from, frames, true)
}

func (h *Host) receivePayload(from NodeID, frames []Frame, pooled bool) {
	for _, f := range frames {
		r, _ := h.served(f.Group)
		if r == nil {
			continue
		}
		p, err := codec.ParsePayload(f.Data)
		if err != nil {
			h.badFrame(from, f.Group, err)
			continue
		}
		if p.Kind == codec.KeptFrame {
			p = h.transfers.Kept.Frame(p.Copy, p.Body)
		} else if pooled {
			p.Frame = f.Data
		}
		r.bodies.deliver(transfer.Event{Kind: transfer.FrameReceived, From: from, Payload: p})
	}
}

// ReceiveStream implements Receiver.
func (h *Host) ReceiveStream(from NodeID, head []byte, stream io.Reader) error {
	sh, err := codec.ParseStreamHead(head)
	if err != nil {
		h.badFrame(from, 0, err)
		return err
	}
	r, _ := h.served(sh.Group)
	if r == nil {
		return transfer.ErrNoReplica
	}
	return storeError(r.bodies.receiver.Receive(from, &sh, stream))
}

// refusal says why this node does not serve a group.
func (h *Host) refusal(g GroupID) Refusal {
	if h.o.Retired != nil && h.o.Retired(g) {
		return Refusal{Group: g, Why: RetiredGroup}
	}
	return Refusal{Group: g, Why: UnknownGroup}
}

// badFrame reports a frame that could not be decoded and was ignored.
func (h *Host) badFrame(from NodeID, g GroupID, err error) {
	h.o.Event(Event{Kind: BadFrame, Group: g, Node: from, Err: err})
}

// ReceiveRefusals implements Receiver.
func (h *Host) ReceiveRefusals(from NodeID, list []Refusal) {
	for _, f := range list {
		if r, _ := h.served(f.Group); r != nil && r.received.put(inboundMessage{from: from, refused: f.Why}) {
			r.handle.enqueueFor(workMessages)
		}
	}
}

// ReceiveBeat implements Receiver.
func (h *Host) ReceiveBeat(from NodeID, data []byte) {
	epoch, _ := h.epochOf(from)
	disk, err := codec.ParseBeats(data, func(g GroupID, m *raftpb.Message) {
		if r, _ := h.served(g); r == nil {
			h.want(g)
		} else if r.received.put(inboundMessage{from: from, epoch: epoch, m: m}) {
			r.handle.enqueueFor(workMessages)
		}
	})
	if err != nil {
		h.badFrame(from, 0, err)
		return
	}
	h.receiveDiskState(from, disk)
	h.receiveOpening(from, disk)
	if disk&base.NodeAlive != 0 {
		h.receiveAlive(from)
	}
}

// inboundMessage is a decoded Raft message, notice, recovery frame, state hash or refusal from a peer.
type inboundMessage struct {
	from NodeID
	// epoch is the sender's nodeState.epoch on arrival. An acknowledgement from an earlier epoch is no evidence.
	epoch      uint64
	m          *raftpb.Message // nil for the other kinds
	recovering *codec.Recovery
	hash       *codec.StateHash
	notice     codec.Notice
	history    codec.History // of the sender; its Terms are nil if the frame has none
	size       int           // bytes of entries
	// refused, if not zero, means that the sender does not have this group.
	refused RefusalKind
}

// parse decodes a frame of the Raft connection.
func (in *inboundMessage) parse(frame []byte) (err error) {
	switch in.history, frame, err = codec.CutHistory(frame); {
	case err != nil:
	case codec.IsNotice(frame):
		in.notice, err = codec.ParseNotice(frame)
	case codec.IsStateHash(frame):
		in.hash, err = codec.ParseStateHash(frame)
	case codec.IsRecovery(frame):
		if in.recovering, err = codec.ParseRecovery(frame); err == nil {
			in.size = messageSize(in.recovering.Append)
		}
	default:
		if in.m, err = codec.ParseMessage(frame); err == nil {
			in.size = messageSize(in.m)
		}
	}
	return err
}

// receiveQueue holds the inbound messages of one replica until its next round. When it is full it drops new ones, like
// a loss in the network.
type receiveQueue struct {
	mu sync.Mutex
	// guarded by mu
	closed  bool
	arrived []inboundMessage
	bytes   int
}

const (
	// receiveMessagesMax and receiveBytesMax limit a receiveQueue. Only entries count as bytes.
	receiveMessagesMax = 4096
	receiveBytesMax    = 4 << 20
)

// put queues a message. It returns false if it dropped the message.
func (q *receiveQueue) put(m inboundMessage) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	full := len(q.arrived) >= receiveMessagesMax || m.size > 0 && q.bytes > 0 && q.bytes+m.size > receiveBytesMax
	if q.closed || full {
		return false
	}
	q.arrived = append(q.arrived, m)
	q.bytes += m.size
	return true
}

// take empties the queue. It reuses list, an earlier result, for the next messages.
func (q *receiveQueue) take(list []inboundMessage) []inboundMessage {
	clear(list)
	q.mu.Lock()
	defer q.mu.Unlock()
	list, q.arrived = q.arrived, list[:0]
	q.bytes = 0
	return list
}

func (q *receiveQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed, q.arrived, q.bytes = true, nil, 0
}
