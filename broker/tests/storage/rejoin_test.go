//go:build full

package storage_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// A node whose control log or control snapshot is damaged, truncated or gone copies it again under a new replica id,
// without touching any queue. A replicated queue, and one whose only replica is on that node, keep all confirmed
// messages.
func TestDamagedControlLogIsReplaced(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(rig.LogCapture)
		reports := func() []string { return said.With(`msg="control log damaged"`) }
		const damaged = 1
		r := rig.NewCluster(t, 3, rig.Only("n2", said.Attach))
		c := r.Client()
		r.MakeQueue("three", control.QueueSpec{Replicas: 3})
		r.MakeQueue("one", rig.On("n2"))
		sent := 0
		publish := func() {
			t.Helper()
			for _, queue := range []string{"three", "one"} {
				p := r.Producer(c, queue, client.ProducerOptions{ID: fmt.Sprint("p", sent), Want: wire.Stored(wire.Flushed)})
				r.Publish(p, client.Message{Bytes: fmt.Append(nil, sent)})
			}
			sent++
		}
		publish()
		control := filepath.Join(r.Configs[damaged].Dir, "groups", "1")
		for i, ruin := range []func() error{
			func() error { return flipLog(t, control) },
			func() error { return os.RemoveAll(control) },
			func() error {
				list, err := filepath.Glob(filepath.Join(control, "*.snap"))
				if err == nil && len(list) == 0 {
					err = fmt.Errorf("no snapshot")
				}
				for _, path := range list {
					err = os.Truncate(path, 10)
				}
				return err
			},
		} {
			memberOf(r, damaged)
			r.Stop(damaged)
			r.Check(ruin())
			left := names(t, control)
			r.Start(damaged)
			id := memberOf(r, damaged)
			var asides []string
			for _, name := range names(t, filepath.Dir(control)) {
				if strings.HasPrefix(name, "1.lost-") {
					asides = append(asides, name)
				}
			}
			if len(asides) != i+1 || len(reports()) != i+1 || slices.Contains(asides, fmt.Sprintf("1.lost-%d", id)) {
				t.Fatalf("after damage %d %d is a member, %v lie aside, and was said: %q", i, id, asides, reports())
			}
			same := func(name string) bool {
				return slices.Equal(names(t, filepath.Join(filepath.Dir(control), name)), left)
			}
			if !slices.ContainsFunc(asides, same) {
				t.Errorf("%v was left, and does not lie aside", left)
			}
			publish()
		}
		r.Stop(damaged) // it starts by itself from what it learned
		r.Start(damaged)
		id := memberOf(r, damaged)
		r.Stop(damaged) // which replica it has now, the others know as well
		joined := filepath.Join(r.Configs[damaged].Dir, "joined")
		whole, err := os.ReadFile(joined)
		r.Check(err)
		r.Check(os.Truncate(joined, 3))
		r.Start(damaged)
		if again := memberOf(r, damaged); again != id {
			t.Errorf("with a damaged file it is replica %d, and was %d", again, id)
		}
		if b, err := os.ReadFile(joined); !bytes.Equal(b, whole) {
			t.Errorf("the file is not whole again: %x, %v", b, err)
		}
		if s, err := os.Stat(joined + ".damaged"); err != nil || s.Size() != 3 {
			t.Errorf("what was left of it: %v, %v", s, err)
		}
		if n := len(reports()); n != 3 {
			t.Errorf("told %d times: %q", n, reports())
		}
		for _, queue := range []string{"three", "one"} {
			for i, b := range r.Consume(c, queue, sent) {
				if b != fmt.Sprint(i) {
					t.Fatalf("%s: message %d is %q", queue, i, b)
				}
			}
		}
	})
}

// memberOf waits until the control group has three voters, none of them lost, and a node knows both queues; it returns
// the id of its replica.
func memberOf(r *rig.Cluster, i int) (id uint64) {
	r.T.Helper()
	r.Until(r.Configs[i].Name+" is a voter of three", func() bool {
		local := r.Nodes[i].Local()
		return len(r.Nodes[i].Registry().Queues) == 2 && slices.ContainsFunc(local.Groups, func(g status.Group) bool {
			if g.Queue != "" || g.Replication == nil {
				return false
			}
			voters, voting := 0, false
			id = g.Replication.Self
			for _, m := range g.Replication.CommittedMembers {
				if !m.Learner {
					voters++
					voting = voting || m.Node == local.Node && m.Replica == id
				}
			}
			return voters == 3 && voting && len(g.Replication.CommittedMembers) == 3 && g.Replication.LeaderNode != 0
		})
	})
	return id
}

// A damaged control log is not given up while the others are no majority: the node says so and moves nothing.
func TestDamagedControlLogAlone(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.Registered(0)
		r.StopAll()
		dir := filepath.Join(r.Configs[0].Dir, "groups", "1")
		r.Check(flipLog(t, dir))
		left := names(t, filepath.Dir(dir))
		ctx, cancel := context.WithTimeout(r.Ctx, 2*time.Second)
		defer cancel()
		c := r.Configs[0]
		c.Wait = ctx
		n, err := broker.Open(c)
		if err == nil {
			t.Fatal("it was opened", n.Close())
		}
		for _, text := range []string{"is corrupt at byte", "have not given it up", "nothing was moved or changed"} {
			if !strings.Contains(err.Error(), text) {
				t.Errorf("%q is not in %v", text, err)
			}
		}
		if now := names(t, filepath.Dir(dir)); !slices.Equal(now, left) {
			t.Errorf("%v became %v", left, now)
		}
		r.Start(1, 2)
		r.Configs[0].Wait = r.Ctx
		r.Start(0) // the two others are a majority, and agree
		if now := names(t, filepath.Dir(dir)); len(now) != len(left)+1 {
			t.Errorf("%v became %v", left, now)
		}
	})
}

// The node files name only the first node. Its control log is damaged twice.
func TestGrownClusterRebuildsItsControlLogs(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1)
		r.MakeQueue("one", rig.On("n1"))
		r.Join("n2")
		r.Join("n3")
		r.AwaitVoters(3)
		r.MakeQueue("three", control.QueueSpec{Replicas: 3})
		r.PublishOne(r.Client(0), "one", "p", []byte("kept"))
		for _, damaged := range []int{0, 0, 1} {
			before := memberOf(r, damaged)
			r.Stop(damaged)
			r.Check(flipLog(t, filepath.Join(r.Configs[damaged].Dir, "groups", "1")))
			r.Configs[damaged].Wait = r.Ctx
			r.Start(damaged)
			if memberOf(r, damaged) == before {
				t.Fatalf("node %d has kept its replica", damaged)
			}
			r.AwaitVoters(3)
		}
		if got := r.Consume(r.Client(0), "one", 1); got[0] != "kept" {
			t.Errorf("got %q", got)
		}
	})
}
