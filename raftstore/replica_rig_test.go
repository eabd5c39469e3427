package raftstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/iotest"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
)

// cluster is several rigs on a network that loses, delays and reorders packets as the test directs. Everything is
// stepped on the test's goroutine.
type cluster struct {
	t      *testing.T
	rng    *rand.Rand
	nodes  []*node
	net    []packet
	cut    map[[2]NodeID]bool // one way
	faulty map[*node]bool     // whose flushes fail
	drop   func(*packet) bool // returns true to drop the packet
	// cutStream returns the number of bytes after which a stream fails: 0 fails its opening, and a negative number never.
	// If it is nil, no stream fails.
	cutStream func(*nodeStream) int
	streamed  int64 // bytes of all streams
	streams   int
	opts      HostOptions
	prompt    bool // ReplicaOptions.Prompt of every replica
	unused    bool // new groups do not count as in use
	written   bool // the machines propose written entries
}

// node is a rig with the machines of its current incarnation.
type node struct {
	*rig
	c           *cluster
	id          NodeID
	self        ReplicaID // of its replicas
	kvs         map[GroupID]*kv
	up          bool
	incarnation uint64
	off         map[GroupID]bool // groups not served
}

// packet is a message in the network.
type packet struct {
	from, to    NodeID
	incarnation [2]uint64
	kind        string // raft, beat, payload, refusal
	frames      []Frame
	refused     []Refusal
	data        []byte
}

func newCluster(t *testing.T, n int, seed uint64) *cluster {
	return newClusterWith(t, n, seed, HostOptions{Shards: 1})
}

func newClusterWith(t *testing.T, n int, seed uint64, o HostOptions) *cluster {
	t.Helper()
	cryptotest.SetGlobalRandom(t, seed)
	if o.Compare == nil {
		o.Compare = func() bool { return true }
	}
	c := &cluster{t: t, rng: rand.New(rand.NewPCG(seed, 7)), cut: map[[2]NodeID]bool{}, opts: o}
	c.faulty = map[*node]bool{}
	for i := range n {
		c.addNode(NodeID(i + 1))
	}
	return c
}

func (c *cluster) addNode(id NodeID) *node {
	nd := &node{c: c, id: id, self: replicaOn(id), kvs: map[GroupID]*kv{}, off: map[GroupID]bool{}}
	o := c.opts
	o.Node, o.Transport = id, nd
	nd.rig = &rig{t: c.t, disk: memfs.New(), opts: o}
	nd.rig.wal.SegmentBytes = 512 << 10
	nd.rig.flush = fsync.Files
	c.nodes = append(c.nodes, nd)
	c.start(nd)
	return nd
}

func (c *cluster) node(id NodeID) *node { return c.nodes[id-1] }

// start boots a node on its disk, and tells the other nodes that it is up.
func (c *cluster) start(nd *node) {
	c.t.Helper()
	nd.boot()
	nd.up = true
	nd.incarnation++
	for _, o := range c.nodes {
		if o != nd && o.up {
			c.meet(o, nd)
		}
	}
}

func (c *cluster) meet(a, b *node) {
	a.host.PeerUp(b.id, b.incarnation)
	b.host.PeerUp(a.id, a.incarnation)
}

// crash stops a node like kill -9 or a power cut.
func (c *cluster) crash(nd *node, cutPower bool, keep memfs.Keep) {
	if cutPower {
		nd.disk.PowerCut(keep, c.rng)
	} else {
		nd.disk.Kill()
	}
	nd.up = false
	clear(nd.kvs)
	for _, o := range c.nodes {
		if o.up {
			o.host.PeerDown(nd.id)
		}
	}
}

// members are replicas 11, 12, … on nodes 1, 2, …
func members(n int) (list []Member) {
	for i := range n {
		list = append(list, Member{Replica: replicaOn(NodeID(i + 1)), Node: NodeID(i + 1)})
	}
	return list
}

func replicaOn(n NodeID) ReplicaID { return ReplicaID(n) + 10 }

func genesis(n int) *Genesis { return &Genesis{Term: 3, Index: 100, Members: members(n)} }

