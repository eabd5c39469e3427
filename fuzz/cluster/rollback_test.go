//go:build system

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// copyOf copies a node's data directory, and returns a function that puts the copy back.
func (r *rig) copyOf(x *node) (putBack func()) {
	r.t.Helper()
	saved := filepath.Join(r.t.TempDir(), "copy")
	copyDir := func(from, to string) {
		if out, err := exec.CommandContext(r.ctx, "cp", "-a", from, to).CombinedOutput(); err != nil {
			r.t.Fatalf("%v: %s", err, out)
		}
	}
	copyDir(x.Dir, saved)
	return func() {
		r.must(os.RemoveAll(x.Dir))
		copyDir(saved, x.Dir)
	}
}

// confirm publishes n messages to the queue q, with evidence of some copies.
func (r *rig) confirm(copies, n int) {
	r.t.Helper()
	c := r.client()
	defer c.Close()
	r.must(r.publishCopies(c, "q", copies, n, []byte("message")))
}

// awaitQueueState waits until the status says something of the queue q.
func (r *rig) awaitQueueState(what string, so func(status.GroupState) bool) {
	r.t.Helper()
	r.within(hang, what, func() error {
		g, err := r.group("queue/q")
		if err == nil && !so(g) {
			err = fmt.Errorf("the status is %+v", g)
		}
		return err
	})
}

// A directory is put back to a moment of its node's last run, so that a term has two leaders. The replica that is left
// alone with the first leader's messages is reported. After the manual's recovery it leads, and nothing is lost.
func TestTermWithTwoLeaders(t *testing.T) {
	tier.System(t)
	t.Parallel()
	type variant struct {
		lost   int
		paused bool
	}
	variants := []variant{{5, false}}
	if tier.IsLong() {
		variants = append(variants, variant{100, false}, variant{5, true}, variant{100, true})
	}
	for _, v := range variants {
		t.Run(fmt.Sprintf("%+v", v), func(t *testing.T) {
			r := newRig(t, 5)
			alone, restored, behind := r.nodes[2], r.nodes[3], r.nodes[4]
			r.voters(5)
			place := func(leader *node) {
				r.apply("q", control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{
					Nodes: []string{alone.Name, restored.Name, behind.Name}, PreferredLeader: leader.Name,
				}})
				r.moved("q", leader, true)
			}
			place(behind)
			r.healthy(hang)
			dir := r.groupDir(alone, "q")
			r.must(restored.Freeze())
			putBack := r.copyOf(restored)
			r.must(restored.Thaw())
			r.kill(behind)
			r.confirm(2, v.lost)
			if r.awaitCommitKnown(alone); v.paused {
				r.must(alone.Freeze())
			} else {
				r.kill(alone)
			}
			// The control group gets a new term, so that its leader has counted nothing that the copy lacks.
			r.kill(restored, r.nodes[0], r.nodes[1])
			putBack()
			r.start(restored, behind, r.nodes[0], r.nodes[1])
			r.confirm(2, 70)
			if v.paused {
				r.must(alone.Thaw())
			} else {
				r.start(alone)
			}
			r.awaitQueueState("the status names the diverged replica", func(g status.GroupState) bool {
				return g.Health == status.Degraded && strings.Contains(g.Why, fmt.Sprintf(
					"on %s has diverged: the other replicas lost at least %d confirmed messages", alone.Name, v.lost))
			})
			r.stop(alone)
			r.must(os.Rename(dir, filepath.Join(r.Dir, "kept")))
			r.start(alone)
			r.awaitQueueState("the replica is rebuilt", func(g status.GroupState) bool { return g.Health == status.Healthy })
			r.confirm(3, 40)
			place(alone)
			r.within(hang, "the queue has its messages", func() error { return r.holds("q", 110) })
		})
	}
}

// Under load, a random node's directory is put back to a random moment of its run, six times. The others are a
// majority, so nothing is lost. The cluster ends healthy, by itself or by the remedy that the node gives.
func TestDirectoryPutBackUnderLoad(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	rng := seeded(t)
	r := newRig(t, 3)
	r.voters(3)
	queues := []*recorder{r.create("a"), r.create("b"), r.create("c")}
	finish := r.inUse(wire.Stored(wire.Flushed), 100, 5*time.Millisecond, queues...)
	for round := range 6 {
		x := r.nodes[rng.IntN(len(r.nodes))]
		time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
		r.must(x.Freeze())
		putBack := r.copyOf(x)
		r.must(x.Thaw())
		r.apply(fmt.Sprint("later", round), control.QueueSpec{Replicas: 3})
		r.awaitTraffic(queues...)
		r.kill(x)
		r.awaitTraffic(queues...)
		putBack()
		r.must(x.Launch())
		r.within(hang, "the cluster is healthy", func() error {
			if !x.Alive() {
				r.checkLeft(x, "move groups/1 out of")
				r.must(os.RemoveAll(filepath.Join(x.Dir, "groups", "1")))
				r.start(x)
			}
			return r.unhealthy()
		})
	}
	finish()
}

