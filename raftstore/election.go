package raftstore

import "math"

// Raft's timer only detects a silent leader. A replica without a leader does not tick Raft, and its election decides
// when it campaigns:
//
//	no leader ─▶ waiting ─▶ queued ─▶ preVoting ─▶ voting ─▶ a leader
//	             for its    for a      repeated     raises
//	             turn       slot                    the term
//
// The voters of a group agree on an order without messages (ranking), and the first campaigns at once. A replica raises
// its term only while it holds one of its node's slots. A pre-vote writes nothing, so it keeps its slot only briefly,
// and a group that cannot elect delays no other.
//
// The election handles these cases:
//
//   - A voter ignores the pre-vote, because it has yet to learn that the leader is down. The pre-vote is repeated.
//   - The first voter lacks entries. A voter with a better log campaigns when it sees the pre-vote.
//   - The first voter stays silent. The next voter campaigns in its turn. After a start, it leaves the planned leader
//     an election timeout.
//   - Two voters campaign at once. The one with the worse log, or else the higher id, defers.
//   - A client waits at another node. That replica asks the first voter to campaign. The voters then wait for a busy
//     node for one election timeout instead of backlogTimeouts.
//   - Only one follower believes that the leader is down. The others ignore its pre-vote. They wake a quiescent leader,
//     so that they do not time out.
//   - A majority of the nodes is down. A pre-vote then takes no slot.

const (
	// preVoteTicks is how long a pre-vote keeps its slot. During the first election timeout it is also the pause before
	// the next one, because a voter may be about to open its replica or to learn that the leader is down.
	preVoteTicks = 2
	// turnsPerTimeout divides the election timeout into the time that a voter leaves to each voter before it.
	turnsPerTimeout = 3
	// backlogTimeouts is for how many election timeouts a voter waits for one whose node is busy with other elections,
	// unless a client waits.
	backlogTimeouts = 40
	// voteDoublings limits how often the wait for votes doubles.
	voteDoublings = 2
)

type electionPhase uint8

const (
	settled   electionPhase = iota // a leader is known, or this replica may not campaign
	waiting                        // for this replica's turn
	deferring                      // to another candidate
	queued                         // for a slot
	preVoting
	voting // ends when the new leader has applied its first entry
)

// turn is a voter's place in the order in which the voters campaign.
type turn struct {
	alone  bool   // the nodes of all other voters are down, and this one is no majority
	quorum bool   // the nodes of a majority are up
	rank   int    // voters before this one whose nodes are up
	first  Member // the first of those, if there are any
	// preferredOther says that another voter is meant to lead. Its node may be about to start.
	preferredOther bool
	// firstBusy says that the node of first has come up or asked for votes within an election timeout.
	firstBusy bool
}

// electionAction is what a replica has to do for its election.
type electionAction uint8

const (
	doNothing electionAction = iota
	doCampaign
	doRequest // ask the first voter to campaign
)

// election decides when a replica without a leader campaigns. All times are ticks of the replica.
type election struct {
	claim   slotClaim
	timeout int64
	prompt  bool   // ReplicaOptions.Prompt
	jitter  uint64 // differs between the replicas of a group
	// slowFlush is how long another voter may need to store its vote; see flushMonitor.slowFlush.
	slowFlush int64
	// owesPreVote is set until the first round of a new replica; see replica.grantFirstPreVote.
	owesPreVote bool
	electionState
}

// electionState is the state of one election. It is zero while the replica knows a leader.
type electionState struct {
	phase     electionPhase
	candidate Member // to which this replica defers
	since     int64  // when the wait for this replica's turn began
	due       int64  // of the next step
	voteAt    int64  // when this replica began to ask for votes, or to defer
	// retryUntil is the tick before which a pre-vote is repeated after preVoteTicks; 0 before the first pre-vote.
	retryUntil int64

	inUse     bool // see priorityInUse
	requested bool // see priorityRequested
	outOfTurn bool // this replica campaigns whatever its rank
	noQuorum  bool // the nodes of a majority were down at the last step
	alone     bool // as turn.alone at the last step; the replica needs no ticks until a node comes up
	yielded   bool // it has deferred to a pre-vote in this term
	canWin    bool // its last pre-vote was granted while no slot was free
	votedIn   Term // in which it last asked for votes
	votes     int  // how often it has asked for votes
}

