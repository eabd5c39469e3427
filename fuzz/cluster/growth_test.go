//go:build system

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// grow adds a node, as an operator does. With a size, its data is on a file system of so many bytes.
func (m *maintenance) grow(diskBytes int64) *node {
	m.t.Helper()
	ports, err := endpoint.FreePorts(1)
	m.must(err)
	m.added++
	name := fmt.Sprint("n", m.added)
	out := filepath.Join(m.Dir, "added")
	m.operate("node", "add", fmt.Sprintf("%s=127.0.0.1:%d", name, ports[0]), "--out", out)
	added, err := m.Adopt(filepath.Join(out, name), "")
	m.must(err)
	x := &node{Node: added}
	if diskBytes > 0 {
		m.must(os.MkdirAll(x.Dir, 0o700))
		m.must(syscall.Mount("tmpfs", x.Dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", diskBytes)))
		m.t.Cleanup(func() { m.must(syscall.Unmount(x.Dir, syscall.MNT_DETACH)) })
	}
	m.nodes = append(m.nodes, x)
	m.start(x)
	return x
}

// awaitEmptied waits until no queue has a replica on a node.
func (r *rig) awaitEmptied(x *node) {
	r.t.Helper()
	r.within(hang, "the replicas have left "+x.Name, func() error {
		queues, err := r.api().Queues(r.ctx, adminclient.ListOptions{Local: true})
		for _, q := range queues {
			if hasReplica(q.Status.Placement, x) {
				return fmt.Errorf("%s has %+v", q.Metadata.Name, q.Status)
			}
		}
		return err
	})
}

func hasReplica(rows []control.Replica, x *node) bool {
	return slices.ContainsFunc(rows, func(p control.Replica) bool { return p.Node == x.Key.String() })
}

// A cluster grows from one node to five under load. The first node's control log is damaged twice, and then two nodes
// are lost one after the other. Each is repaired without an operator, and no confirmed message is lost.
func TestGrownClusterMeetsEachFaultTwice(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	m := newMaintenance(t, 1)
	first := m.nodes[0]
	m.grow(0)
	m.grow(0)
	l := m.create("q")
	finish := m.inUse(wire.Replicated(2, wire.Flushed), 200, 10*time.Millisecond, l)
	m.grow(0)
	m.grow(0)
	m.voters(5)
	for i := range 2 {
		m.healthy(hang)
		dir := filepath.Join(first.Dir, "groups", "1")
		m.kill(first)
		m.must([]func(string) error{flipped, os.RemoveAll}[i](dir))
		m.start(first)
		m.awaitTraffic(l)
	}
	m.healthy(hang)
	m.operate("cluster", "set", "--repair-after", "10s")
	var lost []*node
	for range 2 {
		x := m.leader("q")
		m.kill(x)
		m.awaitEmptied(x)
		m.awaitTraffic(l)
		lost = append(lost, x)
	}
	for slices.Index(m.nodes, m.leader("q")) < 3 { // the clients have begun with three nodes
		m.transfer("q")
	}
	m.awaitTraffic(l)
	m.start(lost...)
	m.healthy(hang)
	m.operate("rebalance", "--wait")
	finish()
}

// A drain says that the only other node has no room, and leaves that node's own queue alone. It ends when a node with
// room is added.
func TestDrainBesideASmallDisk(t *testing.T) {
	tier.Long(t, tier.Root)
	t.Parallel()
	const diskBytes = 64 << 20
	m := newMaintenanceWith(t, 3, testbed.Options{Bin: weida})
	m.apply("large", control.QueueSpec{Replicas: 3})
	m.must(m.publishCopies(m.client(), "large", 3, diskBytes>>20+8, make([]byte, 1<<20)))
	drained, small := m.nodes[2], m.grow(diskBytes)
	m.healthy(hang)
	m.apply("own", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{small.Name}}})
	m.operate("node", "drain", drained.Name)
	m.within(hang, "the status names the lack of room", func() error {
		s, err := m.status()
		if err == nil && (s.Healthy || !slices.ContainsFunc(s.Notices, func(n status.Notice) bool {
			return strings.Contains(n.Message, "has room") && strings.Contains(n.Message, "weida node add")
		})) {
			return fmt.Errorf("the notices are %+v", s.Notices)
		}
		return err
	})
	m.must(m.publishCopies(m.client(), "own", 1, 1, []byte("still served")))
	m.grow(4 * diskBytes)
	m.awaitEmptied(drained)
	m.healthy(hang)
	q, err := m.queue("large")
	if m.must(err); hasReplica(q.Status.Placement, small) {
		t.Errorf("the queue is on the small disk: %+v", q.Status)
	}
}
