package control

import (
	"strings"
	"testing"
)

func TestWrittenReplicasNeedTheirVersion(t *testing.T) {
	t.Parallel()
	for version, refused := range map[uint32]bool{WrittenVersion - 1: true, WrittenVersion: false} {
		for _, replicas := range []int{1, 3, 7} {
			var s State
			s.Apply(1, Command{Raise: &Raise{To: version}})
			m := Mutation{
				Verb: Apply, Kind: KindQueue, Name: "q", At: 1, Queue: &QueueSpec{Replicas: replicas, Durability: Written},
			}
			for _, err := range []*Error{m.CheckVersion(version), s.Apply(2, Command{Mutation: &m}).Err} {
				if (err != nil) != (refused && replicas > 1) ||
					err != nil && (err.Reason != Unsafe || !strings.Contains(err.Message, "needs cluster version 6")) {
					t.Errorf("%d replicas at version %d: %v", replicas, version, err)
				}
			}
		}
	}
}

// More replicas do not make up for a weaker durability, nor the other way round.
func TestWeakerThanWithWrittenReplicas(t *testing.T) {
	t.Parallel()
	spec := func(n int, d Durability) QueueSpec { return QueueSpec{Replicas: n, Durability: d} }
	for _, c := range []struct {
		target, source QueueSpec
		weaker         bool
	}{
		{spec(3, Written), spec(3, Written), false},
		{spec(3, Flushed), spec(3, Written), false},
		{spec(3, Written), spec(1, Written), false},
		{spec(5, Written), spec(1, Flushed), true},
		{spec(1, Flushed), spec(3, Written), true},
	} {
		if why := c.target.WeakerThan(c.source); (why != "") != c.weaker {
			t.Errorf("%+v against %+v: %q", c.target, c.source, why)
		}
	}
}