// begin starts the wait for this replica's turn.
func (e *election) begin(now int64) {
	e.claim.release()
	e.phase, e.since, e.due, e.retryUntil = waiting, now, now, 0
	e.outOfTurn, e.noQuorum, e.alone = false, false, false
}

// end forgets everything about the election.
func (e *election) end() {
	e.claim.release()
	e.electionState = electionState{}
}

// needsStep reports whether step has anything to do.
func (e *election) needsStep(now int64) bool {
	return e.due <= now || e.phase == queued && e.claim.held.Load()
}

// idleTicks returns how many of the next ticks the election does not need. Thousands of groups may be waiting.
func (e *election) idleTicks(now int64) int64 {
	if e.phase != waiting && e.phase != queued && !e.noQuorum {
		return 0
	}
	return max(0, min(e.due-now-1, e.timeout))
}

// step advances an election for which needsStep is true.
func (e *election) step(now int64, t turn) electionAction {
	e.noQuorum, e.alone = !t.quorum, t.alone
	switch {
	case e.alone:
		e.claim.release()
		e.phase, e.due = waiting, now+1
		return doNothing
	case e.noQuorum: // the pre-vote cannot win, but a response may show that the configuration has changed
		e.claim.release()
		e.phase, e.due = preVoting, now+e.randomTimeout()
		return doCampaign
	case e.phase == preVoting:
		e.claim.release()
		e.canWin = false
		if e.due = now + preVoteTicks; now >= e.retryUntil {
			e.due = now + e.randomTimeout()
		}
		return doCampaign
	case !e.outOfTurn && now < e.turnAt(t, now):
		e.claim.release()
		if e.phase, e.due = waiting, now+1; e.requested && t.rank > 0 {
			return doRequest
		}
		if e.due = e.turnAt(t, now); t.firstBusy && now >= e.since+e.timeout {
			e.due = now + e.timeout
		}
		return doNothing
	case !e.claim.acquire(e.priority(now)):
		e.phase, e.due = queued, math.MaxInt64
		return doNothing
	}
	e.beginPreVote(now)
	return doCampaign
}

// turnAt returns the tick from which this replica may campaign, as far as it is known now.
func (e *election) turnAt(t turn, now int64) int64 {
	at, limit := e.since+int64(t.rank)*e.timeout/turnsPerTimeout, e.timeout
	if !e.requested && !e.prompt {
		if limit *= backlogTimeouts; t.preferredOther {
			at += e.timeout
		}
	}
	if t.firstBusy && !e.prompt {
		at = max(at, min(now+1, e.since+limit))
	}
	return at
}

func (e *election) beginPreVote(now int64) {
	if e.retryUntil == 0 {
		e.retryUntil = now + e.timeout
	}
	e.phase, e.due, e.outOfTurn = preVoting, now+preVoteTicks, true
	if e.canWin { // on an overloaded node, every grant would arrive after the slot is gone
		e.due = now + e.timeout
	}
}

func (e *election) priority(now int64) priority {
	switch {
	case e.prompt:
		return priorityControl
	case e.requested:
		return priorityRequested
	case e.canWin: // before the pre-votes of further idle groups
		return priorityInUse
	case e.retryUntil != 0 && now >= e.retryUntil:
		return priorityLast
	case e.inUse:
		return priorityInUse
	}
	return priorityIdle
}

// randomTimeout returns between one and two election timeouts.
func (e *election) randomTimeout() int64 {
	e.jitter = scramble(e.jitter)
	return e.timeout + int64(e.jitter%uint64(e.timeout))
}

