package raftstore

import (
	"errors"
	"sync/atomic"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/staging"
	"weida/raftstore/internal/transfer"
	"weida/segment"
	"weida/wal"
)

const (
	// snapshotRetryTicks is how long a leader waits before it sends a snapshot again after a failure.
	snapshotRetryTicks = 10
	// snapshotRefuseTicks is how long a replica refuses snapshots after it rejected one. Without the two delays, a replica
	// that cannot install any snapshot would receive them back to back.
	snapshotRefuseTicks = 20
)

// bodyReplicator moves the bodies and snapshots of one replica, which travel outside of Raft's messages. It never calls
// Raft: it returns what Raft must be told. Only the shard uses it, except where a method says otherwise.
//
//	Transport ─┬─ frames ───────────▶ events ─┬─▶ staged ─▶ entries at the input gate, repairs, install
//	           └─ streams ▶ receiver ─┘       └─▶ fetcher ─▶ responses to other replicas' requests
//
// A leader sends an inline or medium body when it writes the body's entry. It pushes a large body while the client is
// still sending it. A follower stages a body until its entry arrives, and accepts it only if the length and the digest
// match the commit record. It requests a missing body from the leader, and then from the other members. If the body is
// settled and deleted, the leader says so, and the follower stores a tombstone.
type bodyReplicator struct {
	bodyReplicatorOptions
	events   transfer.EventQueue
	receiver *transfer.Receiver
	// targets is where a leader pushes large bodies; nil on a follower. Any goroutine may read it.
	targets atomic.Pointer[transfer.Targets]

	taken      []transfer.Event // the events of this round
	expecting  bool             // the last argument of events.Expect
	staged     *staging.Area
	fetcher    transfer.Fetcher
	fetchTurn  fetchTurn
	install    *install // nil unless a snapshot is being installed
	retries    []snapshotRetry
	pauseTicks int // until snapshots are accepted again
	overtakes  int // installs that were overtaken since the last one that succeeded

	// targetConf and targetChanges identify the configuration from which targets was computed.
	targetConf    *config
	targetChanges int
}

// bodyReplicatorOptions is what a bodyReplicator needs from its replica, shard and host.
type bodyReplicatorOptions struct {
	group     GroupID
	self      ReplicaID
	log       *wal.Log
	stored    func(segment.Commit) bool // reports whether the log holds a body or its tombstone
	wake      func()                    // schedules a round for the replica
	submit    func(func() error, *taskResult)
	out       *outbox
	report    func(Event)
	workers   *base.Pool
	transfers *transfer.Service
	budget    *staging.Budget
}

// snapshotRetry is a failed snapshot transfer that is reported to Raft after a delay. Raft then sends another.
type snapshotRetry struct {
	to    ReplicaID
	ticks int
}

func (b *bodyReplicator) init(o bodyReplicatorOptions) {
	b.bodyReplicatorOptions, b.events.Budget, b.fetchTurn.wake = o, o.budget, o.wake
	b.receiver = o.transfers.NewReceiver(o.log, o.self, b.deliver)
	b.staged = staging.New(staging.Options{
		Stored: o.stored, Streaming: b.receiver.Receiving, DropFile: b.dropFile, Budget: o.budget,
		SkipVerify: off.bodyProof,
	})
}

// deliver queues an event for the next round and reports whether it was taken. Any goroutine may call it.
func (b *bodyReplicator) deliver(e transfer.Event) bool {
	taken, wake := b.events.Put(e)
	if wake {
		b.wake()
	}
	return taken
}

// expect ends a round by setting whether an arriving body must wake the shard. waiting says that an entry or a repair
// is waiting for one.
func (b *bodyReplicator) expect(waiting bool) {
	waiting = waiting || b.install != nil || b.staged.HasClaims()
	if waiting != b.expecting {
		b.expecting = waiting
		if b.events.Expect(waiting) {
			b.wake()
		}
	}
}

// takeEvents returns the queued events. They are valid until the next call.
func (b *bodyReplicator) takeEvents() []transfer.Event {
	b.taken = b.events.Take(b.taken)
	return b.taken
}

// receive handles an event that brings a body, a request for bodies, or news of a missing body.
func (b *bodyReplicator) receive(e *transfer.Event, members *membership) {
	switch p := &e.Payload; {
	case e.Kind == transfer.BodyReceived:
		if !b.staged.PutFile(e.From, e.File) {
			b.dropFile(e.File)
		}
	case e.Kind == transfer.BodyLost:
		b.staged.PutAbsent(e.Ref)
	case p.Kind == codec.BodyFrame:
		b.staged.PutFrame(e.From, p)
	case p.Kind == codec.WantFrame:
		if _, ok := members.replicaOn(e.From); ok || p.Wants[0].Survey && members.heardFrom(e.From) {
			b.fetcher.Add(transfer.Request{From: e.From, Wants: p.Wants})
		}
	case p.Kind == codec.SettledFrame:
		for _, ref := range p.Refs {
			b.staged.PutSettled(e.From, ref, p.Settled)
		}
	case p.Kind == codec.LackingFrame:
		for _, ref := range p.Refs {
			b.staged.PutLacking(e.From, ref)
		}
	case p.Kind == codec.AbsentFrame:
		for _, ref := range p.Refs {
			b.staged.PutUnsure(ref)
		}
	}
}

