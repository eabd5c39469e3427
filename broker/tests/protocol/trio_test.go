//go:build full

package protocol_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"

	"weida/broker/client"
	"weida/broker/cluster"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/session"
	"weida/broker/tests/internal/rig"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/inprocess"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

// trio is three nodes with one replicated queue, "far". Its replicas are real and are connected in memory; clients use
// QUIC. The test plays the part of the registry.
type trio struct {
	*rig.Frames
	net     *memNetwork
	members []*trioNode
}

// trioNode is one node of a trio.
type trioNode struct {
	post   *switchableRouter
	q      *engine.Queue
	host   *raftstore.Host
	store  *wal.Store
	flush  *fsync.Flusher
	files  *faultfs.FS // of the replicas
	spoilt bool        // its files were made to fail, and it says so when it ends
	at     session.NodeAddress
}

const trioGroup = 77

func newTrio(t *testing.T) *trio {
	t.Helper()
	tr := &trio{
		Frames: &rig.Frames{Cluster: inprocess.New(t, 3, inprocess.Seedless, inprocess.AdminRole)},
		net:    newCables(),
	}
	for i := range tr.Nodes {
		tr.addNode(i)
	}
	for i, s := range tr.members {
		others := make(staticRouter)
		for k, o := range tr.members {
			if k != i {
				others[raftstore.NodeID(k+1)] = o.at
			}
		}
		s.post.set(others)
	}
	for i := range tr.members {
		tr.open(i)
	}
	tr.net.plug(tr.members)
	t.Cleanup(tr.close)
	return tr
}

// addNode opens a node, and a host of replicas on a memory disk beside it.
func (tr *trio) addNode(i int) {
	tr.T.Helper()
	s, c := &trioNode{post: new(switchableRouter)}, &tr.Configs[i]
	c.Trust = c.Trust.With(maps.Collect(tr.Trust.All()))
	rig.UseRouter(c, s.post)
	tr.Start(i)
	s.at = addressOf(tr.Nodes[i])
	tr.members = append(tr.members, s)
	disk := memfs.New()
	root, err := disk.OpenDir("/")
	tr.Check(err)
	s.flush = fsync.NewFlusher(fsync.Options{Root: root})
	s.flush.Start()
	s.files = faultfs.New(disk)
	s.store, err = wal.OpenStore(s.files, "/data", wal.Options{Flusher: s.flush, Boot: segment.Boot(disk.BootID())})
	tr.Check(err)
	n := raftstore.NodeID(len(tr.members))
	s.host = raftstore.NewHost(raftstore.HostOptions{
		Store: s.store, Node: n, Transport: &memTransport{tr.net, n}, ElectionTicks: 8,
	})
	s.host.Start()
}

// newQueue is a queue that no reconciler watches.
func newQueue(name string, id raftstore.GroupID, spec control.QueueSpec) *engine.Queue {
	return engine.New(engine.Options{
		Name: name, ID: id, Spec: spec, Log: slog.New(slog.DiscardHandler), Clock: cluster.SystemClock{},
		Changed: func(uint64) {}, ClusterVersion: func() uint32 { return control.MaxClusterVersion },
	})
}

// open opens a node's replica, and lets streams in.
func (tr *trio) open(i int) {
	tr.T.Helper()
	s := tr.members[i]
	s.q = newQueue("far", trioGroup, control.QueueSpec{Replicas: 3})
	var members []raftstore.Member
	for k := range tr.members {
		members = append(members, raftstore.Member{Replica: raftstore.ReplicaID(k + 1), Node: raftstore.NodeID(k + 1)})
	}
	if _, err := s.host.OpenReplica(trioGroup, engine.NewMachine(s.q), raftstore.ReplicaOptions{
		Self: raftstore.ReplicaID(i + 1), Genesis: &raftstore.Genesis{Term: 1, Index: 1, Members: members},
	}); err != nil {
		tr.T.Fatal(err)
	}
	s.q.SetReady()
	rig.PartsOf(tr.Nodes[i]).Cluster.Queues.Put(s.q)
}

func (tr *trio) close() {
	for i := range tr.members {
		tr.lose(i)
	}
	tr.net.close()
	for _, s := range tr.members {
		if err := errors.Join(s.host.Stop(), s.store.Close(), s.flush.Close()); err != nil && !s.spoilt {
			tr.T.Error(err)
		}
	}
}

// lose cuts a node off from the others and from its clients. Its replica keeps running.
func (tr *trio) lose(i int) {
	if tr.Nodes[i] != nil {
		tr.net.cut(raftstore.NodeID(i + 1))
		rig.PartsOf(tr.Nodes[i]).Clients.Disconnect()
		tr.Stop(i)
	}
}

// leader waits until a running node leads, and returns the one with the highest term.
func (tr *trio) leader() (best int) {
	tr.T.Helper()
	var term raftstore.Term
	tr.Until("a node leads", func() bool {
		for i, s := range tr.members {
			if l := s.q.Leadership(); tr.Nodes[i] != nil && l.Local != nil && l.Term > term {
				best, term = i, l.Term
			}
		}
		return term > 0
	})
	return best
}

