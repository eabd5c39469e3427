package queue

import (
	"encoding/binary"
	"strconv"
	"testing"
)

// After an admin has ended a producer, another identity may take its id, but no old sequence is stored again.
func TestEndedProducer(t *testing.T) {
	t.Parallel()
	for _, last := range []uint64{3, seqMax} {
		s := timed(Policy{})
		s.Apply(Command{Kind: Register, Producer: "p", Identity: [32]byte{1}}, nil)
		s.Apply(Command{Kind: Register, Producer: MoverID(7)}, nil)
		s.Apply(Command{Kind: PublishFrom, Slot: 1, Seq: last, Low: last, Body: Ref{1, 1}}, nil)
		if list := s.ListProducers(); list[0] != (ProducerInfo{"p", [32]byte{1}, 1, 1000, last + 1, 1}) {
			t.Errorf("producers %+v", list)
		}
		if out := s.Apply(Command{Kind: EndProducers}, nil); out[0].Count != 1 || s.ProducerIn(2) != MoverID(7) {
			t.Errorf("ending the idle producers: %+v", out)
		}
		s = pass(t, s)
		if missing, next := s.Sequences("p"); missing != last+1 || next != last+1 {
			t.Errorf("the ended id continues at %d and %d", missing, next)
		}
		e := s.Apply(Command{Kind: Register, Producer: "p", Identity: [32]byte{2}}, nil)[0]
		s = pass(t, s)
		retry := s.Apply(Command{Kind: PublishFrom, Slot: e.Slot, Seq: last, Low: 1, Body: Ref{1, 2}}, nil)[0]
		if e.Next != last+1 || retry.Reason != SeqRetired {
			t.Errorf("registered as %+v, the retry is %+v", e, retry)
		}
		if out := s.Apply(Command{Kind: EndProducers, Producer: MoverID(7)}, nil); out[0].Count != 1 {
			t.Errorf("ending a mover by its id: %+v", out)
		}
	}
}

// A queue remembers the last half of TombstonesMax ids at least.
func TestTombstonesAreBounded(t *testing.T) {
	t.Parallel()
	var stones tombstones
	fill := func() {
		for hash := uint64(0); stones.young.len < TombstonesMax/2; hash++ {
			treePut(&stones.young, hash, 2)
		}
	}
	stones.add("first", 5)
	fill()
	stones.add("second", 6)
	fill()
	if n := stones.young.len + stones.old.len; n != TombstonesMax || stones.next("first") != 5 {
		t.Errorf("%d tombstones, the first has %d", n, stones.next("first"))
	}
	stones.add("third", 7)
	if stones.next("first") != 1 || stones.next("second") != 6 || stones.next("third") != 7 {
		t.Error("a full generation did not replace the old one")
	}
}

// At most SubscriptionsMax identities hold leases, even if more polls were waiting.
func TestLeaseHoldersAreBounded(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	poll := func(i int) Effect {
		c := Command{Kind: Lease, Subscription: "~" + strconv.Itoa(i), Session: uint64(i + 1), Limit: 1}
		binary.BigEndian.PutUint16(c.Identity[:], uint16(i))
		return s.Apply(c, nil)[0]
	}
	publishN(s, SubscriptionsMax-1, Command{})
	for i := range SubscriptionsMax - 1 {
		poll(i)
		s.Apply(Command{Kind: Unsubscribe, Subscription: "~" + strconv.Itoa(i)}, nil)
	}
	if s.Timed() {
		t.Error("commands need a Tick although no poll waits")
	}
	poll(2000)
	poll(2001)
	publishN(s, 2, Command{})
	if c := s.Counts(); c.Unsettled != SubscriptionsMax || !s.Timed() || poll(2002).Kind != SubscriptionsFull {
		t.Errorf("%+v", c)
	}
	s = pass(t, s)
	if out := s.Apply(Command{Kind: SettleLease, Attempt: 1, Term: 1, Verb: Accept}, nil); len(assigned(out)) != 1 {
		t.Errorf("the waiting poll got nothing when a holder left: %+v", s.Counts())
	}
}

// A move has at most MoveMax messages.
func TestMoveIsBounded(t *testing.T) {
	t.Parallel()
	s := timed(Policy{DeadLetter: true})
	publishN(s, MoveMax+1, Command{TTL: 1})
	publishN(s, MoveMax+1, Command{})
	s.Apply(Command{Kind: Tick, Time: 1001}, nil)
	var all []uint64
	for offset := range s.Next() {
		all = append(all, offset)
	}
	seq := uint64(1)
	for _, step := range []struct {
		offsets []uint64
		want    uint64
		reason  string
	}{{nil, MoveMax, "expired"}, {all, MoveMax, ""}, {nil, 1, "expired"}, {all, 1, ""}} {
		e := s.Apply(Command{Kind: BeginMove, Move: &MoveRequest{Target: 1, Offsets: step.offsets}}, nil)[0]
		s = pass(t, s)
		if move, _ := s.Move(); e.Count != step.want || e.Seq != seq || move.Messages[0].Dead.String() != step.reason {
			t.Fatalf("%+v, want %d messages from sequence %d", e, step.want, seq)
		}
		s.Apply(Command{Kind: EndMove, Seq: seq}, nil)
		seq += e.Count
	}
	if c := s.Counts(); c.DeadLettered != MoveMax+1 || c.Redriven != MoveMax+1 {
		t.Errorf("%+v", c)
	}
}

// Only a Retire with Tombstone keeps the sequences. Until the id stores a message again, any identity may take it.
func TestRetiredProducerLeavesTombstone(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	register := func(identity byte) Effect {
		s = pass(t, s)
		return s.Apply(Command{Kind: Claim, Producer: "p", Identity: [32]byte{identity}}, nil)[0]
	}
	var bodies uint64
	publish := func(as Effect, seq uint64) Effect {
		bodies++
		c := Command{Kind: PublishClaimed, Slot: as.Slot, Epoch: as.Epoch, Seq: seq, Low: seq, Body: Ref{1, bodies}}
		return s.Apply(c, nil)[0]
	}
	for _, tombstone := range []bool{false, true} {
		if e := publish(register(1), 1); e.Kind != Published {
			t.Fatalf("sequence 1 of an id without a tombstone: %+v", e)
		}
		s.Apply(Command{Kind: Retire, Producer: "p", Identity: [32]byte{1}, Tombstone: tombstone}, nil)
	}
	stale := register(1)
	if e := publish(stale, 1); e.Reason != SeqRetired || e.Next != 2 || !s.Vacant("p") {
		t.Errorf("the retry: %+v", e)
	}
	if e := publish(register(2), 2); e.Kind != Published {
		t.Errorf("another identity: %+v", e)
	}
	if e := publish(stale, 2); e.Reason != UnknownProducer {
		t.Errorf("the former owner's stream: %+v", e)
	}
	if e := register(1); e.Kind != Owned {
		t.Errorf("the former owner: %+v", e)
	}
}