// preVoteGranted reports whether Raft may count a granted pre-vote, and so raise the term. If no slot is free, the
// replica waits for one and then repeats the pre-vote, which keeps that slot for an election timeout.
//
// That repeat goes before idle groups. An election therefore ends even if every response takes longer than
// preVoteTicks.
func (e *election) preVoteGranted(now int64) bool {
	if e.phase != preVoting {
		return false
	}
	if !e.claim.acquire(e.priority(now)) {
		e.phase, e.due, e.outOfTurn, e.canWin = queued, math.MaxInt64, true, true
		e.claim.acquire(e.priority(now)) // needsStep notices if that succeeds
		return false
	}
	e.due = now + preVoteTicks
	return true
}

// preVoteRefused frees the slot of a pre-vote that a voter has rejected, or whose group the voter's node lacks.
func (e *election) preVoteRefused() {
	if e.phase == preVoting {
		e.claim.release()
	}
}

// beginVote notes that Raft has raised the term and asks for votes.
func (e *election) beginVote(now int64, term Term) {
	if !e.claim.held.Load() { // a transfer, which the leader's slot covers
		e.claim.release()
	}
	e.phase, e.outOfTurn, e.yielded, e.retryUntil = voting, true, false, 0
	e.due = now + e.randomTimeout()<<min(e.votes, voteDoublings)
	e.voteAt, e.votedIn, e.alone, e.canWin = now, term, false, false
	e.votes++
}

// awaitVotes is called at every tick and round. The wait for votes, this replica's or another's, does not run out
// while this replica's own vote is being written: a new term would discard the votes and need the same disks. The
// other disks then get as long as this one took, or as its other flushes take, and an election timeout.
func (e *election) awaitVotes(now int64, writing bool) {
	if writing && (e.phase == voting || e.phase == deferring) {
		e.due = max(e.due, now+e.timeout+max(now-e.voteAt, e.slowFlush))
	}
	if e.phase == voting && now >= e.due {
		e.claim.release()
	}
}

// voteSeen leaves an election timeout to a candidate that has begun a new term, or has got this replica's vote.
func (e *election) voteSeen(now int64, candidate Member) {
	e.claim.release()
	e.phase, e.candidate, e.due = deferring, candidate, now+e.randomTimeout()+e.slowFlush
	e.voteAt, e.retryUntil, e.yielded = now, 0, false
	e.noQuorum, e.alone = false, false
}

// preVoteSeen handles another voter's pre-vote. logOrder compares that voter's log with this replica's. winsTie says
// that the other voter continues if both campaign with equal logs.
//
// A voter's pre-vote arrives before its response to this replica's, so only one of two concurrent campaigns raises the
// term. A replica defers once per term, because the other voter may be unable to receive.
func (e *election) preVoteSeen(now int64, candidate Member, logOrder int, winsTie bool) {
	switch {
	case e.phase == voting, e.phase == deferring:
	case logOrder < 0:
		e.takeTurn(now)
	case !e.yielded && (logOrder > 0 || e.phase != preVoting || winsTie):
		e.voteSeen(now, candidate)
		e.yielded = true
	}
}

// takeTurn lets this replica campaign without waiting for the voters before it.
func (e *election) takeTurn(now int64) {
	if e.outOfTurn = true; e.phase == waiting {
		e.due = now
	}
}

// request notes that a client waits for the group. The voters before this one get their time anew. It reports
// whether the candidate has yet to be told.
func (e *election) request(now int64) (tellCandidate bool) {
	if e.requested {
		return false
	}
	if e.requested = true; e.phase == waiting || e.phase == queued {
		e.since, e.due = now, now
	}
	return e.phase == deferring
}

// nodeChanged makes the replica look at its turn again, because a voter's node has come or gone.
func (e *election) nodeChanged(now int64) {
	switch {
	case e.phase == settled, e.phase == voting:
	case e.noQuorum:
		e.begin(now)
	case e.phase == preVoting:
		e.retryUntil, e.due = now+e.timeout, min(e.due, now+preVoteTicks)
	case e.phase == waiting, e.phase == queued:
		e.due = now
	}
}
