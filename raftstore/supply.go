package raftstore

import (
	"io"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/staging"
	"weida/wal"
)

// supply is the payload side of a replica: bodies that come and go beside raft's messages, and the snapshots with
// which a member is brought up.
//
//	Transport ─▶ box ────▶ room ─▶ entries that wait for bodies (gate)
//	         └─▶ landing ──┘  └──▶ install: a snapshot and its live bodies
//	         ◀── fetch: what others ask for
//	         ◀── courier, pushes (of the host): what is long
//
// The files are payload.go and streamhead.go (what goes over the connection), parcel.go, room.go, roomask.go and
// roombound.go (what waits), fetch.go and supplyanswer.go (what others ask for), landing.go, install.go and
// snapshotfile.go (what comes as a stream), largepush.go, courier.go and hostfar.go (what goes as one).
type bodyReplicator struct {
	r                *replica
	box              bodyEvents
	bodyEvents       []bodyEvent // of this round
	waits            bool        // for a body, as the box was told
	fetch            fetcher
	transferReceiver transferReceiver
	install          *install
	// pushTo is where the bodies of this leadership go; nil while this replica does not lead. Any goroutine.
	pushTo  atomic.Pointer[pushTo]
	retries []retry
	resting int     // ticks for which no snapshot is taken after one that was given up
	aimed   *config // of which pushTo was made, with so many changes in the log
	change  int
}

func (s *bodyReplicator) init(r *replica) {
	s.r = r
	s.box.budget = &r.host.far.rooms
	s.transferReceiver = transferReceiver{log: r.log, self: r.rid, receiveLimit: &r.host.far.receiveLimit, give: s.deliver}
	r.gate.room = staging.New(staging.Options{
		SkipVerify: off.bodyProof,
		Stored:     r.holds,
		Streaming:  s.transferReceiver.receiving,
		DropFile:   s.dropFile,
		Budget:     &r.host.far.rooms,
	})
}

// deliver puts a parcel into the box and wakes the shard. Any goroutine.
func (s *bodyReplicator) deliver(p bodyEvent) bool {
	taken, wake := s.box.put(p)
	if wake {
		s.r.shard.enqueue(s.r)
	}
	return taken
}

// expect tells the box whether something waits for a body. One that nobody waits for comes before its entry, and needs
// no round of its own.
func (s *bodyReplicator) expect() {
	waits := len(s.r.gate.waiting) > 0 || s.install != nil || s.r.gate.room.HasClaims() || s.r.mending()
	if waits != s.waits {
		s.waits = waits
		if s.box.expect(waits) {
			s.r.shard.enqueue(s.r)
		}
	}
}

// dropFile removes a large body that is not needed.
func (s *bodyReplicator) dropFile(f *wal.BodyFile) { s.told(f.Abort()) }

// told tells of an error that harms nothing that is stored.
func (s *bodyReplicator) told(err error) {
	if err != nil {
		s.r.host.o.Event(Event{Kind: JobFailed, Group: s.r.id, Err: err})
	}
}

// take is the payload side's part of step 3: what came is taken up.
func (s *bodyReplicator) take() {
	s.bodyEvents = s.box.take(s.bodyEvents)
	for i := range s.bodyEvents {
		p := &s.bodyEvents[i]
		switch p.kind {
		case bodyEventFrame:
			s.frame(p)
		case bodyEventFile:
			if !s.r.gate.room.PutFile(p.from, p.file) {
				s.dropFile(p.file)
			}
		case bodyEventSnapshot:
			s.beginInstall(p.snapshot)
		case bodyEventKnown:
			s.known(p.snapshot)
		case bodyEventFetched:
			s.answer(p.fetched)
		case bodyEventSent:
			s.sent(p)
		case bodyEventLost:
			s.r.gate.room.PutAbsent(p.ref)
		case bodyEventNotSent:
			s.send(p.from, codec.EncodeAbsent([]BodyRef{p.ref}))
			if damaged(p.err) {
				s.stepAside()
			}
		}
	}
	if s.install != nil {
		s.install.step()
	}
}

// frame takes what a peer sent on the payload connection.
func (s *bodyReplicator) frame(p *bodyEvent) {
	room := s.r.gate.room
	switch f := &p.payload; f.Kind {
	case codec.BodyFrame:
		room.PutBody(p.from, f.Body.Ref, f.Body.Digest, f.Bytes)
	case codec.WantFrame:
		if _, ok := s.r.replicaOn(p.from); ok { // a member, or one on its way in
			s.fetch.take(p.from, f.Wants)
		}
	case codec.SettledFrame:
		for _, ref := range f.Refs {
			room.PutSettled(p.from, ref, f.Settled)
		}
	case codec.AbsentFrame:
		for _, ref := range f.Refs {
			room.PutAbsent(ref)
		}
	}
}

