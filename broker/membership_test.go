package broker_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/peer"
	"weida/raftstore"
)

// All ports change, and the first attempts fail because the others are not up yet. Only n1's node file has the new
// ports of the others, so n1 must keep trying them beside the stored ones, whichever side dials.
func TestAllPortsChange(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	r.awaitStatus(0, "the first start", func(s admin.ClusterStatus) bool {
		return s.Healthy && len(s.Nodes) == 3 &&
			!slices.ContainsFunc(s.Nodes, func(m admin.Member) bool { return m.Status.Disk == "" })
	})
	r.awaitNewestVersion()
	moved := slices.Clone(r.configs[0].Seeds)
	for i := range r.nodes {
		r.stop(i)
		moved[i].Address = freeAddr(t)
	}
	for i := range r.configs {
		c := &r.configs[i]
		c.Seeds = slices.Clone(c.Seeds)
		c.Listen, c.Seeds[i].Address = moved[i].Address, moved[i].Address
	}
	r.configs[0].Seeds = moved
	r.start(0)
	time.Sleep(time.Second) // the others stay down while n1 makes its first attempts
	r.start(1)
	r.start(2)
	r.awaitStatus(2, "the new addresses", func(s admin.ClusterStatus) bool {
		return s.Healthy && !slices.ContainsFunc(moved, func(seed control.Seed) bool {
			return !slices.ContainsFunc(s.Nodes, func(m admin.Member) bool { return m.Spec.Address == seed.Address })
		})
	})
}

// A data directory that was restored to before the node's last start reaches the same incarnation, and a higher one
// with each failed start. No node accepts it, and it counts towards no evidence.
func TestDirectoryPutBackIsNotTheNode(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	r.registered(0)
	registered := func() (s control.NodeStatus) {
		for _, n := range r.nodes[0].Registry().Nodes {
			if n.Metadata.Name == "n3" {
				s = n.Status
			}
		}
		return s
	}
	first := registered()
	if first.Nonce == "" {
		t.Fatalf("no nonce is registered: %+v", first)
	}
	r.stop(2)
	copied := r.dir + "/copy"
	r.copyDir(r.configs[2].Dir, copied)
	r.start(2)
	r.until("the second incarnation is registered", func() bool { return registered().Incarnation == first.Incarnation+1 })
	second := registered()
	r.stop(2)
	if err := os.RemoveAll(r.configs[2].Dir); err != nil {
		t.Fatal(err)
	}
	r.copyDir(copied, r.configs[2].Dir)
	links := make(chan string, 256)
	r.configs[2].Log = slog.New(linkLog{slog.DiscardHandler, links})
	for starts := range 3 {
		r.start(2)
		r.displaced(r.nodes[2], false)
		if now := registered(); now.Incarnation != second.Incarnation || now.Nonce != second.Nonce {
			t.Errorf("start %d of the copy is registered: %+v", starts+1, now)
		}
		r.stop(2)
	}
	close(links)
	for text := range links {
		if strings.HasPrefix(text, "link up") {
			t.Errorf("the copy was linked: %s", text)
		}
	}
}

// A second process on a copy of a running node's directory is refused, although its incarnation is higher. The running
// node is not affected.
func TestTwinProcessIsNotTheNode(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	for i := range r.nodes {
		r.registered(i)
	}
	for i := range r.nodes {
		c := r.configs[i]
		c.Dir += "-twin"
		c.Listen = "127.0.0.1:0"
		r.copyDir(r.configs[i].Dir, c.Dir)
		twin, err := broker.Open(c)
		if err != nil {
			t.Fatal(err)
		}
		r.displaced(twin, true)
		if err := twin.Close(); err != nil {
			t.Error(err)
		}
	}
	for i, n := range r.nodes {
		if err := n.DisplacedBy(); err != nil {
			t.Errorf("node %d gave way to a copy: %v", i+1, err)
		}
	}
	r.make("after", control.QueueSpec{Replicas: 3, Durability: control.Flushed})
}

// displaced waits until a process says that it is not the node.
func (r *clusterRig) displaced(n *broker.Node, twin bool) {
	r.t.Helper()
	select {
	case <-n.Displaced():
	case <-r.ctx.Done():
		r.t.Fatal("a process on a copy of a data directory does not find out")
	}
	var e *peer.DisplacedError
	if !errors.As(n.DisplacedBy(), &e) || twin && !e.Twin {
		r.t.Errorf("it says %v", n.DisplacedBy())
	}
}

