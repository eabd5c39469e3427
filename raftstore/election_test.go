package raftstore

import (
	"slices"
	"testing"
)

const testTimeout = ElectionTicksDefault

func newElection(slots int) *election {
	e := &election{timeout: testTimeout, claim: slotClaim{slots: &electionSlots{free: slots}, wake: func() {}}}
	e.begin(0)
	return e
}

// campaigns returns the ticks from one up to another at which an election campaigns.
func (e *election) campaigns(t turn, from, to int64) (ticks []int64) {
	for now := from; now < to; now++ {
		if e.awaitVotes(now, false); e.needsStep(now) && e.step(now, t) == doCampaign {
			ticks = append(ticks, now)
		}
	}
	return ticks
}

var firstTurn = turn{quorum: true}

func TestElectionWaitsForItsTurn(t *testing.T) {
	for _, c := range []struct {
		turn              turn
		requested, prompt bool
		want              int64
	}{
		{turn: turn{}, want: 0},
		{turn: turn{rank: 1}, want: 5},
		{turn: turn{rank: 2}, want: 10},
		{turn: turn{preferredOther: true}, want: testTimeout},
		{turn: turn{preferredOther: true}, requested: true, want: 0},
		{turn: turn{rank: 1, firstBusy: true}, want: backlogTimeouts * testTimeout},
		{turn: turn{rank: 1, firstBusy: true}, requested: true, want: testTimeout},
		{turn: turn{rank: 1, firstBusy: true, preferredOther: true}, prompt: true, want: 5},
	} {
		e := newElection(1)
		e.requested, e.prompt, c.turn.quorum = c.requested, c.prompt, true
		if got := e.campaigns(c.turn, 0, 1000)[0]; got != c.want {
			t.Errorf("%+v: campaigns at %d", c, got)
		}
	}
}

func TestPreVoteIsRepeatedWithoutSlot(t *testing.T) {
	e := newElection(1)
	got := e.campaigns(firstTurn, 0, 200)
	if !slices.Equal(got[:9], []int64{0, 2, 4, 6, 8, 10, 12, 14, 16}) || e.claim.slots.free != 1 {
		t.Errorf("campaigns at %v, with %d free slots", got, e.claim.slots.free)
	}
	for i := 9; i < len(got); i++ {
		if pause := got[i] - got[i-1]; pause < testTimeout || pause >= 2*testTimeout {
			t.Errorf("a pause of %d ticks in %v", pause, got)
		}
	}
}

func TestTermRisesOnlyWithSlot(t *testing.T) {
	e := newElection(1)
	e.campaigns(firstTurn, 0, 3)
	other := slotClaim{slots: e.claim.slots}
	if !other.acquire(priorityLast) || e.preVoteGranted(3) || len(e.campaigns(firstTurn, 3, 100)) > 0 {
		t.Fatal("the election continues without a slot")
	}
	other.release()
	if len(e.campaigns(turn{quorum: true, rank: 2, firstBusy: true}, 100, 101)) != 1 || !e.preVoteGranted(100) {
		t.Error("the election does not continue with the slot")
	}
}

func TestElectionWithoutQuorumTakesNoSlot(t *testing.T) {
	e := newElection(1)
	if got := e.campaigns(turn{}, 0, 1); len(got) != 1 || e.claim.open {
		t.Errorf("campaigns at %v, claims a slot: %v", got, e.claim.open)
	}
	if e.nodeChanged(3); !slices.Equal(e.campaigns(turn{quorum: true, rank: 1}, 3, 9), []int64{8}) {
		t.Error("the wait for its turn must begin when the quorum is back")
	}
}

func TestVoteWaitsForOwnDisk(t *testing.T) {
	e := newElection(1)
	e.campaigns(firstTurn, 0, 1)
	e.beginVote(0, 2)
	for now := range int64(100) {
		if e.awaitVotes(now, true); e.needsStep(now) || !e.claim.open {
			t.Fatalf("at %d the election is due at %d, and holds a slot: %v", now, e.due, e.claim.open)
		}
	}
	if got := e.campaigns(firstTurn, 100, 300); got[0] != 2*99+testTimeout {
		t.Errorf("campaigns at %v", got)
	}
}

func TestPreVoteOfAnother(t *testing.T) {
	for _, c := range []struct {
		campaigning, winsTie bool
		logOrder             int
		want                 electionPhase
	}{
		{false, false, 0, deferring},
		{false, false, 1, deferring},
		{false, true, -1, preVoting},
		{true, true, 0, deferring},
		{true, false, 0, preVoting},
		{true, false, 1, deferring},
		{true, true, -1, preVoting},
	} {
		e, second := newElection(1), turn{quorum: true, rank: 1}
		e.outOfTurn = c.campaigning
		e.campaigns(second, 0, 1)
		e.preVoteSeen(1, Member{}, c.logOrder, c.winsTie)
		if e.campaigns(second, 1, 2); e.phase != c.want || e.preVoteGranted(1) != (c.want == preVoting) {
			t.Errorf("%+v: phase %d", c, e.phase)
		}
	}
}

// A voter that can send but not receive repeats its pre-vote for ever.
func TestElectionDefersOncePerTerm(t *testing.T) {
	e := newElection(1)
	for now := range int64(2 * testTimeout) {
		e.preVoteSeen(now, Member{}, 0, true)
		e.campaigns(firstTurn, now, now+1)
	}
	if e.phase != preVoting {
		t.Errorf("phase %d", e.phase)
	}
}

func TestPreVoteAfterALateGrantKeepsItsSlot(t *testing.T) {
	e := newElection(1)
	e.campaigns(firstTurn, 0, preVoteTicks+1)
	holder, idle := &slotClaim{slots: e.claim.slots}, &slotClaim{slots: e.claim.slots, wake: func() {}}
	holder.acquire(priorityIdle)
	idle.acquire(priorityIdle)
	if e.preVoteGranted(5) {
		t.Fatal("the grant counts without a slot")
	}
	holder.release()
	if ticks := e.campaigns(firstTurn, 5, 10); len(ticks) != 1 || !e.preVoteGranted(10) {
		t.Errorf("it campaigns at %v, and the second grant does not count", ticks)
	}
}