// ask asks for what is missing. Each tick, and while a snapshot is being installed each round.
func (s *bodyReplicator) ask() {
	r := s.r
	room := r.gate.room
	if !room.HasClaims() {
		return
	}
	var others []NodeID
	r.others(func(n NodeID) { others = append(others, n) })
	leader := NodeID(0)
	if n, ok := r.nodeOf(ReplicaID(r.soft.Lead)); ok && n != r.host.o.Node {
		leader = n
	} else if s.install != nil {
		leader = s.install.from.from
	}
	for _, a := range room.Requests(leader, others) {
		s.send(a.To, codec.EncodeWants(a.Wants))
	}
}

func (s *bodyReplicator) send(to NodeID, data []byte) {
	g := s.r.shard.out.to(to)
	g.payload = append(g.payload, Frame{Group: s.r.id, Data: data})
}

// sendSnapshot sends the newest snapshot to a member that the log does not reach any more.
func (r *replica) sendSnapshot(to NodeID, m *raftpb.Message) {
	id := ReplicaID(m.GetTo())
	r.sendTermBounds(to, id)
	t := &transfer{key: transferKey{group: r.id, to: to}}
	head := codec.StreamHead{Kind: codec.SnapshotStream, Group: r.id, From: r.rid, To: id, Term: Term(m.GetTerm())}
	t.open = func() (*codec.StreamHead, io.ReadCloser, error) {
		f, err := r.log.OpenSnapshot()
		if err != nil {
			return nil, nil, err
		}
		head.Mark, head.Length = f.Mark(), f.Length()
		return &head, f, nil
	}
	t.ended = func(err error) { r.bodyReplicator.deliver(bodyEvent{kind: bodyEventSent, to: id, err: err}) }
	if err := r.host.far.transferSender.send(t); err != nil {
		r.bodyReplicator.deliver(bodyEvent{kind: bodyEventSent, to: id, err: err})
	}
}

// retry is a member to which a snapshot could not be sent, and in how many ticks raft hears of it, to send another.
type retry struct {
	to    ReplicaID
	ticks int
}

const (
	// snapshotRetryTicks is how long a leader waits before it sends a snapshot again, snapshotRestTicks how long a
	// member refuses another after one that it gave up, so that one which can't take any is not sent one after the
	// other.
	snapshotRetryTicks = 10
	snapshotRestTicks  = 20
)

// sent tells raft how the transfer of a snapshot ended: the member is probed then, or gets another after a while.
func (s *bodyReplicator) sent(p *bodyEvent) {
	if p.err != nil {
		s.r.host.o.Event(Event{Kind: SnapshotNotSent, Group: s.r.id, Err: p.err})
		s.retries = append(s.retries, retry{p.to, snapshotRetryTicks})
		return
	}
	s.r.guard(func() { s.r.node.ReportSnapshot(uint64(p.to), raft.SnapshotFinish) })
}

// retry lets time pass for what is to be tried again.
func (s *bodyReplicator) retry(n int) {
	if s.resting > 0 {
		if s.resting -= n; s.resting <= 0 {
			s.transferReceiver.rest(false)
		}
	}
	kept := s.retries[:0]
	for _, one := range s.retries {
		if one.ticks -= n; one.ticks > 0 {
			kept = append(kept, one)
			continue
		}
		s.r.guard(func() { s.r.node.ReportSnapshot(uint64(one.to), raft.SnapshotFailure) })
	}
	s.retries = kept
}

// aim keeps pushTo what the configuration says.
func (s *bodyReplicator) aim() {
	r := s.r
	if !r.leads() {
		s.aimed = nil
		return
	}
	if s.aimed == r.conf && s.change == len(r.changes) {
		return
	}
	s.aimed, s.change = r.conf, len(r.changes)
	to := &pushTo{self: r.rid, need: max(len(r.conf.state.Voters), len(r.conf.state.VotersOutgoing)) / 2}
	r.others(func(n NodeID) {
		if id, ok := r.replicaOn(n); ok {
			to.members = append(to.members, Member{Replica: id, Node: n})
		}
	})
	s.pushTo.Store(to)
}

// ticked lets time pass.
func (s *bodyReplicator) ticked(n int) {
	if s.install != nil {
		s.install.ticked(n)
	}
	s.retry(n)
	s.ask()
}

// busy reports whether the payload side needs the log or time to go by.
func (s *bodyReplicator) busy() bool {
	return s.install != nil || s.fetch.running || len(s.retries) > 0 && s.r.soft.RaftState == raft.StateLeader ||
		s.r.gate.room.HasClaims()
}

// committed says that an entry of a term is applied: bodies of lower terms that none here names are dead.
func (s *bodyReplicator) committed(t Term) {
	s.r.gate.room.Committed(t)
	s.told(s.transferReceiver.dropBodies(t))
}

// close ends the payload side: the replica takes no part any more. Nothing unfinished stays.
func (s *bodyReplicator) close() {
	if s.install != nil && !s.install.committing {
		s.endInstall(nil)
	}
	for _, p := range s.box.close() {
		switch {
		case p.file != nil:
			s.dropFile(p.file)
		case p.kind == bodyEventSnapshot:
			s.told(p.snapshot.writer.Abort())
			s.transferReceiver.leave()
		}
	}
	s.told(s.transferReceiver.close())
	s.r.gate.room.Clear()
	s.pushTo.Store(nil)
	s.r.host.far.end(s.r.id)
}