// checkLeft verifies that a node has exited as a copy, and has said something.
func (r *rig) checkLeft(x *node, says ...string) {
	r.t.Helper()
	for _, text := range says {
		if out := x.Output(1 << 16); x.ExitStatus() != 13 || !strings.Contains(out, text) {
			r.t.Fatalf("%s has exited with status %d, and has not said %q: %s", x.Name, x.ExitStatus(), text, out)
		}
	}
}

// The control group has two histories. The node that is alone with one of them does not serve from it, and names the
// queue that the others do not know. It is a member again after the remedy that it gives.
func TestNodeWithAnotherRegistryLeaves(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	r.voters(3)
	r.healthy(hang)
	restored, behind, alone := r.nodes[0], r.nodes[1], r.nodes[2]
	r.kill(behind)
	r.must(restored.Freeze())
	putBack := r.copyOf(restored)
	r.must(restored.Thaw())
	r.apply("q", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{alone.Name}}})
	r.confirm(1, 20)
	dir := r.groupDir(alone, "q")
	r.kill(restored, alone)
	putBack()
	r.start(restored, behind)
	r.apply("other", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{behind.Name}}})
	r.must(alone.Launch())
	r.awaitExit(alone)
	r.checkLeft(alone, "move groups/1 from", `"q" in groups/`+filepath.Base(dir))
	r.must(errors.Join(os.RemoveAll(dir), os.RemoveAll(filepath.Join(alone.Dir, "groups", "1"))))
	r.start(alone)
	r.healthy(hang)
}

// awaitCommitKnown waits until a node has applied its whole log of the queue q.
func (r *rig) awaitCommitKnown(x *node) {
	r.t.Helper()
	r.within(hang, x.Name+" knows what is committed", func() error {
		facts, err := x.API.LocalGroups(r.ctx)
		if err != nil {
			return err
		}
		for _, g := range facts.Groups {
			if g.Queue == "q" && g.Applied == g.Written {
				return nil
			}
		}
		return errors.New("it has not applied its log")
	})
}

// A copy from before a node's last start meets only a node that was down meanwhile, and they confirm messages. The
// third node then exposes the copy, and no majority is left. The status names what is lost, and a recovery ends it.
func TestOlderCopyLeavesNoMajority(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	r.apply("q", control.QueueSpec{Replicas: 3})
	r.voters(3)
	r.confirm(3, 5)
	full, restored, behind := r.nodes[0], r.nodes[1], r.nodes[2]
	r.stop(behind, restored)
	putBack := r.copyOf(restored)
	r.start(restored)
	r.within(hang, "the second start is registered", func() error {
		n, err := full.API.Node(r.ctx, restored.Name)
		if err == nil && n.Status.Incarnation != 2 {
			err = fmt.Errorf("the incarnation is %d", n.Status.Incarnation)
		}
		return err
	})
	r.confirm(2, 40)
	r.awaitCommitKnown(full)
	r.stop(restored, full)
	putBack()
	r.start(restored, behind)
	r.confirm(2, 3)
	r.stop(behind)
	r.start(full)
	r.awaitExit(restored)
	r.start(behind)
	r.awaitQueueState("the status names the messages and the command", func(g status.GroupState) bool {
		return g.Health == status.Unavailable && strings.Contains(g.Remedy, "quorum recover --config") &&
			strings.Contains(g.Why, "at least 40 confirmed messages (offsets 5 to 44)")
	})
	r.stop(full, behind)
	r.must(r.command("quorum", "recover", "--config", full.File, "--yes"))
	r.start(full)
	r.within(hang, "the queue has its messages", func() error { return r.holds("q", 45) })
	r.confirm(1, 1)
}

// Two of three directories are put back, and their majority goes on without messages. The third node exits. Its advice
// keeps those messages.
func TestOnlyWholeNodeCanBeKept(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	r.apply("q", control.QueueSpec{Replicas: 3})
	r.voters(3)
	r.confirm(3, 5)
	whole, copied := r.nodes[2], r.nodes[:2]
	var putBack []func()
	for _, x := range copied {
		r.must(x.Freeze())
		putBack = append(putBack, r.copyOf(x))
		r.must(x.Thaw())
	}
	r.confirm(3, 40)
	r.apply("later", control.QueueSpec{Replicas: 3})
	r.healthy(hang)
	r.awaitCommitKnown(whole)
	r.kill(r.nodes...)
	for _, f := range putBack {
		f()
	}
	r.start(copied...)
	r.confirm(2, 3)
	r.must(whole.Launch())
	r.awaitExit(whole)
	r.checkLeft(whole, "weida quorum recover --config")

	r.stop(copied...)
	r.must(r.command("quorum", "recover", "--config", whole.File, "--yes"))
	r.start(whole)
	r.within(hang, "the queue has its messages", func() error { return r.holds("q", 45) })
	r.confirm(1, 1)
}