// open opens a node's replica of a group.
func (c *cluster) open(nd *node, g GroupID, gen *Genesis) *kv {
	c.t.Helper()
	m := newKV(c.t, fmt.Sprintf("node %d group %d incarnation %d", nd.id, g, nd.incarnation))
	m.replica, m.written = true, c.written
	m.name = fmt.Sprintf("n%d", nd.id)
	o := ReplicaOptions{Self: nd.self, Genesis: gen, Prompt: c.prompt}
	if _, err := nd.host.OpenReplica(g, m, o); err != nil {
		c.t.Fatalf("node %d: %v", nd.id, err)
	}
	nd.kvs[g] = m
	if !c.unused {
		c.group(nd, g).quiescer.used()
	}
	return m
}

// openAll opens a group on the first n nodes.
func (c *cluster) openAll(g GroupID, n int) {
	for _, nd := range c.nodes[:n] {
		c.open(nd, g, genesis(n))
	}
}

// put sends a packet. It and the following methods implement Transport.

func (n *node) put(p packet) {
	to := n.c.node(p.to)
	p.from, p.incarnation = n.id, [2]uint64{n.incarnation, to.incarnation}
	if !n.up || !to.up || n.c.cut[[2]NodeID{p.from, p.to}] || n.c.drop != nil && n.c.drop(&p) {
		return
	}
	n.c.net = append(n.c.net, p)
}

func copyFrames(list []Frame) (out []Frame) {
	for _, f := range list {
		out = append(out, Frame{Group: f.Group, Data: append(NewPayloadBuffer(len(f.Data))[:0], f.Data...)})
	}
	return out
}

// withoutHistory returns the data of a frame of the Raft connection after its history.
func withoutHistory(f Frame) []byte {
	_, rest, _ := codec.CutHistory(f.Data)
	return rest
}

func (n *node) Raft(to NodeID, _ int, frames []Frame) {
	n.put(packet{to: to, kind: "raft", frames: copyFrames(frames)})
}

func (n *node) Beat(to NodeID, data []byte) {
	n.put(packet{to: to, kind: "beat", data: bytes.Clone(data)})
}

func (n *node) Payload(to NodeID, _ int, frames []Frame) {
	n.put(packet{to: to, kind: "payload", frames: copyFrames(frames)})
}

func (n *node) Stream(ctx context.Context, to NodeID, head []byte) (Stream, error) {
	return n.stream(ctx, to, head)
}

// deliver delivers the i-th packet.
func (c *cluster) deliver(i int) {
	p := c.net[i]
	c.net = append(c.net[:i], c.net[i+1:]...)
	from, to := c.node(p.from), c.node(p.to)
	restarted := p.incarnation != [2]uint64{from.incarnation, to.incarnation}
	if !from.up || !to.up || restarted || c.cut[[2]NodeID{p.from, p.to}] {
		return
	}
	switch p.kind {
	case "raft":
		if list := to.host.ReceiveRaft(p.from, p.frames); len(list) > 0 {
			to.put(packet{to: p.from, kind: "refusal", refused: list})
		}
	case "refusal":
		to.host.ReceiveRefusals(p.from, p.refused)
	case "beat":
		to.host.ReceiveBeat(p.from, p.data)
	case "payload":
		to.host.ReceivePooledPayload(p.from, p.frames)
	}
}

// settle steps until no node has work and no packet is in the network.
func (c *cluster) settle() {
	c.t.Helper()
	for range 100_000 {
		worked := false
		for len(c.net) > 0 {
			c.deliver(0)
			worked = true
		}
		for _, n := range c.nodes {
			if n.up {
				worked = n.host.Step() || worked
				worked = n.fl.Step() || worked
			}
		}
		if !worked {
			return
		}
	}
	c.t.Fatal("the cluster does not come to rest")
}

// tick advances every node by n ticks, and settles after each.
func (c *cluster) tick(n int) {
	c.t.Helper()
	for range n {
		for _, nd := range c.nodes {
			if nd.up {
				nd.host.Tick()
			}
		}
		c.settle()
	}
}

// leader waits until a group has a leader that serves, and returns its node.
func (c *cluster) leader(g GroupID) *node {
	c.t.Helper()
	c.settle()
	for range 200 {
		if n := c.leads(g); n != nil {
			return n
		}
		c.tick(1)
	}
	c.t.Fatalf("group %d elects nobody", g)
	return nil
}

