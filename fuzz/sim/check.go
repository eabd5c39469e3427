package main

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/zeebo/xxh3"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// checker checks these rules. A failure starts with the name of the broken rule.
//
//	Q1 phantom       Every stored or delivered message was created by a producer, byte for byte.
//	Q2 loss          A confirmed message is stored, or was settled.
//	Q3 offset        An offset names one message, on every replica and in every answer and delivery.
//	Q4 agreement     Replicas apply the same entries, and their final states are equal.
//	Q5 order         Messages that a producer sent once are stored in the order of their sequences.
//	Q5b deliveries   The first deliveries of a stream have rising offsets, except with a delay, a priority or a group.
//	Q6 duplicates    A producer's sequence is stored once.
//	Q6c attempts     Each assignment of a message has the next attempt number, or the same after a withdrawal.
//	Q7 after settle  A message whose settle was confirmed is not delivered again.
//	Q8 evidence      As many disks hold an entry and its bodies, written or flushed, as its evidence says (oracle.go).
//	Q9 refusal       A message is not stored if all its attempts were refused. A correct client is not blamed.
//	Q10 liveness     After the faults end, the cluster converges within a bound (run.go).
//	Q11 counts       The queue's counts match the messages that were stored.
//	Q12 one answer   An attempt or a settle is answered at most once.
//	K1 key once      A key is not stored again, nor refused as full, within its queue's window and number (keysrun.go).
//	K2 true repeat   A repeat or a conflict has an earlier message of the same client, and an answer says which it is.
//	E1 every queue   A confirmed message is in every queue that was bound throughout its attempt (exchangecheck.go).
//	E2 one copy      A queue stores one copy of a message, however often and through whichever nodes it is sent.
//	E3 no other      A queue has no copy of a message for whose key it was never bound.
//	E4 minimum       Every copy has the evidence that the answer states. That covers the request if the answer is ok.
//	L1 one leader    A term has one leader.
//	P1 minority      A replicated queue loses only written entries, and only if a majority has lost power (losscheck.go).
//	P2 reported      A data-loss event covers the offset of every confirmed message that a written queue loses.
//	P3 false alarm   A queue has no more data-loss events than times at which a majority has lost power.
//	P4 cheap kill    A replica does not recover after a kill alone.
//	P5 best log      An applied entry that the disk of a voter has kept is not lost.
//	W1 headers       Headers arrive as they were sent. A dead letter gains its origin, reason, attempts and deaths.
//	W2 time          No delay, backoff, ack timeout, extension or time to live ends early (timecheck.go).
//	W3 attempts      A message has one delivery at a time, and none after a reject or after maxAttempts failures.
//	W4 removal       A message leaves only for a reason, and a dead one only by a move if there is a dead-letter queue.
//	W5 move          A message leaves by a move only after its target has confirmed it, at no weaker evidence.
//	W6 moved once    No queue stores a moved message twice, or one that another has stored, unless both are bound.
//	W7 single active Only the first consumer by priority and age gets messages, and only when no other has any.
//	W8 version       No command of a cluster version is in a log before the cluster has that version.
//	W9 priority      A message has the priority of its header, and passes no ready one that is before it in order.
//	W10 every target A dead letter leaves only after each queue that was always bound has stored it (fanoutrun.go).
//	W11 bounded loop Moves exceed the limit of a queue only in a loop, and never double it.
//	W12 length       A queue drops only ready messages, and only as many as its maximum length requires. With
//	                 rejectPublish, it drops none, and refuses a publish exactly when it is that long. Only a
//	                 message that was dropped in this way is removed for lack of a binding.
//	W13 group order  With a group concurrency of 1, a message is assigned only after the earlier ones of its group have
//	                 ended (groupcheck.go).
//	W14 group cap    A message group has no more open deliveries than its concurrency.
//	O1 pause         A paused queue assigns nothing (levercheck.go).
//	O2 close         A closed consumer returns all its messages, and they use no attempt.
//	O3 selection     A removal or a move takes exactly the selected messages that are free, or none for a reason.
//	T1 lifetime      A queue ends only after it has been unused for its lifetime, and then refuses every use.
//	T2 hold          No message leaves by a move while the queue has a hold.
//	R1 healthy       After a rollback, nothing is lost that is confirmed once all replicas agree (rollbackrun.go).
//	R2 no secret     A message that is confirmed after the last rollback is lost only if a divergence is reported.
//	R3 same state    Replicas that have caught up have the same state, or one of them is reported.
//	R4 no alarm      Replicas are reported to differ only after a rollback, a data loss or a change of a state.
//	H1 true answer   A confirmed settle took effect with its verb. An open delivery's settle or a repeat is not refused.
//	H2 one handler   No handler sees a delivery that is withdrawn, so no two see the same attempt (handlercheck.go).
//	H3 resume        A consumer that returns with its token keeps its deliveries, and gets nothing while it is away.
//	H4 policy        A consumer is told of each change of its queue's delivery policy.
//	S1 one body      A reader gets the stored message of each offset, and none that a flushed queue can lose.
//	S2 true gaps     A reader gets consecutive offsets. It is told of each cut or replaced one, and of no other.
//	S3 never early   History loses a message only beyond a limit, or by an admin's cut (historycheck.go).
//	S4 readable      Every replica can read its whole history (historyrun.go).
//	S5 same work     A queue treats its workers as it would without history.
//	N1 committed     A quiescent replica knows that its whole log is committed (quiescecheck.go).
//	N2 caught up     A leader quiesces only when each member that it reaches has its whole log.
//	N3 majority      A leader quiesces only while it reaches a majority.
//	D1 unused        A leader that closes ends no client's stream (closingcheck.go).
//	D2 no work       No replica stays closed while its queue has a dead letter, or beyond a deadline.
//	D3 caught up     A leader closes only when each member that it reaches has its whole log.
//	G1 own bodies    A pool releases a body only when its message has left, or its queue is deleted (poolreplica.go).
//	G2 no remains    A deleted queue leaves no member and no body in its pool (poolrun.go).
//	M1 once          In a maintenance run no delivery fails or times out, and every message has one handler.
//	M2 no end        In a maintenance run no consumer ends.
type checker struct {
	*cluster
	ledgers map[raftstore.GroupID]*ledger
	copies  map[copyID]*message // that movers have sent
	routed  []*routedMessage
	bodies  map[queue.Ref]storedBody // of the pool
}

