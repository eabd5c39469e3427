package raftstore

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
)

// appendResponse returns the frame of a valid Raft message.
func appendResponse() []byte {
	return codec.AppendMessage(nil, &raftpb.Message{
		Type: raftpb.MsgAppResp.Enum(), From: new(uint64(12)), To: new(uint64(11)), Term: new(uint64(4)),
	})
}

// A message is accepted only from the node that has its sender.
func TestMisplaced(t *testing.T) {
	c, lead := threeNodes(t, 41)
	other := c.rest(lead)[0]
	r := c.group(lead, 1)
	term := r.raft.term
	m := &raftpb.Message{
		Type: raftpb.MsgAppResp.Enum(), From: new(uint64(replicaOn(other.id))), To: new(uint64(r.rid)),
		Term: new(uint64(term) + 7),
	}
	lead.host.ReceiveRaft(c.rest(lead)[1].id, []Frame{{Group: 1, Data: codec.AppendMessage(nil, m)}})
	c.settle()
	if r.raft.term != term || r.members.misplaced != 1 {
		t.Errorf("term %d after %d, %d misplaced", r.raft.term, term, r.members.misplaced)
	}
	// From the right node it is accepted.
	lead.host.ReceiveRaft(other.id, []Frame{{Group: 1, Data: codec.AppendMessage(nil, m)}})
	c.settle()
	if r.raft.term <= term {
		t.Errorf("term %d after %d", r.raft.term, term)
	}
}

// A message for an unknown or retired group is refused as such, and the refusal reaches the sender.
func TestRefusals(t *testing.T) {
	c := newClusterWith(t, 3, 42, HostOptions{Shards: 1, Retired: func(g GroupID) bool { return g == 9 }})
	frame := appendResponse()
	list := c.node(1).host.ReceiveRaft(2, []Frame{{Group: 8, Data: frame}, {Group: 9, Data: frame}})
	if len(list) != 2 || list[0] != (Refusal{8, UnknownGroup}) || list[1] != (Refusal{9, RetiredGroup}) {
		t.Errorf("refused: %v", list)
	}
	for _, n := range c.nodes[:2] {
		c.open(n, 1, genesis(3))
	}
	refused := 0
	c.drop = func(p *packet) bool {
		refused += len(p.refused)
		return false
	}
	c.leader(1)
	if refused == 0 {
		t.Error("node 3 does not serve the group and has refused nothing")
	}
}