// leads returns the node whose replica leads in the highest term, or nil.
func (c *cluster) leads(g GroupID) (best *node) {
	for _, n := range c.nodes {
		if m := n.kvs[g]; n.up && m != nil && m.role == LeaderRole && (best == nil || m.term > best.kvs[g].term) {
			best = n
		}
	}
	return best
}

// same fails unless the replicas of a group have applied prefixes of the same log. With all, they must be equally long.
func (c *cluster) same(g GroupID, all bool) {
	c.t.Helper()
	var longest *kv
	for _, n := range c.nodes {
		if m := n.kvs[g]; m != nil && (longest == nil || m.lastI > longest.lastI) {
			longest = m
		}
	}
	for _, n := range c.nodes {
		m := n.kvs[g]
		if m == nil || m == longest {
			continue
		}
		if all && m.lastI != longest.lastI {
			c.t.Errorf("%s applied up to %d, %s up to %d", m.name, m.lastI, longest.name, longest.lastI)
		}
		if k := len(m.applied); k > len(longest.applied) || fmt.Sprint(m.applied) != fmt.Sprint(longest.applied[:k]) {
			c.t.Errorf("%s applied %v, %s %v", m.name, m.applied, longest.name, longest.applied)
		}
		if m.lastI == longest.lastI && !slices.Equal(m.losses, longest.losses) {
			c.t.Errorf("%s has the data-loss events %v, %s %v", m.name, m.losses, longest.name, longest.losses)
		}
		for i, t := range m.terms {
			if u, ok := longest.terms[i]; ok && u != t {
				c.t.Errorf("entry %d has term %d on %s and %d on %s", i, t, m.name, u, longest.name)
			}
		}
	}
}

// bodies fails unless every live body is whole on every replica.
func (c *cluster) bodies(g GroupID) {
	c.t.Helper()
	for _, n := range c.nodes {
		if m := n.kvs[g]; m != nil {
			for _, key := range sortedKeys(m.state) {
				m.read(key)
			}
		}
	}
}

func (c *cluster) group(n *node, g GroupID) *replica { return n.kvs[g].group.(*replica) }

// nodeStream is a stream between two nodes of a cluster. The receiver reads it on the sender's goroutine, when it is
// closed or cut.
type nodeStream struct {
	n           *node
	nth         int // ordinal among the cluster's streams
	to          NodeID
	incarnation [2]uint64
	ctx         context.Context
	stop        context.CancelFunc
	head        []byte
	b           bytes.Buffer
}

var errLostStream = errors.New("the stream is lost")

// stream opens a stream.
func (n *node) stream(ctx context.Context, to NodeID, head []byte) (Stream, error) {
	n.c.streams++
	s := &nodeStream{n: n, nth: n.c.streams, to: to, head: bytes.Clone(head)}
	s.incarnation = [2]uint64{n.incarnation, n.c.node(to).incarnation}
	s.ctx, s.stop = context.WithCancel(ctx)
	if !s.open() || n.c.cutStream != nil && n.c.cutStream(s) == 0 {
		return nil, errLostStream
	}
	return s, nil
}

func (s *nodeStream) open() bool {
	from, to := s.n, s.n.c.node(s.to)
	same := s.incarnation == [2]uint64{from.incarnation, to.incarnation}
	return from.up && to.up && same && !s.n.c.cut[[2]NodeID{from.id, to.id}]
}

func (s *nodeStream) Write(p []byte) (int, error) {
	if s.ctx.Err() != nil || !s.open() {
		return 0, errLostStream
	}
	if cut := s.n.c.cutStream; cut != nil {
		if at := cut(s); at >= 0 && s.b.Len()+len(p) > at {
			s.b.Write(p[:max(at-s.b.Len(), 0)])
			err := s.receive(io.MultiReader(&s.b, iotest.ErrReader(errLostStream)))
			s.stop()
			return 0, errors.Join(errLostStream, err)
		}
	}
	s.n.c.streamed += int64(len(p))
	return s.b.Write(p)
}

func (s *nodeStream) receive(r io.Reader) error {
	return s.n.c.node(s.to).host.ReceiveStream(s.n.id, s.head, r)
}

func (s *nodeStream) Close() error {
	if s.ctx.Err() != nil || !s.open() {
		return errLostStream
	}
	return s.receive(&s.b)
}

func (s *nodeStream) Cancel() { s.stop() }
