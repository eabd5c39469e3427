package control

import (
	"reflect"
	"testing"

	"weida/broker/control/feature"
)

func TestNoteStaysUntilItIsClearedOrItsQueueIsRemoved(t *testing.T) {
	birth, err := Genesis([]Seed{{Name: "n1", Fingerprint: "key"}})
	if err != nil {
		t.Fatal(err)
	}
	s, index := NewState(), uint64(GenesisIndex)
	// apply passes the command and the state through their encodings.
	apply := func(c Command) Result {
		decoded, err := Decode(c.Append(nil))
		if err != nil || (c.CopyNote != nil && !reflect.DeepEqual(decoded, c)) {
			t.Fatalf("%+v decodes to %+v, %v", c, decoded, err)
		}
		index++
		res := s.Apply(index, decoded)
		if s, err = Restore(s.Snapshot()); err != nil {
			t.Fatal(err)
		}
		return res
	}
	create := func(name string, spec QueueSpec) *Queue {
		res := apply(Command{Mutation: &Mutation{Verb: Create, Kind: KindQueue, Name: name, Queue: &spec, At: 1}})
		if res.Err != nil {
			t.Fatal(res.Err)
		}
		return res.Queue
	}
	apply(birth.Command(1))
	apply(Command{Raise: &Raise{To: feature.CopyNotes - 1}})
	node, _ := s.Node("n1")
	owner := Exclusive{Node: "n1", Incarnation: node.Status.Incarnation, Connection: 1}
	q := create("events", QueueSpec{Replicas: 1, Durability: Written, Lifetime: Lifetime{Exclusive: owner}})
	uid, shared := q.Metadata.UID, create("jobs", QueueSpec{}).Metadata.UID
	note := func(id uint64, clears bool) Result {
		queues := []uint64{uid, shared, 999}
		return apply(Command{CopyNote: &CopyNote{Node: 2, Incarnation: 3, ID: id, Queues: queues, Clear: clears}})
	}
	want := func(ids ...uint64) {
		t.Helper()
		var notes []CopyNote
		for _, id := range ids {
			notes = append(notes, CopyNote{Node: 2, Incarnation: 3, ID: id, Queues: []uint64{uid}})
		}
		if got := s.CopyNotes(); !reflect.DeepEqual(got, notes) {
			t.Fatalf("the notes are %+v, want %+v", got, notes)
		}
	}
	if note(1, false).Err == nil {
		t.Error("a note is taken below its version")
	}
	want()
	apply(Command{Raise: &Raise{To: feature.CopyNotes}})
	for _, id := range []uint64{2, 1, 2} {
		note(id, false)
	}
	want(1, 2)
	note(1, true)
	want(2)
	apply(Command{Mutation: new(ExpireQueue(q, 2))})
	if res := apply(Command{Remove: &Remove{Kind: KindQueue, UID: uid}}); res.Err != nil || len(s.notes) > 0 {
		t.Errorf("the removal gives %v, and leaves %v", res.Err, s.notes)
	}
}
