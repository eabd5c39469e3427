package engine

import (
	"testing"

	"weida/broker/wire"
	"weida/raftstore"
)

func TestOnlyAReplacedStreamStopsProposing(t *testing.T) {
	r := newRig(raftstore.LeaderRole)
	term := r.q.Leadership().Local
	streams := []struct {
		name             string
		client           byte
		instance, number uint64
		replaced         bool
		p                *Producer
	}{
		{name: "the first stream", client: 1, instance: 7, replaced: true},
		{name: "another client's stream", client: 2, instance: 7},
		{name: "another instance's stream", client: 1, instance: 8},
		{name: "the second stream", client: 1, instance: 7, number: 1},
		{name: "a late attempt to open the second stream", client: 1, instance: 7, number: 1},
	}
	for i, s := range streams {
		p, refused := r.q.NewProducer(term, wire.Stored(wire.Flushed), new(countingStream))
		if refused != nil {
			t.Fatal(refused)
		}
		p.SetIdentity([32]byte{s.client})
		if _, _, refused := p.Register(t.Context(), Claim{Instance: s.instance, Resume: s.number}, nil); refused != nil {
			t.Fatal(refused)
		}
		streams[i].p = p
	}
	for _, s := range streams {
		err := s.p.propose(Batch{Messages: make([]Message, 1), Items: make([]raftstore.Item, 1)})
		if (err != nil) != s.replaced {
			t.Errorf("%s proposes with the error %v", s.name, err)
		}
		s.p.Close()
	}
	if n := len(term.anonymous.byInstance); n != 0 {
		t.Errorf("%d instances are listed after their streams have closed", n)
	}
}
