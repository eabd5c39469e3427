package queue

import (
	"reflect"
	"slices"
	"testing"

	"weida/broker/control/feature"
)

func TestRoutedMarksLastUntilTheyAreForgotten(t *testing.T) {
	s := new(State)
	apply := func(c Command) {
		t.Helper()
		logged, err := Decode(c.Append(nil))
		if err != nil || !reflect.DeepEqual(logged, c) || c.ClusterVersion() != feature.HandOver {
			t.Fatalf("%+v is decoded as %+v: %v", c, logged, err)
		}
		logged.Body = Ref{1, s.Next() + 1}
		s.Apply(logged, nil)
		if s, err = Restore(s.Snapshot()); err != nil {
			t.Fatal(err)
		}
	}
	for range 4 {
		apply(Command{Kind: Publish, Routed: true})
	}
	apply(Command{Kind: ForgetRouted, Move: &MoveRequest{Offsets: []uint64{1, 3, 9}}})
	var routed []bool
	for _, m := range s.View().Peek(0, 9) {
		routed = append(routed, m.Routed)
	}
	if !slices.Equal(routed, []bool{true, false, true, false}) || s.ClusterVersion() != feature.HandOver {
		t.Errorf("the marks are %v, and the state needs version %d", routed, s.ClusterVersion())
	}
	apply(Command{Kind: ForgetRouted, Move: &MoveRequest{Offsets: []uint64{0, 2}}})
	if s.HasRouted() {
		t.Error("a mark is left")
	}
}