// request asks other nodes for the missing bodies that are due. It runs on every tick, and in every round of an
// install or of a follower that is behind. survey sets codec.Want.Survey.
func (b *bodyReplicator) request(leaderID ReplicaID, members *membership, survey bool) {
	if !b.staged.HasClaims() {
		return
	}
	leader, _ := members.nodeOf(leaderID)
	if leader == members.node {
		leader = 0
	}
	var others []NodeID
	members.otherNodes(func(n NodeID) { others = append(others, n) })
	if leader == 0 && b.install != nil {
		leader = b.install.snapshot.Node
	}
	for _, req := range b.staged.Requests(leader, others) {
		for i := range req.Wants {
			req.Wants[i].Survey = survey
		}
		b.send(req.To, codec.EncodeWants(req.Wants))
	}
}

func (b *bodyReplicator) send(to NodeID, data []byte) {
	g := b.out.to(to)
	g.payload = append(g.payload, Frame{Group: b.group, Data: data})
	g.link.sent(len(data) + frameOverhead)
}

// fetchTurn is the share of a payload link that a replica's responses to requests wait for or hold.
type fetchTurn struct {
	linkWaiter
	link     *payloadLink // nil unless a worker is reading
	reserved int
}

func (t *fetchTurn) reserve(link *payloadLink, bytes int) {
	t.link, t.reserved, t.granted = link, bytes, nil
	link.reserved += bytes
}

// release ends the reservation, if there is one.
func (t *fetchTurn) release() {
	if t.link != nil {
		t.link.reserved -= t.reserved
		t.link = nil
	}
}

// beginFetch has a worker read the bodies of the oldest request whose link has space for the response.
func (b *bodyReplicator) beginFetch(h *Host) {
	next, ok := b.fetcher.NextFor(func(r transfer.Request) bool {
		if !b.transfers.MayRead(r) {
			return false // the next tick brings a round
		}
		link := b.out.link(h, r.From)
		space := link.hasSpace(&b.fetchTurn.linkWaiter)
		if !space {
			link.await(&b.fetchTurn.linkWaiter)
		}
		return space
	})
	if ok {
		req := next // escapes to the heap only if there is a request
		b.fetchTurn.reserve(b.out.link(h, req.From), req.ResponseBytes())
		b.workers.Submit(func() { b.deliver(transfer.Event{Kind: transfer.BodiesFetched, Fetched: req.Read(b.log)}) })
	}
}

// endFetch lets the next request be read.
func (b *bodyReplicator) endFetch(f *transfer.Fetched) {
	b.fetcher.Done(f)
	b.transfers.CountResponse(f)
	b.fetchTurn.release()
}

// respond sends what a worker has read, and streams the large bodies. It returns the damage that the worker found, and
// whether another leader may do better: a damaged body is large or belongs to an entry in the log, and is not lost.
// That does not count for a requester with damage, which asks all replicas for its repair.
func (b *bodyReplicator) respond(f *transfer.Fetched, state transfer.Responder, members *membership) (
	damage []wal.Damage, cannotServe bool,
) {
	state.Last, state.TermAt, state.Staged = b.log.Last().Index, b.termAt, b.staged.Peek
	for _, data := range f.Responses(&state) {
		b.send(f.From, data)
	}
	if to, ok := members.replicaOn(f.From); ok {
		for i, c := range f.Large {
			b.transfers.SendBody(f.From, b.log, codec.StreamHead{Group: b.group, From: b.self, To: to}, c, func(err error) {
				b.deliver(transfer.Event{Kind: transfer.BodyNotSent, Fetched: f.NotSent(i, err)})
			})
		}
	}
	for _, w := range f.Damaged {
		if d, ok := damageOf(w.Body, w.Err); ok {
			if d.Commit = w.Body; !w.Loose {
				d.Index = w.Index
			} else if !w.Body.Large {
				d.Commit = segment.Commit{} // the request has no length or digest
			}
			damage = append(damage, d)
		}
		if !w.Survey && !state.Lost(w) {
			cannotServe = cannotServe || w.Body.Large && damaged(w.Err) || b.entryNames(w.Index, w.Body)
		}
	}
	return damage, cannotServe
}

// othersLack reports whether a requester and every other member have said that they cannot read a body.
func (b *bodyReplicator) othersLack(ref BodyRef, requester NodeID, members *membership) bool {
	all := b.staged.Lacks(requester, ref)
	members.otherNodes(func(n NodeID) { all = all && b.staged.Lacks(n, ref) })
	return all
}

func (b *bodyReplicator) termAt(i Index) (Term, bool) {
	if i < b.log.First() || i > b.log.Last().Index {
		return 0, false
	}
	t, err := b.log.Term(i)
	return t, err == nil
}