func (r *clusterRig) until(what string, holds func() bool) {
	r.t.Helper()
	for !holds() {
		if r.ctx.Err() != nil {
			r.t.Fatal("it did not come to be: " + what)
		}
		time.Sleep(time.Millisecond)
	}
}

func (r *clusterRig) copyDir(from, to string) {
	r.t.Helper()
	broker.CopyDir(r.t, from, to)
}

// A node whose data directory was emptied keeps its key and number, but has forgotten its votes and acknowledgements.
// With a member that was down, it could form a majority that lacks confirmed messages. So that member must not accept
// it as the old node, even after its own restart.
func TestEmptiedNodeIsNotTheMember(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	r.make("before", control.QueueSpec{Replicas: 1, Durability: control.Flushed})
	r.registered(1)
	r.stop(1)
	r.make("confirmed", control.QueueSpec{Replicas: 1, Durability: control.Flushed})
	r.stop(0)
	r.stop(2)
	if err := os.RemoveAll(r.configs[2].Dir); err != nil {
		t.Fatal(err)
	}
	links := make(chan string, 64)
	r.configs[1].Log = slog.New(linkLog{slog.DiscardHandler, links})
	r.start(1)
	r.start(2)
	for {
		select {
		case text := <-links:
			if strings.HasPrefix(text, "link up") {
				t.Fatal("the node that knows nothing was taken for the member it was")
			}
			if strings.HasPrefix(text, "link refused") && strings.Contains(text, "the node's disk is not the member's") {
				return
			}
		case <-r.ctx.Done():
			t.Fatal("nothing was said of the link")
		}
	}
}

// registered waits until a node knows the disks of all.
func (r *clusterRig) registered(i int) {
	r.t.Helper()
	for {
		known := 0
		for _, n := range r.nodes[i].Registry().Nodes {
			if n.Status.Disk != "" {
				known++
			}
		}
		if known == len(r.nodes) {
			return
		}
		if r.ctx.Err() != nil {
			r.t.Fatalf("%d disks are known", known)
		}
		time.Sleep(time.Millisecond)
	}
}

// linkLog passes on what is said of links, and nothing else.
type linkLog struct {
	slog.Handler
	links chan<- string
}

func (l linkLog) Enabled(context.Context, slog.Level) bool { return true }

func (l linkLog) Handle(_ context.Context, rec slog.Record) error {
	if strings.HasPrefix(rec.Message, "link ") {
		text := rec.Message
		rec.Attrs(func(a slog.Attr) bool { text += " " + a.String(); return true })
		select {
		case l.links <- text:
		default:
		}
	}
	return nil
}

func (l linkLog) WithAttrs(list []slog.Attr) slog.Handler {
	return linkLog{l.Handler.WithAttrs(list), l.links}
}

func (l linkLog) WithGroup(name string) slog.Handler {
	return linkLog{l.Handler.WithGroup(name), l.links}
}

// A node that was removed says so and serves nothing, while it runs and when it starts again.
func TestRemovedNodeSaysSo(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	id, addr := r.identity("n4"), freeAddr(t)
	res := r.change(control.Mutation{
		Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4",
		Node: &control.NodeSpec{Fingerprint: id.Fingerprint().String(), Address: addr},
	})
	c := r.configs[0]
	c.Dir, c.Listen, c.Identity, c.Name = filepath.Join(r.dir, "data-n4"), addr, id, "n4"
	c.Number, c.Wait, c.Log, c.Advertise = raftstore.NodeID(res.Node.Number()), r.ctx, logger(t, "n4"), addr
	r.configs, r.nodes = append(r.configs, c), append(r.nodes, nil)
	r.start(3)
	r.trust = r.trust.With(map[endpoint.Fingerprint]endpoint.Role{id.Fingerprint(): endpoint.RoleNode})
	r.until("n4 is a member", func() bool {
		for _, n := range r.nodes[3].Registry().Nodes {
			if n.Metadata.Name == "n4" && n.Counts() {
				return true
			}
		}
		return false
	})
	r.change(control.Mutation{Verb: control.NodeRemove, Kind: control.KindNode, Name: "n4"})
	for range 2 {
		select {
		case <-r.nodes[3].Displaced():
		case <-r.ctx.Done():
			t.Fatal("a node that was removed does not find out")
		}
		var e *broker.RemovedError
		if err := r.nodes[3].DisplacedBy(); !errors.As(err, &e) || e.Number != c.Number {
			t.Errorf("it says %v", err)
		}
		r.stop(3)
		r.start(3)
	}
	for i := range 3 {
		if err := r.nodes[i].DisplacedBy(); err != nil {
			t.Errorf("node %d: %v", i+1, err)
		}
	}
}
