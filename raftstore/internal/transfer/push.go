package transfer

import (
	"context"
	"slices"
	"sync"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

// Push sends a large body to the other members while the client is writing it, so that they have it when its entry
// arrives. A nil Push does nothing.
//
// The writer is paced by the members that a commit needs: they may lag by at most pushWindow. It waits for any other
// member that lags by more than pushLagMax, but for at most pushWaitTicks per body. After that the member is dropped
// from the push, and requests the body later from this node's disk.
//
// A series of bodies is paced in the same way: a push begins only when those members have confirmed all but pushesAhead
// of the group's finished bodies.
//
//	client ─▶ Write ─▶ one target per member: queued chunks ─▶ worker ─▶ Stream
type Push struct {
	pusher  *pusher
	group   segment.GroupID
	need    int // targets that pace the writer
	ctx     context.Context
	stopAll context.CancelFunc

	mu    sync.Mutex
	moved sync.Cond
	// guarded by mu
	targets []*target
	sum     *segment.Digest // of the whole body; set by Finish
	aborted bool
}

// target is the stream to one member.
type target struct {
	to     base.NodeID
	head   codec.StreamHead
	stream base.Stream // written by the worker; Cancel from any goroutine

	// guarded by Push.mu
	chunks    [][]byte
	bytes     int64
	running   bool
	ended     bool // complete, failed or dropped
	confirmed bool // complete
	delays    bool // the writer waited for it in this tick
	waited    int  // ticks in which the writer waited for it
	idleTicks int  // ticks without progress while a worker runs
}

const (
	// pushWindow and pushLagMax limit the queued bytes of a target; see Push.
	pushWindow = 1 << 20
	pushLagMax = 4 << 20
	// pushesMax limits the bodies that a node pushes at a time, and nodePushesMax those that it pushes to one node. A slow
	// node therefore does not stop the pushes to the others.
	pushesMax, nodePushesMax = 24, 8
	// pushesAhead limits the finished bodies of a group that a majority has not confirmed; see Push.
	pushesAhead = 2
	// pushWaitTicks is how long one member may delay the writer of a body, in total.
	pushWaitTicks = 20
	// pushStallTicks is how long a member may make no progress before it is dropped.
	pushStallTicks = 20
)

// pusher tracks the pushes of one node.
type pusher struct {
	transport base.Transport
	pool      *base.Pool

	mu sync.Mutex
	// guarded by mu
	list    []*Push
	streams map[base.NodeID]int // the targets that have not ended
	closed  bool
}

// Targets says where a leader pushes its large bodies.
type Targets struct {
	Self    base.ReplicaID
	Members []base.Member // without this replica
	Need    int           // how many of them form a majority with this replica
}

func (ps *pusher) begin(g segment.GroupID, ref segment.BodyRef, n int64, to *Targets) *Push {
	if to == nil || len(to.Members) == 0 || ps.transport == nil {
		return nil
	}
	if ps.pool.Spawned() {
		ps.awaitEarlier(g)
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.closed || len(ps.list) >= pushesMax {
		return nil
	}
	p := &Push{pusher: ps, group: g, need: min(to.Need, len(to.Members))}
	p.moved.L = &p.mu
	p.ctx, p.stopAll = context.WithCancel(context.Background())
	for _, m := range to.Members {
		if ps.streams[m.Node] >= nodePushesMax {
			continue
		}
		h := codec.StreamHead{Kind: codec.BodyStream, Group: g, From: to.Self, To: m.Replica, Ref: ref, Length: n}
		p.targets = append(p.targets, &target{to: m.Node, head: h})
	}
	if len(p.targets) == 0 {
		p.stopAll()
		return nil
	}
	if ps.streams == nil {
		ps.streams = make(map[base.NodeID]int)
	}
	for _, t := range p.targets {
		ps.streams[t.to]++
	}
	ps.list = append(ps.list, p)
	return p
}

// awaitEarlier waits until at most pushesAhead finished bodies of a group are on their way to a majority. The wait ends
// also if their pushes stall or are cancelled.
func (ps *pusher) awaitEarlier(g segment.GroupID) {
	ahead := slices.DeleteFunc(ps.all(), func(p *Push) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.group != g || !p.aheadLocked()
	})
	for _, p := range ahead[:max(0, len(ahead)-pushesAhead)] {
		p.mu.Lock()
		for p.aheadLocked() {
			p.moved.Wait()
		}
		p.mu.Unlock()
	}
}

// aheadLocked reports whether the body is finished, and a commit still waits for one of its streams.
func (p *Push) aheadLocked() bool {
	confirmed, running := 0, false
	for _, t := range p.targets {
		if t.confirmed {
			confirmed++
		}
		running = running || !t.ended
	}
	return p.sum != nil && running && confirmed < p.need
}

// streamEnded frees a node's place for another push.
func (ps *pusher) streamEnded(to base.NodeID) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.streams[to]--; ps.streams[to] == 0 {
		delete(ps.streams, to)
	}
}

func (ps *pusher) tick() {
	for _, p := range ps.all() {
		p.tick()
	}
}

func (ps *pusher) cancelGroup(g segment.GroupID) {
	for _, p := range ps.all() {
		if p.group == g {
			p.Abort()
		}
	}
}

