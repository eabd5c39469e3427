package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"weida/broker/api/capacity"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/raftstore"
)

// moverLinger is how long a mover that has nothing to do keeps its producer.
const moverLinger = second

// routesAge is how old the bindings of a node may be when it routes.
const routesAge = second

// movePort runs the real mover.Mover of one leader term, and is its mover.Port.
type movePort struct {
	*task
	redrives  []mover.RedriveRequest
	handsOver bool // a hand-over is asked for
	woken     bool // the queue has announced work since the last step began
	silent    bool // the registry has not become current in time
}

// startMover starts the replica's mover, unless it runs. It is engine.Options.MoveDue.
func (r *replica) startMover() {
	if r.mover != nil {
		r.mover.woken = true
		return
	}
	m := new(movePort)
	if r.startTask(m.run) {
		r.mover = m
	}
}

func (m *movePort) run(t *task) {
	m.task = t
	r, real := t.r, mover.New(t.r.queue, m)
	asked := func() bool { return len(m.redrives) > 0 || m.handsOver }
	for t.ctx.Err() == nil {
		m.woken = false
		wait, idle := real.Step(t.ctx)
		if r.queue.MoveTrouble() != "" {
			r.n.stats.rule(moveTrouble)
		}
		if !idle {
			rest := real.Rest(wait)
			if !t.within(microsOf(rest)+1, asked) && rest < wait {
				t.within(microsOf(wait-rest), func() bool { return asked() || m.woken })
			}
		} else if !t.within(moverLinger, func() bool { return asked() || r.queue.MoveDue() }) {
			break
		}
		if m.handsOver && t.ctx.Err() == nil {
			m.handsOver = false
			r.n.note("%v hands over: %v", r, real.HandOver(t.ctx))
		}
		if len(m.redrives) > 0 && t.ctx.Err() == nil {
			m.redrives[0].AskDrops = m.askDrops
			r.n.note("%v redrives: %+v", r, real.Redrive(t.ctx, m.redrives[0]))
			m.redrives = m.redrives[1:]
		}
	}
	real.Close()
	if r.mover = nil; r.n.up && r.queue.MoveDue() { // the replica may lead again
		r.n.schedule(0, r.startMover)
	}
}

// Registry implements mover.Port.
func (m *movePort) Registry(f func(*control.State)) { f(m.r.n.controller.state) }

// AwaitRoutes implements mover.Port. Like a real node, it waits up to routesAge for the changes that are older
// than that, and does not wait again while the control leader is silent.
func (m *movePort) AwaitRoutes(string) {
	n := m.r.n
	entries := n.registry.committedBy(n.now - routesAge)
	current := func() bool { return n.controlApplied >= entries }
	m.silent = !current() && (m.silent || !m.within(routesAge, current))
}

// askDrops is mover.RedriveRequest.AskDrops.
func (m *movePort) askDrops(_ context.Context, uid uint64) (capacity.Drops, *wire.Error) {
	n := m.r.n
	if r := n.leader(&group{id: raftstore.GroupID(uid)}); r != nil && n.net.connected(n, r.n) {
		return r.queue.Drops(), nil
	}
	return capacity.Drops{}, &wire.Error{Code: wire.NoQuorum}
}

// CatchUp implements mover.Port.
func (m *movePort) CatchUp(context.Context) bool {
	n := m.r.n
	version := n.registry.state.Version()
	return m.within(second, func() bool { return n.controller.state.Version() >= version })
}

