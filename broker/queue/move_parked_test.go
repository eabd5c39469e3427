package queue_test

import (
	"bytes"
	"slices"
	"testing"

	"weida/broker/control/feature"
	"weida/broker/queue"
)

// reopened returns the state that a snapshot of s gives.
func reopened(t *testing.T, s *queue.State) *queue.State {
	t.Helper()
	encoded := func(s *queue.State) (b []byte) {
		s.View().Pieces(func(piece []byte) bool { b = append(b, piece...); return true })
		return b
	}
	var r queue.Restorer
	if err := r.Write(encoded(s)); err != nil {
		t.Fatal(err)
	}
	again, err := r.Finish()
	if err != nil || !bytes.Equal(encoded(again), encoded(s)) {
		t.Fatalf("the snapshot does not give the same state: %v", err)
	}
	return again
}

// A parked move keeps its order, its sequences and its stamp through other moves and snapshots. It loses only purged
// messages.
func TestParkedMoveResumes(t *testing.T) {
	s := new(queue.State)
	apply := func(c queue.Command) (first queue.Effect) {
		t.Helper()
		decoded, err := queue.Decode(c.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		decoded.Body = c.Body
		if effects := s.Apply(decoded, nil); len(effects) > 0 {
			first = effects[0]
		}
		s = reopened(t, s)
		return first
	}
	begin := func(target uint64, at int64, offsets ...uint64) queue.Effect {
		return apply(queue.Command{Kind: queue.BeginMove, Move: &queue.MoveRequest{
			Target: target, Dead: true, Offsets: offsets, Stamp: queue.MoveStamp{Time: at, Keep: target == 8},
		}})
	}
	apply(queue.Command{Kind: queue.SetPolicy, Policy: &queue.Policy{DeadLetter: true}})
	for seq := range uint64(3) { // they die in the order 2, 1, 0
		apply(queue.Command{Kind: queue.Publish, TTL: 10 - seq, Body: queue.Ref{Term: 1, Seq: seq + 1}})
	}
	apply(queue.Command{Kind: queue.Tick, Time: 20, OrdersDeaths: true})
	apply(queue.Command{Kind: queue.ParkMove, Seq: begin(7, 100, 0, 1, 2).Seq})
	if !s.Parked(7) || s.Counts().Dead != 3 {
		t.Fatalf("the move is not parked: %+v", s.Counts())
	}
	other := begin(8, 200, 0, 1)
	apply(queue.Command{Kind: queue.Purge})
	apply(queue.Command{Kind: queue.EndMove, Seq: other.Seq})
	begin(7, 300, 0)
	move, _ := s.Move()
	var seqs []uint64
	for _, m := range move.Messages {
		seqs = append(seqs, m.Offset, m.TargetSeq)
	}
	if !slices.Equal(seqs, []uint64{1, 2, 0, 3}) || move.Stamp.Time != 100 || !move.Stamp.Keep || s.Parked(7) {
		t.Errorf("the move resumes as %+v", move)
	}
}

func TestRedriveKeepsItsStampInLogAndSnapshot(t *testing.T) {
	s := new(queue.State)
	s.Apply(queue.Command{Kind: queue.Publish, Body: queue.Ref{Term: 1, Seq: 1}}, nil)
	begin := queue.Command{Kind: queue.BeginMove, Move: &queue.MoveRequest{
		Target: 7, Offsets: []uint64{0}, Stamp: queue.MoveStamp{MarksReturns: true},
	}}
	decoded, err := queue.Decode(begin.Append(nil))
	if err != nil || decoded.ClusterVersion() != feature.MarkedReturns {
		t.Fatalf("the command is decoded as %+v: %v", decoded, err)
	}
	s.Apply(decoded, nil)
	s = reopened(t, s)
	if move, _ := s.Move(); !move.Stamp.MarksReturns {
		t.Errorf("the move is %+v", move)
	}
}