// ledger is the history of one queue, recorded when the first replica applies each entry.
type ledger struct {
	state    *queue.State     // the checker's own copy, which tells it the effects of each command
	commands []appliedCommand // that state has applied
	messages map[segment.Digest]*message
	entries  map[raftstore.Index]entrySum
	highest  raftstore.Index
	leaders  map[raftstore.Term]raftstore.NodeID
	lastTerm raftstore.Term      // the highest term that had a leader or owner
	stored   map[uint64]*stored  // by offset
	offsets  map[sequence]uint64 // of the messages of producers with an id
	removed  []raftstore.Index   // the flushed ends of the logs of removed replicas

	deleted  bool                  // the queue is being deleted
	replicas int                   // when it was created
	limits   control.HistoryLimits // in a history run

	timeline
	lossLedger
	model    *model
	policies map[queue.Policy]control.DeliveryPolicy // what the user asked for, by what was proposed

	owner   *node          // the node that wrote the last entries as owner; nil in a replicated group
	mayLose map[*node]bool // the node may have lost unflushed writes since it last opened the queue
}

type appliedCommand struct {
	index    raftstore.Index
	proposed micros
	lossTerm raftstore.Term // if it is not 0, this is a data-loss event and no command
	queue.Command
}

type entrySum struct {
	term  raftstore.Term
	sum   uint64
	items int
	at    micros // when it was first applied
}

type sequence struct {
	producer string
	seq      uint64
}

// stored is a message in the log.
type stored struct {
	m       *message
	entry   wal.Mark
	attempt uint64 // of the last assignment

	proposed      micros
	firstEvidence wire.Evidence // of the answer that was no repeat, if the message has a key

	assignments []*assignment
	withdrawn   bool // one of them was, so its attempt is used again
	// returnedAt is the next offset when a refused redrive gave the message back. Lower ones may have passed it.
	returnedAt uint64

	confirmed bool
	flushed   bool // it was confirmed as flushed
	// wasFlushed takes the place of flushed when its owner loses the ring.
	wasFlushed bool
	// copyEvidence is the strongest that the target of a move has confirmed.
	copyEvidence wire.Evidence
	moveLost     bool // a data loss took the start or the end of its move, so it may be moved again
	// moveBegun is the entry that has begun its last move, also one that was given up. If a data loss takes that entry,
	// sequenceLost is set, and another move may get its sequence.
	moveBegun    raftstore.Index
	sequenceLost bool

	settledAt     raftstore.Index // of the entry that accepted or rejected it; 0 if none
	settleSeen    bool            // the settle was confirmed
	settleFlushed bool            // the settle was confirmed by a queue that flushes
}