// options returns the options of a client that knows the given nodes, or all. Its pauses are not random.
func (tr *trio) options(nodes ...int) client.Options {
	o := tr.ClientOptions(nodes...)
	o.Jitter = func() float64 { return 0.5 }
	return o
}

func (tr *trio) client(nodes ...int) *client.Client { return tr.Dial(tr.options(nodes...)) }

// memNetwork carries messages between hosts, in order for each pair, unless either end is cut off.
type memNetwork struct {
	mu    sync.Mutex
	hosts map[raftstore.NodeID]*raftstore.Host // guarded by mu; that can be reached
	lines map[[2]raftstore.NodeID]chan func(*raftstore.Host)
	work  sync.WaitGroup
	end   chan struct{}
}

func newCables() *memNetwork {
	c := &memNetwork{
		hosts: make(map[raftstore.NodeID]*raftstore.Host), end: make(chan struct{}),
		lines: make(map[[2]raftstore.NodeID]chan func(*raftstore.Host)),
	}
	for from := raftstore.NodeID(1); from <= 3; from++ {
		for to := raftstore.NodeID(1); to <= 3; to++ {
			line := make(chan func(*raftstore.Host), 1024)
			c.lines[[2]raftstore.NodeID{from, to}] = line
			c.work.Go(func() {
				for {
					select {
					case f := <-line:
						if h := c.host(to); h != nil && c.host(from) != nil {
							f(h)
						}
					case <-c.end:
						return
					}
				}
			})
		}
	}
	return c
}

func (c *memNetwork) host(n raftstore.NodeID) *raftstore.Host {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hosts[n]
}

// plug connects everybody.
func (c *memNetwork) plug(members []*trioNode) {
	c.mu.Lock()
	for i, s := range members {
		c.hosts[raftstore.NodeID(i+1)] = s.host
	}
	c.mu.Unlock()
	for i, s := range members {
		for k := range members {
			if k != i {
				s.host.PeerUp(raftstore.NodeID(k+1), 1)
			}
		}
	}
}

// cut takes a node away from the others.
func (c *memNetwork) cut(n raftstore.NodeID) {
	c.mu.Lock()
	gone := c.hosts[n]
	delete(c.hosts, n)
	left := make(map[raftstore.NodeID]*raftstore.Host)
	for id, h := range c.hosts {
		left[id] = h
	}
	c.mu.Unlock()
	if gone == nil {
		return // cut before
	}
	for id, h := range left {
		h.PeerDown(n)
		gone.PeerDown(id)
	}
}

func (c *memNetwork) close() {
	close(c.end)
	c.work.Wait()
}

// memTransport is one host's end.
type memTransport struct {
	all *memNetwork
	own raftstore.NodeID
}

func (c *memTransport) send(to raftstore.NodeID, f func(*raftstore.Host)) {
	select {
	case c.all.lines[[2]raftstore.NodeID{c.own, to}] <- f:
	default: // full: lost
	}
}

func copied(frames []raftstore.Frame) []raftstore.Frame {
	frames = slices.Clone(frames)
	for i := range frames {
		frames[i].Data = slices.Clone(frames[i].Data)
	}
	return frames
}

func (c *memTransport) Raft(to raftstore.NodeID, _ int, frames []raftstore.Frame) {
	frames = copied(frames)
	c.send(to, func(h *raftstore.Host) {
		if refused := h.ReceiveRaft(c.own, frames); len(refused) > 0 {
			(&memTransport{c.all, to}).send(c.own, func(h *raftstore.Host) { h.ReceiveRefusals(to, refused) })
		}
	})
}

func (c *memTransport) Beat(to raftstore.NodeID, data []byte) {
	data = slices.Clone(data)
	c.send(to, func(h *raftstore.Host) { h.ReceiveBeat(c.own, data) })
}

func (c *memTransport) Payload(to raftstore.NodeID, _ int, frames []raftstore.Frame) {
	frames = copied(frames)
	c.send(to, func(h *raftstore.Host) { h.ReceivePayload(c.own, frames) })
}

func (*memTransport) PayloadBacklog(raftstore.NodeID, int) int { return 0 }

func (c *memTransport) Stream(_ context.Context, to raftstore.NodeID, head []byte) (raftstore.Stream, error) {
	h := c.all.host(to)
	if h == nil || c.all.host(c.own) == nil {
		return nil, errors.New("cut off")
	}
	head = slices.Clone(head)
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := h.ReceiveStream(c.own, head, r)
		_ = r.CloseWithError(errors.New("the receiver is done"))
		done <- err
	}()
	return &pipeStream{w, done}, nil
}

type pipeStream struct {
	*io.PipeWriter
	done chan error
}

func (s *pipeStream) Close() error { return errors.Join(s.PipeWriter.Close(), <-s.done) }

func (s *pipeStream) Cancel() { _ = s.CloseWithError(errors.New("cancelled")) }