// entryNames reports whether the log's entry i has the commit record c. A damaged entry is assumed to have it.
func (b *bodyReplicator) entryNames(i Index, c segment.Commit) bool {
	found, err := commitIn(b.log, i, c.Ref)
	return damaged(err) || err == nil && found == c && c.Ref != (BodyRef{})
}

// damaged reports whether an error means that stored bytes are corrupt.
func damaged(err error) bool {
	var c *segment.CorruptError
	return errors.As(err, &c)
}

// sendSnapshot streams the newest snapshot to a member. A SnapshotSent event reports the result.
func (b *bodyReplicator) sendSnapshot(node NodeID, to ReplicaID, term Term) {
	head := codec.StreamHead{Group: b.group, From: b.self, To: to, Term: term}
	b.transfers.SendSnapshot(node, b.log, head, func(err error) {
		b.deliver(transfer.Event{Kind: transfer.SnapshotSent, To: to, Err: err})
	})
}

// retrySnapshot reports a failed snapshot transfer, and schedules it to be returned by tick.
func (b *bodyReplicator) retrySnapshot(to ReplicaID, err error) {
	b.report(Event{Kind: SnapshotNotSent, Group: b.group, Err: err})
	b.retries = append(b.retries, snapshotRetry{to, snapshotRetryTicks})
}

// tick advances time by n ticks. It returns the members whose failed snapshot transfer Raft must now be told of.
func (b *bodyReplicator) tick(n int) (failed []ReplicaID) {
	b.fetcher.Tick(n)
	if b.pauseTicks > 0 {
		if b.pauseTicks -= n; b.pauseTicks <= 0 {
			b.receiver.PauseSnapshots(false)
		}
	}
	kept := b.retries[:0]
	for _, retry := range b.retries {
		if retry.ticks -= n; retry.ticks > 0 {
			kept = append(kept, retry)
		} else {
			failed = append(failed, retry.to)
		}
	}
	b.retries = kept
	return failed
}

// updateTargets recomputes the push targets of a leader if its configuration, or the number of configuration changes
// in its log, differs from the last call.
func (b *bodyReplicator) updateTargets(leader bool, members *membership) {
	if !leader {
		b.targetConf = nil
		return
	}
	conf, changes := members.conf, len(members.pending)
	if b.targetConf == conf && b.targetChanges == changes {
		return
	}
	b.targetConf, b.targetChanges = conf, changes
	to := &transfer.Targets{Self: b.self, Need: max(len(conf.state.Voters), len(conf.state.VotersOutgoing)) / 2}
	members.otherNodes(func(n NodeID) {
		if id, ok := members.replicaOn(n); ok {
			to.Members = append(to.Members, Member{Replica: id, Node: n})
		}
	})
	b.targets.Store(to)
}

// beginPush starts to push a large body of n bytes to the other members. Any goroutine may call it.
func (b *bodyReplicator) beginPush(ref BodyRef, n int64) *transfer.Push {
	return b.transfers.BeginPush(b.group, ref, n, b.targets.Load())
}

// stopPushes is called when the replica stops leading.
func (b *bodyReplicator) stopPushes() {
	b.targets.Store(nil)
	b.transfers.CancelPushes(b.group)
}

// busy reports whether there is work that needs ticks or an open log.
func (b *bodyReplicator) busy(leader bool) bool {
	return b.install != nil || b.fetcher.Busy() || leader && len(b.retries) > 0 || b.staged.HasClaims()
}

// needsTicks reports whether something counts ticks.
func (b *bodyReplicator) needsTicks(leader bool) bool { return b.busy(leader) || b.pauseTicks > 0 }

// committed drops the bodies that became obsolete when an entry of term t was applied.
func (b *bodyReplicator) committed(t Term) {
	b.staged.Committed(t)
	b.reportCleanup(b.receiver.AbortBodiesBefore(t))
}

// close ends all transfers and deletes their unfinished files. It reports whether it aborted an install.
func (b *bodyReplicator) close() (aborted bool) {
	if aborted = b.install != nil && !b.committing(); aborted {
		b.abortInstall(nil)
	}
	for _, e := range b.events.Close() {
		if e.Kind == transfer.BodyReceived {
			b.dropFile(e.File)
		} else if e.Kind == transfer.SnapshotReceived {
			b.discardSnapshot(e.Snapshot, nil)
		}
	}
	b.reportCleanup(b.receiver.Close())
	b.staged.Clear()
	b.fetchTurn.release()
	b.fetchTurn.leave()
	b.targets.Store(nil)
	b.transfers.CancelGroup(b.group)
	return aborted
}

func (b *bodyReplicator) dropFile(f *wal.BodyFile) { b.reportCleanup(f.Abort()) }

// reportCleanup reports a failure to delete an unneeded file. No stored data is affected.
func (b *bodyReplicator) reportCleanup(err error) {
	if err != nil {
		b.report(Event{Kind: JobFailed, Group: b.group, Err: err})
	}
}
