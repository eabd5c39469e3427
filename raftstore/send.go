package raftstore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"weida/raftstore/internal/codec"
)

// waitingMax bounds the messages that wait for a hard state; what is more is lost.
const waitingMax = 1024

// post sends a message of raft's to a peer, as soon as the hard state that it may depend on is durable.
func (r *replica) post(m *raftpb.Message) {
	if !r.hard.durable() && !off.hardWait {
		if len(r.waiting) < waitingMax {
			r.waiting = append(r.waiting, m)
		}
		return
	}
	to, ok := r.nodeOf(ReplicaID(m.GetTo()))
	if !ok || to == r.host.o.Node || r.commitOnly(m) || r.mute && m.GetType() == raftpb.MsgHeartbeatResp {
		return
	}
	switch {
	case m.GetType() == raftpb.MsgSnap:
		r.sendTermBounds(to, ReplicaID(m.GetTo()))
		r.bodies.sendSnapshot(to, ReplicaID(m.GetTo()), Term(m.GetTerm()))
	case m.GetType() == raftpb.MsgHeartbeat && len(m.GetContext()) == 0: // with one somebody waits
		if !r.peers.list[ReplicaID(m.GetTo())].tookSince(r.now - int64(r.host.o.HeartbeatTicks)) {
			r.host.beats.add(to, r.id, m)
		}
	default:
		if list := m.GetEntries(); len(list) > 0 {
			r.peers.of(ReplicaID(m.GetTo())).sends(Index(list[len(list)-1].GetIndex()), r.now)
		}
		r.send(to, func(dst []byte) []byte { return codec.AppendMessage(dst, m) })
	}
}

// send sends to another node; on this one there is nobody else, whatever the configuration says of a replica before it.
func (r *replica) send(to NodeID, data func(dst []byte) []byte) {
	if to == r.host.o.Node {
		return
	}
	o := &r.shard.out
	g := o.to(to)
	g.raft = append(g.raft, Frame{Group: r.id, Data: o.add(data)})
}

// commitOnly reports whether an append says nothing but how far is committed, to a member that is being sent
// everything anyhow: the next append or heartbeat says it too. After an answer to a heartbeat an empty append is how
// raft finds out that one was lost. That a change of configuration is committed is said at once: who does not know it
// needs the votes of those who may soon be gone.
func (r *replica) commitOnly(m *raftpb.Message) bool {
	if off.commitOnly || len(r.changes) > 0 || m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 {
		return false
	}
	if r.prompt && Index(m.GetCommit()) == r.log.Last().Index {
		return false
	}
	id := ReplicaID(m.GetTo())
	if one := r.peers.list[id]; one == nil || one.probed || r.soft.RaftState != raft.StateLeader {
		return false
	}
	streams := false
	r.progress(func(other ReplicaID, pr tracker.Progress) {
		streams = streams || other == id && pr.State == tracker.StateReplicate
	})
	return streams
}

// pushBodies sends the inline bodies of a proposal to every other member, once written here.
func (r *replica) pushBodies(items []Item) {
	o := &r.shard.out
	for i := range items {
		it := &items[i]
		if !it.HasBody || it.Large != nil {
			continue
		}
		var data []byte
		r.others(func(n NodeID) {
			if data == nil {
				data = o.add(func(dst []byte) []byte { return codec.AppendBody(dst, it.Body.Ref, it.Body.Digest, it.Inline) })
			}
			g := o.to(n)
			g.payload = append(g.payload, Frame{Group: r.id, Data: data})
		})
	}
}
