package control

import (
	"fmt"
	"strings"
	"testing"
)

// faultyNode is a node of a fleet whose runtime fails as a test says.
type faultyNode struct {
	*fnode
	ensure, start func() error
}

func (n *faultyNode) Ensure(q Queue) (bool, error) {
	if n.ensure == nil {
		return n.fnode.Ensure(q)
	}
	delete(n.open, q.Metadata.UID)
	return false, n.ensure()
}

func (n *faultyNode) Start(Connector) (bool, error) {
	err := n.start()
	return err == nil, err
}

func (n *faultyNode) Stop(uint64) (bool, error) { return true, nil }

func (n *faultyNode) install() {
	o := n.o
	o.Connectors = n
	n.r = NewReconciler(n, o)
	n.r.Load(n.s)
}

// logStopsGrowing fails if the control log grows during the second ten minutes of a lasting error.
func (f *fleet) logStopsGrowing(each func()) {
	f.t.Helper()
	before := 0
	for range 2 {
		before = len(f.log)
		for range 1200 {
			each()
			f.round()
		}
	}
	if grew := len(f.log) - before; grew > 0 {
		f.t.Errorf("the control log grew by %d entries: %v", grew, f.trace[len(f.trace)-6:])
	}
}

func TestFailedPreferredLeaderDoesNotFightOverStatus(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 3, Placement: PlacementSpec{PreferredLeader: "n2"}})
	f.settle("made")
	(&faultyNode{fnode: f.nodes[1], ensure: func() error { return errInjected }}).install()
	f.logStopsGrowing(func() {})
	if got := f.placed("a"); !strings.HasPrefix(got, "Degraded") {
		t.Error(got)
	}
	if got := f.nodes[1].r.Failures(f.now); len(got) != 1 || got[0].Message != errInjected.Error() {
		t.Errorf("the node reports %+v", got)
	}
}

func TestErrorWithChangingTextIsWrittenOnce(t *testing.T) {
	f := newFleet(t, 1, 0)
	f.apply("a", QueueSpec{Replicas: 1})
	f.settle("made")
	n := &faultyNode{fnode: f.nodes[0], ensure: func() error { return fmt.Errorf("failed at %d", f.now) }}
	n.install()
	f.logStopsGrowing(func() {})
	if got := f.placed("a"); !strings.HasPrefix(got, "Degraded") {
		t.Error(got)
	}
	n.ensure = nil
	f.settle("repaired")
	if got := f.placed("a"); !strings.HasPrefix(got, "Ready") || len(n.r.Failures(f.now)) > 0 {
		t.Error(got, n.r.Failures(f.now))
	}
}

// A connector that starts well and then fails, again and again, stays Degraded until it keeps running.
func TestFlappingConnectorStaysDegraded(t *testing.T) {
	f := newFleet(t, 1, 0)
	f.apply("a", QueueSpec{Replicas: 1})
	f.settle("made")
	broken := true
	n := &faultyNode{fnode: f.nodes[0], start: func() error {
		if broken && f.now%10_000 >= 3_000 {
			return &Trouble{Reason: "DiskFull", Message: "no space"}
		}
		return nil
	}}
	n.install()
	res := f.user(Mutation{Verb: Apply, Kind: KindConnector, Name: "c", Connector: &ConnectorSpec{
		Protocol: "file", Direction: "sink", Address: "out", Queue: "a", Evidence: "flushed", Loss: "none",
	}})
	f.check(res.Err == nil, "%v", res.Err)
	phase := func() Phase {
		c, _ := f.truth.Connector("c")
		return c.Status.Phase
	}
	f.logStopsGrowing(func() { n.r.Wake(res.Connector.Metadata.UID) })
	f.check(phase() == Degraded, "%s while it fails", phase())
	broken = false
	f.settle("repaired")
	f.check(phase() == Ready, "%s after the repair", phase())
}

// A node whose registration is refused does not propose it again while the registry is the same.
func TestRefusedCommandIsNotRepeated(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.settle("begun")
	f.nodes[2].die()
	f.nodes[2].o.Disk = f.nodes[0].o.Disk
	f.nodes[2].boot()
	f.logStopsGrowing(func() {})
}

// The commands that a joining node repeats get an entry only if they change something.
func TestFutileCommands(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.settle("begun")
	register := func(disk string, incarnation uint64) Command {
		spec := NodeSpec{Fingerprint: "k3"}
		return Command{Register: &Register{NodeSpec: spec, Disk: disk, Incarnation: incarnation, At: 1}}
	}
	lost := func(replica uint64) Command {
		return Command{Lost: &Lost{Kind: KindCluster, Replica: replica, Reason: "Corrupt"}}
	}
	for i, c := range []struct {
		command Command
		futile  bool
	}{
		{register("d3", 1), true},
		{register("d1", 2), true},
		{register("d3", 2), false},
		{lost(9), false},
		{lost(2), false},
		{lost(2), true},
		{lost(3), true},
	} {
		before := string(f.truth.Snapshot())
		foreseen, futile := f.truth.Futile(c.command)
		f.check(string(f.truth.Snapshot()) == before, "command %d changed the registry without an entry", i)
		res := f.append(c.command)
		if futile != c.futile || foreseen.Changed != res.Changed || (foreseen.Err == nil) != (res.Err == nil) {
			t.Errorf("command %d: futile %v with %+v, and its entry gave %+v", i, futile, foreseen, res)
		}
	}
}

func TestPinnedConnectorBlocksDrain(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 1, Placement: PlacementSpec{Nodes: []string{"n1"}}})
	f.user(Mutation{Verb: Apply, Kind: KindConnector, Name: "c", Connector: &ConnectorSpec{
		Protocol: "file", Direction: "sink", Address: "out", Queue: "a", Evidence: "flushed", Loss: "none",
		Policy: map[string]string{"node": "n2"},
	}})
	f.settle("made")
	f.verb(NodeDrain, "n2")
	f.settle("drained")
	n, _ := f.truth.Node("n2")
	if c := n.Status.Conditions; len(c) != 1 || c[0].Reason != "Blocked" || !strings.Contains(c[0].Message, `"c"`) {
		t.Errorf("%+v", c)
	}
}