// confirmation is an answer that says that a message is accepted or stored.
type confirmation struct {
	evidence      wire.Evidence
	offset, term  uint64
	below, repeat bool
}

func (k *checker) ledger(g raftstore.GroupID) *ledger {
	l := k.ledgers[g]
	if l == nil {
		l = &ledger{
			state: new(queue.State), messages: map[segment.Digest]*message{}, entries: map[raftstore.Index]entrySum{},
			leaders: map[raftstore.Term]raftstore.NodeID{}, stored: map[uint64]*stored{}, offsets: map[sequence]uint64{},
			mayLose: map[*node]bool{}, policies: map[queue.Policy]control.DeliveryPolicy{},
			lossLedger: newLossLedger(),
			timeline:   timeline{proposed: map[wal.Mark][]micros{}, ticks: map[tickID]tickOrigin{}},
		}
		l.model = newModel(k, l, g)
		k.ledgers[g] = l
	}
	return l
}

// created records a message before it is first sent.
func (k *checker) created(m *message) {
	k.ledger(m.group).messages[segment.DigestOf(m.storedBody())] = m
}

// leads records that a replica serves its queue in a term.
func (k *checker) leads(r *replica, t raftstore.Term) {
	l := k.ledger(r.id)
	if other, ok := l.leaders[t]; ok && other != r.n.id && !k.o.rollbacks {
		k.fail("L1 g%d: n%d and n%d both lead in term %d", r.id, other, r.n.id, t)
	}
	l.leaders[t], l.lastTerm = r.n.id, max(l.lastTerm, t)
}

// applied compares an entry with what other replicas applied at its index. If it is new, its effects are recorded.
func (k *checker) applied(r *replica, t raftstore.Term, i raftstore.Index, items []raftstore.Item) {
	if r.applied != 0 && (i <= r.applied || i > r.applied+1 && !r.isMember()) {
		k.fail("Q4 %v applies entry %d after entry %d", r, i, r.applied)
	}
	r.applied, r.last = i, wal.Mark{Term: t, Index: i}
	if k.outdated(r) {
		return
	}
	var h xxh3.Hasher
	for _, item := range items {
		_, _ = fmt.Fprintf(&h, "%q %v %d %x;", item.Command, item.Body.Ref, item.Body.Length, item.Body.Digest)
	}
	l, sum := k.ledger(r.id), entrySum{t, h.Sum64(), len(items), k.now}
	if other, ok := l.entries[i]; ok && l.owner == r.n && t > other.term {
		k.truncated(r, i-1) // the entry that converts an owner's log is applied while the log is opened
	} else if ok && (other.term != t || other.sum != sum.sum) {
		k.fail("Q4 %v applies %+v as entry %d, and another replica applied %+v", r, sum, i, other)
	}
	if i <= l.highest {
		return
	}
	l.entries[i] = sum
	k.stats.commits++
	if l.highest, l.owner = i, nil; r.queue.Owned() {
		l.owner = r.n
	}
	entry := wal.Mark{Term: t, Index: i}
	for n, item := range items {
		c := appliedCommand{index: i, proposed: l.model.now, Command: commandOf(item)}
		if times := l.proposed[entry]; len(times) == len(items) {
			c.proposed = times[n]
		} else if c.Kind == queue.Tick { // the process died after the write, before it learned of the entry
			c.proposed = l.ticks[tickID{c.Time, c.Wall}].at
		}
		if c.Extended() && k.registry.state.ClusterVersion() < c.ClusterVersion() {
			k.fail("W8 g%d entry %d has %+v below its cluster version", r.id, i, c.Command)
		}
		l.commands = append(l.commands, c)
		effects := l.state.Apply(k.o.bug.misread(c.Command), nil)
		if item.HasBody && k.o.keys {
			k.checkKey(r.id, &c, effects[0])
		}
		for _, e := range effects {
			if k.effect(r.id, entry, c.Command, e); e.Kind == queue.Published && l.stored[e.Offset] != nil {
				l.stored[e.Offset].proposed = c.proposed
			}
		}
		l.model.apply(&c, effects)
	}
}