// Open implements mover.Port. Like the real client, it follows redirects for a while.
func (m *movePort) Open(_ context.Context, to mover.Target) (mover.Stream, *wire.Error) {
	n, g := m.r.n, &group{id: raftstore.GroupID(to.UID)}
	if n.o.bug == "moveAnew" {
		to.Producer += fmt.Sprint("/", n.now)
	}
	if n.o.bug == "weakCopy" {
		to.Want = wire.Stored(wire.Written)
	}
	at := n.id
	for range 4 {
		if m.ctx.Err() != nil {
			break
		}
		at = m.holderOf(to.UID, at)
		n.instances++
		s := &moveStream{mover: m, g: g, to: to, pending: map[uint64]*moveResult{}}
		s.stream = newProducerStream(n.node(at), g, s, engine.Claim{ID: to.Producer, Instance: n.instances})
		if s.reachable() {
			s.stream.toNode(s.stream.open)
		}
		if s.await(func() bool { return s.open }) {
			return s, nil
		}
		if s.Close(); s.why != nil {
			return nil, s.why
		}
		if n.o.closing { // a real node keeps the request until its replica is open and has elected
			m.within(100*millisecond, func() bool { return n.leader(g) != nil })
		}
		if at = s.redirect; at == 0 {
			at = n.anyNode()
		}
	}
	if n.leader(g) == nil {
		n.stats.rule(targetLeaderless)
	}
	return nil, &wire.Error{Code: wire.NoQuorum}
}

// holderOf returns the node itself if the registry places a replica of a queue there, and otherwise one where it does.
// A real node forwards a stream in that way.
func (m *movePort) holderOf(uid uint64, node raftstore.NodeID) raftstore.NodeID {
	n := m.r.n
	q, _ := n.controller.state.GroupOf(uid)
	rows := q.Status.Placement
	if len(rows) == 0 || slices.ContainsFunc(rows, func(r control.Replica) bool { return r.Number == uint64(node) }) {
		return node
	}
	return raftstore.NodeID(pick(n.loop, rows).Number)
}

// moveStream is a mover's producer on its target. It implements mover.Stream and publisher.
type moveStream struct {
	mover  *movePort
	g      *group
	to     mover.Target
	stream *producerStream

	open, over bool
	next, last uint64           // as the target has answered, and as Send has got
	why        *wire.Error      // with which the target ended the stream
	redirect   raftstore.NodeID // where it sent the client

	results []*moveResult // of the messages since the last Flush
	pending map[uint64]*moveResult
}

// moveResult is a message of a mover, and why it is not confirmed.
type moveResult struct {
	m   *message
	err *wire.Error
}

func (s *moveStream) String() string { return fmt.Sprintf("the mover of %v", s.mover.r) }

func (s *moveStream) reachable() bool { return s.stream.reachableFrom(s.mover.r.n) }

// await waits for a condition, and gives the stream up if it ends or breaks first.
func (s *moveStream) await(holds func() bool) bool {
	for !holds() {
		if s.over || s.mover.ctx.Err() != nil || !s.reachable() || s.stream.givenUp(true) {
			return false
		}
		s.mover.within(100*millisecond, func() bool { return holds() || s.over })
	}
	return true
}

// Next implements mover.Stream.
func (s *moveStream) Next() uint64 { return s.next }

// Low implements mover.Stream.
func (s *moveStream) Low() uint64 { return s.stream.low }

// Send implements mover.Stream.
func (s *moveStream) Send(_ context.Context, out mover.Message) {
	r := s.mover.r
	res := &moveResult{err: &wire.Error{Code: wire.ConnectionLost}}
	s.results = append(s.results, res)
	payload, err := io.ReadAll(out.Body)
	if r.n.fs.Dead() || !r.n.up {
		return
	}
	if err != nil || int64(len(payload)) != out.Length {
		r.n.fail("Q2 %v reads %d of %d bytes of sequence %d: %v", s, len(payload), out.Length, out.Seq, err)
	}
	if out.Seq <= s.last { // the client would refuse it
		r.n.fail("W6 %v sends sequence %d after %d", s, out.Seq, s.last)
	}
	s.last = out.Seq
	if r.n.o.bug == "loseHeader" {
		out.Headers = out.Headers[min(1, len(out.Headers)):]
	}
	if res.m = r.n.check.sent(r, s.to, out, bytes.Clone(payload)); res.m == nil || s.over || !s.reachable() {
		return
	}
	res.m.sent++
	s.pending[out.Seq] = res
	f := res.m.frame()
	f.Seq, f.Low = out.Seq, out.Low
	s.stream.toNode(func() { s.stream.inbox = append(s.stream.inbox, attempt{m: res.m, frame: f}) })
}