func (ps *pusher) cancelNode(node base.NodeID) {
	for _, p := range ps.all() {
		p.mu.Lock()
		for _, t := range p.targets {
			if t.to == node {
				p.endLocked(t)
			}
		}
		p.mu.Unlock()
	}
}

func (ps *pusher) close() {
	ps.mu.Lock()
	ps.closed = true
	ps.mu.Unlock()
	for _, p := range ps.all() {
		p.Abort()
	}
}

func (ps *pusher) all() []*Push {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Clone(ps.list)
}

func (ps *pusher) forget(p *Push) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.list = slices.DeleteFunc(ps.list, func(o *Push) bool { return o == p })
}

// KeptBy says, before the first Write, that a node has a numbered copy of the body. That node gets only the digest.
func (p *Push) KeptBy(node base.NodeID, number uint64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.targets {
		if t.to == node {
			t.head.Kind, t.head.Copy = codec.KeptStream, number
			p.runLocked(t) // a member does not request a body whose stream is open
		}
	}
}

// Write queues bytes that have been written to the local file. It blocks while members lag too far.
func (p *Push) Write(b []byte) {
	if p == nil || len(b) == 0 {
		return
	}
	chunk := slices.Clone(b)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.targets {
		if !t.ended && t.head.Kind != codec.KeptStream {
			t.chunks = append(t.chunks, chunk)
			t.bytes += int64(len(chunk))
			p.runLocked(t)
		}
	}
	for !p.pacedLocked() {
		p.waitLocked()
	}
	for _, t := range p.targets {
		if !t.ended && t.bytes > pushLagMax {
			p.endLocked(t)
		}
	}
}

// pacedLocked reports whether the writer may continue.
func (p *Push) pacedLocked() bool {
	near, alive, lagging := 0, 0, 0
	for _, t := range p.targets {
		if t.ended {
			continue
		}
		alive++
		if t.bytes <= pushWindow {
			near++
		}
		if t.bytes > pushLagMax && t.waited <= pushWaitTicks {
			t.delays = true
			lagging++
		}
	}
	return p.aborted || near >= min(p.need, alive) && lagging == 0
}

// waitLocked waits for a target to make progress. In a stepped host the writer runs the jobs itself, and drops the
// lagging targets if there is no job to run.
func (p *Push) waitLocked() {
	if p.pusher.pool.Spawned() {
		p.moved.Wait()
		return
	}
	p.mu.Unlock()
	worked := p.pusher.pool.RunInline()
	p.mu.Lock()
	if worked {
		return
	}
	for _, t := range p.targets {
		if t.bytes > pushWindow {
			p.endLocked(t)
		}
	}
}

// Finish marks the end of the body.
func (p *Push) Finish(d segment.Digest) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sum = &d
	for _, t := range p.targets {
		p.runLocked(t)
	}
	p.doneLocked()
}

// Abort cancels the push.
func (p *Push) Abort() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.aborted = true
	for _, t := range p.targets {
		p.endLocked(t)
	}
	p.stopAll()
	p.doneLocked()
}

func (p *Push) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.targets {
		if t.delays {
			t.delays = false
			t.waited++
		}
		if !t.running || t.ended {
			t.idleTicks = 0
		} else if t.idleTicks++; t.idleTicks > pushStallTicks {
			p.endLocked(t)
		}
	}
	p.moved.Broadcast()
}

// endLocked ends the stream to a target.
func (p *Push) endLocked(t *target) {
	if t.ended {
		return
	}
	t.ended, t.chunks, t.bytes = true, nil, 0
	p.pusher.streamEnded(t.to)
	if t.stream != nil {
		t.stream.Cancel()
	}
	p.moved.Broadcast()
	p.doneLocked()
}

// doneLocked unregisters the push once it has no work left.
func (p *Push) doneLocked() {
	if p.sum == nil && !p.aborted {
		return
	}
	for _, t := range p.targets {
		if !t.ended {
			return
		}
	}
	p.stopAll()
	p.pusher.forget(p)
}

func (p *Push) runLocked(t *target) {
	if !t.running && !t.ended {
		t.running = true
		p.pusher.pool.Submit(func() { p.work(t) })
	}
}

// work sends a target's queued chunks, on a worker.
func (p *Push) work(t *target) {
	err := p.open(t)
	for err == nil {
		chunk, last, ok := p.next(t)
		if !ok {
			return
		}
		if _, err = t.stream.Write(chunk); err == nil && last {
			err = t.stream.Close() // after a failure the member requests the body when its entry arrives
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		t.stream, t.confirmed = nil, true // nothing to cancel
	}
	p.endLocked(t)
}

func (p *Push) open(t *target) error {
	if t.stream != nil {
		return nil
	}
	s, err := p.pusher.transport.Stream(p.ctx, t.to, t.head.Encode())
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if t.ended {
		s.Cancel()
		return errCanceled
	}
	t.stream = s
	return nil
}

// next dequeues a target's next chunk; the last one is the digest. If ok is false, the worker must return.
func (p *Push) next(t *target) (chunk []byte, last, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t.idleTicks = 0
	switch {
	case t.ended:
	case len(t.chunks) > 0:
		chunk = t.chunks[0]
		t.chunks[0] = nil
		t.chunks = t.chunks[1:]
		t.bytes -= int64(len(chunk))
		p.moved.Broadcast()
		return chunk, false, true
	case p.sum != nil:
		return p.sum[:], true, true
	}
	t.running = false
	return nil, false, false
}