// commandOf decodes an applied item.
func commandOf(item raftstore.Item) queue.Command {
	c, err := queue.Decode(item.Command)
	if err != nil {
		panic("the log holds a command that nobody proposed: " + err.Error())
	}
	if b := item.Body; item.HasBody {
		if c.Body = (queue.Ref{Term: uint64(b.Ref.Term), Seq: b.Ref.Seq}); c.Codec == 0 {
			c.Length, c.Digest = b.Length, b.Digest
		} else {
			c.CompressedLength = b.Length
		}
		if b.Large {
			c.Large = &queue.Large{Length: b.Length, Digest: b.Digest, PayloadDigest: c.PayloadDigest}
		}
	}
	return c
}

// effect records one effect of a command in a new entry.
func (k *checker) effect(g raftstore.GroupID, entry wal.Mark, c queue.Command, e queue.Effect) {
	l := k.ledger(g)
	switch s := l.stored[e.Offset]; e.Kind {
	case queue.Published:
		k.checkReported(g)
		m := l.messages[c.Digest]
		if id := l.state.ProducerIn(c.Slot); queue.IsMover(id) { // a redriven message has the body of its original
			m = k.copies[copyID{g, sequence{id, c.Seq}}]
		}
		if m == nil || segment.DigestOf(m.storedBody()) != c.Digest {
			k.fail("Q1 g%d entry %d stores a message that no producer created", g, entry.Index)
			return
		}
		if m.routed != nil {
			k.copyStored(m.routed)
		}
		if s != nil {
			k.fail("Q3 g%d: offset %d holds both %v and %v", g, e.Offset, s.m, m)
		}
		if key := (sequence{m.producer, m.seq}); m.producer != "" {
			if other, ok := l.offsets[key]; ok {
				k.fail("Q6 the sequence of %v is stored at offsets %d and %d", m, other, e.Offset)
			}
			l.offsets[key] = e.Offset
		}
		l.stored[e.Offset] = &stored{m: m, entry: entry}
		if k.o.pools {
			k.bodies[c.Body] = storedBody{g, e.Offset}
		}
	case queue.Duplicate:
		if m := l.messages[c.Digest]; m != nil && m.routed != nil {
			k.copyRepeated(m.routed)
		}
	case queue.Assigned:
		if s == nil || s.settledAt != 0 {
			k.fail("Q6c g%d entry %d assigns offset %d with attempt %d: %+v", g, entry.Index, e.Offset, e.Attempt, s)
			return
		}
		s.attempt = e.Attempt
	case queue.Settled:
		if s != nil && (c.Verb == queue.Accept || c.Verb == queue.Reject) {
			s.settledAt = entry.Index
		}
	default:
	}
}

// moved checks a sample of what leaders believe about their followers.
func (k *checker) moved(r *replica, m *raftstore.Marks) {
	if r.isMember() {
		return // they are those of its pool
	}
	if r.role != raftstore.LeaderRole && m.Held[0] != 0 {
		k.fail("Q8 %v does not lead, and reports entry %d as held", r, m.Held[0])
	}
	if r.role == raftstore.LeaderRole && k.o.heldEvery > 0 && k.chance(k.o.heldEvery) {
		k.oracle.proveHeld(r, m)
	}
}