// Flush implements mover.Stream.
func (s *moveStream) Flush(context.Context) (errs []*wire.Error) {
	s.await(func() bool { return len(s.pending) == 0 })
	for _, res := range s.results {
		if s.mover.r.n.o.bug == "unconfirmedMove" {
			res.err = nil
		}
		errs = append(errs, res.err)
	}
	s.results = nil
	return errs
}

// Room implements mover.Stream.
func (s *moveStream) Room(context.Context) (messages, size uint64, _ *wire.Error) {
	if s.over || !s.reachable() {
		return 0, 0, &wire.Error{Code: wire.ConnectionLost}
	}
	n := s.stream.r.queue.Counts()
	return n.Present(), n.Bytes - n.Present()*queue.MessageCost, nil
}

// BodyBytes implements mover.Stream.
func (s *moveStream) BodyBytes(context.Context) (n uint64, known bool) {
	if s.over || !s.reachable() {
		return 0, false
	}
	return s.stream.r.queue.BodyBytes(), true
}

// ReadHistory implements mover.Stream.
func (s *moveStream) ReadHistory(_ context.Context, into *capacity.Contents) *wire.Error {
	if s.over || !s.reachable() {
		return &wire.Error{Code: wire.ConnectionLost}
	}
	target := s.stream.r
	info, _, err := target.queue.History()
	into.History = *status.HistoryOf(info, target.queue.Readers(), target.n.wallClock())
	return err
}

// Close implements mover.Stream.
func (s *moveStream) Close() {
	s.over = true
	s.stream.leave()
}

func (s *moveStream) opened(_ wire.Evidence, next uint64) {
	s.open, s.next = true, next
	s.mover.r.n.wake()
}

// answer records the result of a message.
func (s *moveStream) answer(seq uint64, err *wire.Error) *message {
	res := s.pending[seq]
	delete(s.pending, seq)
	res.err = err
	s.mover.r.n.wake()
	return res.m
}

func (s *moveStream) confirmed(seq uint64, e wire.Evidence, _ uint64) {
	if !e.Covers(s.to.Want) {
		s.answer(seq, &wire.Error{Code: wire.NotReached})
		return
	}
	s.answer(seq, nil)
	s.mover.r.n.interruptMove(s.mover.r, s.stream.n)
}

func (s *moveStream) refused(seq uint64, why *wire.Error) {
	if s.answer(seq, why).refused++; why.Code == wire.QueueFull {
		s.mover.r.n.stats.rule(targetFull)
	}
}

func (s *moveStream) indeterminate(seq uint64) { s.answer(seq, &wire.Error{Code: wire.LeaderChanged}) }

func (s *moveStream) ended(why *wire.Error, target raftstore.NodeID) {
	s.over, s.why, s.redirect = true, why, target
	s.mover.r.n.wake()
}

// interruptMove sometimes ends the leader of a move's source or target just after the target has confirmed a message.
// Random faults seldom hit that moment. In a written run, all replicas of the source may lose power instead.
func (c *cluster) interruptMove(from *replica, target *node) {
	if c.calm || c.o.interruptMoves == 0 || !c.chance(c.o.interruptMoves) {
		return
	}
	if c.o.written && !c.chance(4) {
		c.after(0, func() { c.briefly(c.someVoters(&group{id: from.id}), (*node).losePowerKeepNone) })
	} else if n := pick(c.loop, []*node{from.n, from.n, target}); n.up {
		c.after(c.between(0, 3*millisecond), func() {
			if n.up && !c.calm {
				c.withDown(n, pick(c.loop, []func(*node){(*node).killed, (*node).losePower}))
			}
		})
	}
}