// confirmed checks an answer at the moment the engine gives it.
func (k *checker) confirmed(r *replica, m *message, c confirmation) {
	k.note("%v confirms %v as %v at offset %d, below its want: %v", r, m, c.evidence, c.offset, c.below)
	want := cmp.Or(m.want, defaultWant)
	if c.evidence.IsZero() || c.evidence.Covers(want) == c.below {
		k.fail("Q8 %v wanted %v and is answered with %+v", m, want, c)
	}
	if m.routed != nil {
		k.copyConfirmed(r.n, m.routed, c.evidence)
	}
	if k.o.rollbacks {
		k.rollbacks.confirmed(m, c.evidence)
	}
	if c.evidence.Replicas == 0 || k.outdated(r) {
		return
	}
	s := k.ledger(r.id).stored[c.offset]
	if s != nil && s.m == m && m.key != "" {
		k.checkRepeat(s, c)
	}
	switch {
	case s == nil:
		k.fail("Q2 %v is confirmed at offset %d, which is empty", m, c.offset)
	case s.m != m || uint64(s.entry.Term) != c.term:
		k.fail("Q3 %v is confirmed at offset %d in term %d, which holds %v of term %d", m, c.offset, c.term, s.m,
			s.entry.Term)
	case c.evidence.Persistence == wire.Flushed:
		s.confirmed, s.flushed = true, true
		k.oracle.proveEvidence(r, m, c, s.entry)
	case r.queue.Replicated():
		s.confirmed = true
		k.answered()
		k.oracle.proveEvidence(r, m, c, s.entry)
	case c.evidence.Replicas > 1:
		k.fail("Q8 %v is confirmed as %v by an owner", m, c.evidence)
	default: // truncated checks that it survives the end of the process
		s.confirmed = true
	}
	if o := m.origin; o != nil && !o.copyEvidence.Covers(wire.Want(c.evidence)) {
		o.copyEvidence = c.evidence
	}
	if c.below {
		k.stats.below++
	}
}

// mayLoseWrites records that a node may have lost what it had written and not flushed.
func (k *checker) mayLoseWrites(n *node) {
	for _, l := range k.ledgers {
		l.mayLose[n] = true
	}
}

// reopened checks the end of a log that has been opened.
func (k *checker) reopened(r *replica, end raftstore.Index) {
	l := k.ledger(r.id)
	if l.owner == r.n && end < l.highest {
		k.truncated(r, end)
	}
	delete(l.mayLose, r.n)
	k.watchRecovery(r)
	k.noteSurvivors(r)
}

// truncated checks an owner's log that has lost the entries after end. A power cut or a failed flush may cause that, if
// nothing in them was confirmed as flushed. The queue then uses the lost offsets again.
func (k *checker) truncated(r *replica, end raftstore.Index) {
	l := k.ledger(r.id)
	if !l.mayLose[r.n] {
		k.fail("Q2 %v had applied entry %d, and after a kill its log ends at %d", r, l.highest, end)
	}
	queues := []raftstore.GroupID{r.id}
	if r.pool != nil {
		queues = sortedKeys(k.ledgers)
	}
	for _, g := range queues {
		k.ownerLost(k.ledger(g), end)
		k.ledger(g).rewind(k, g, end)
	}
}

// isLatest reports whether a replica has applied the whole history.
func (k *checker) isLatest(r *replica) bool {
	l := k.ledger(r.id)
	return r.applied == l.highest && r.last.Term == l.entries[l.highest].term && !k.outdated(r)
}

// sameState checks the state of a replica that has applied the whole history.
func (k *checker) sameState(r *replica) {
	r.queue.Read(func(s *queue.State) {
		if !bytes.Equal(s.Snapshot(), k.ledger(r.id).state.Snapshot()) {
			k.fail("Q4 the state of %v differs from the result of the log", r)
		}
	})
}

// finalState checks a replica of an empty queue at the end of a run.
func (k *checker) finalState(r *replica) {
	l := k.ledger(r.id)
	k.sameState(r)
	if n := r.queue.Counts(); int(n.In) != len(l.stored) || n.In != n.Removed() {
		k.fail("Q11 %v counts %+v, and %d messages were stored", r, n, len(l.stored))
	}
	for _, offset := range sortedKeys(l.stored) {
		if !k.hasLeft(r.id, offset) {
			k.fail("Q2 %v at offset %d was never removed, and the queue is empty", l.stored[offset].m, offset)
		}
	}
	l.model.checkCounts(r, r.queue.Counts())
}

// history compares what the producers of a queue were told with what is stored.
func (k *checker) history(g raftstore.GroupID) {
	l := k.ledger(g)
	k.checkReported(g)
	last := map[uint64]*message{} // by instance
	for _, offset := range sortedKeys(l.stored) {
		m := l.stored[offset].m
		if m.sent == m.refused {
			k.fail("Q9 all %d attempts of %v were refused, and it is stored at offset %d", m.sent, m, offset)
		}
		if m.sent > 1 || !l.stored[offset].confirmed {
			continue
		}
		if before := last[m.instance]; before != nil && before.seq > m.seq {
			k.fail("Q5 %v is stored at offset %d, after %v", m, offset, before)
		}
		last[m.instance] = m
	}
}
