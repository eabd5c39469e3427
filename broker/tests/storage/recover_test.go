//go:build full

package storage_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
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
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// survivorOf returns a stopped cluster of three whose queue q holds five messages.
func survivorOf(t *testing.T) *rig.Cluster {
	r := rig.NewCluster(t, 3)
	c := r.Client()
	filled(r, c, "q", 5)
	c.Close()
	r.StopAll()
	return r
}

// serves starts the first node, and checks that it is a cluster of its own whose queue q holds the messages.
func serves(r *rig.Cluster, numbers ...int) {
	r.T.Helper()
	r.Start(0)
	defer r.Stop(0)
	r.MakeQueue("new", control.QueueSpec{Replicas: 1})
	c := r.Client(0)
	defer c.Close()
	var want []string
	for _, n := range numbers {
		want = append(want, fmt.Sprint("message ", n))
	}
	if got := r.Consume(c, "q", len(want)); !slices.Equal(got, want) || len(r.Nodes[0].Registry().Nodes) != 1 {
		r.T.Fatalf("it holds %q, want %q, and has the nodes %v", got, want, r.Nodes[0].Registry().Nodes)
	}
}

// releasingFS lets a dead process release its locks, as the kernel does.
type releasingFS struct{ fsync.FS }

func (releasingFS) Lock(name string) (io.Closer, error) { return fsync.OS().Lock(name) }

// A recovery that dies at any change of the disk is completed by the same command, or by a start once it has begun.
func TestRecoveryInterrupted(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := survivorOf(t)
		original, plans, step := r.Configs[0].Dir, make(map[string]bool), 11
		if tier.IsLong() {
			step = 1
		}
		for n, died := 1, true; died; n += step {
			r.Configs[0].Dir = filepath.Join(t.TempDir(), "data")
			rig.CopyDir(t, original, r.Configs[0].Dir)
			c, files := r.Configs[0], faultfs.New(fsync.OS())
			files.Count(faultfs.Changes...)
			files.DieBefore(n)
			rig.OnFiles(&c, releasingFS{files})
			_, err := rig.RecoverAlone(c)
			if died = err != nil; died && !errors.Is(err, faultfs.ErrDied) {
				t.Fatalf("call %d: %v", n, err)
			}
			if _, err := os.Stat(filepath.Join(c.Dir, "recovered")); err != nil || n%2 == 0 {
				plan, err := rig.RecoverAlone(r.Configs[0])
				if err != nil {
					t.Fatalf("after dying at call %d: %v", n, err)
				}
				plans[plan.ID] = true
			}
			serves(r, 0, 1, 2, 3, 4)
		}
		if len(plans) != 1 {
			t.Errorf("the runs had the plans %v", plans)
		}
	})
}

// A message whose body the survivor lacks is reported and left out.
func TestRecoveryWithoutABody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		c := r.Client()
		p := filled(r, c, "q", 2)
		body := bytes.Repeat([]byte("a large body"), 100_000)
		large := client.Message{
			Body: bytes.NewReader(body), Length: int64(len(body)), Want: wire.Replicated(3, wire.Flushed), Within: time.Minute,
		}
		r.Publish(p, large)
		r.PublishNumbered(p, 3, 1)
		confirmsThree(r, c, "q")
		c.Close()
		r.StopAll()
		r.Flip(0, "a large bodya large body")
		plan, err := rig.RecoverAlone(r.Configs[0])
		r.Check(err)
		if q := plan.Queues[0]; q.Copies[0].Discarded != 1 || !strings.Contains(q.Loss, "1 earlier messages") {
			t.Errorf("the plan is %+v", q)
		}
		serves(r, 0, 1, 3)
	})
}

// Surveys that are damaged, out of date or of another cluster are refused.
func TestRecoveryRefusesSurveys(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		survey := func(c broker.Config) []byte {
			var r broker.Recovery
			rig.Must(t, r.AddDirectory(c))
			b, err := r.Survey(0)
			err = errors.Join(err, r.Close())
			rig.Must(t, err)
			return b
		}
		r, other := survivorOf(t), survivorOf(t)
		old := survey(r.Configs[0])
		r.StartAll()
		r.MakeQueue("later", control.QueueSpec{Replicas: 3})
		r.StopAll()
		for want, b := range map[string][]byte{
			"cut short":          old[:len(old)/2],
			"was edited":         bytes.Replace(old, []byte(`"term": `), []byte(`"term": 1`), 1),
			"damaged or was":     bytes.Replace(old, []byte(`"fenced": {`), []byte(`"fenced": {"keys": ["x"]`), 1),
			"of format 2":        bytes.Replace(old, []byte(`"format": 1`), []byte(`"format": 2`), 1),
			"has changed since":  old,
			"different clusters": survey(other.Configs[1]),
		} {
			var x broker.Recovery
			err := errors.Join(x.AddDirectory(r.Configs[0]), x.AddSurvey(b))
			if err == nil {
				_, _, err = x.Plan()
			}
			if err = errors.Join(err, x.Close()); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q: %v", want, err)
			}
		}
	})
}

// planOf plans the recovery from the directories of some nodes.
func planOf(t *testing.T, configs ...broker.Config) *broker.RecoveryPlan {
	t.Helper()
	var r broker.Recovery
	var err error
	for _, c := range configs {
		err = errors.Join(err, r.AddDirectory(c))
	}
	plan, _, planErr := r.Plan()
	err = errors.Join(err, planErr, r.Close())
	rig.Must(t, err)
	return plan
}

// Directories that lack files are surveyed as they are, and count only for what they hold.
func TestRecoveryOfIncompleteDirectories(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := survivorOf(t)
		if plan := planOf(t, r.Configs[:2]...); !plan.Majority {
			t.Errorf("two whole directories are no majority: %+v", plan)
		}
		lost, err := filepath.Glob(filepath.Join(r.Configs[1].Dir, "groups", "*", "*.seg"))
		r.Check(err)
		lock := filepath.Join(r.Configs[0].Dir, "LOCK")
		for _, path := range append(lost, lock) {
			r.Check(os.Remove(path))
		}
		plan := planOf(t, r.Configs[:2]...)
		if q := plan.Queues[0]; plan.Majority || q.Keep != q.Copies[0].Node || q.Copies[1].Damage == "" {
			t.Errorf("the second directory counts without its logs: %+v", plan)
		}
		if _, err := os.Stat(lock); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("planning has created the lock file: %v", err)
		}
		if _, err := rig.RecoverAlone(r.Configs[0]); err != nil {
			t.Fatal(err)
		}
		serves(r, 0, 1, 2, 3, 4)
	})
}

// A queue is recovered in a running cluster, and its node then starts with a registry from before the recovery. The
// queue serves again once the registry has caught up, whether its log was an owner's by then or a new replica's.
func TestRecoveryWithStaleRegistry(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Run(t, "owner", func(t *testing.T) { testStaleRegistry(t, false) })
	virtual.Run(t, "growing", func(t *testing.T) { testStaleRegistry(t, true) })
}

func testStaleRegistry(t *testing.T, grows bool) {
	r := rig.NewCluster(t, 5, inprocess.AdminPort)
	r.AwaitNewestVersion()
	r.MakeQueue("q", rig.On("n1", "n4", "n5"))
	r.Placed("q", rig.AllMade)
	c := r.Client()
	p := r.Producer(c, "q", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
	r.PublishNumbered(p, 0, 3)
	c.Close()
	r.Stop(3, 4, 0)
	controlLog, stale := filepath.Join(r.Configs[0].Dir, "groups", "1"), filepath.Join(r.Dir, "stale")
	rig.CopyDir(t, controlLog, stale)
	r.Start(0)

	// With two of five nodes down, one slow node costs the control group its leader.
	ask := func(id string, dry bool) (plan *status.RecoverResponse, err error) {
		r.Until("the control group has a leader", func() bool {
			plan, err = r.Admin(1).Recover(r.Ctx, status.RecoverRequest{Group: "queue/q", Plan: id}, dry)
			return !strings.Contains(fmt.Sprint(err), "control group has no leader")
		})
		return plan, err
	}
	var plan *status.RecoverResponse
	r.Until("the dry run names the survivor", func() bool {
		plan, _ = ask("", true) // it is refused until the others count as lost
		return plan != nil && plan.Keep == "n1"
	})
	wantStep := control.Adding
	if !grows {
		wantStep = control.Steady
		r.ApplyQueue("q", rig.On("n1"))
		r.Until("the queue begins to shrink", func() bool { return r.Nodes[1].Registry().Queues[0].Status.Step != wantStep })
		var err error
		plan, err = ask("", true)
		r.Check(err)
	}
	for wrong, status := range map[string]int{"": http.StatusBadRequest, "another": http.StatusConflict} {
		if _, err := ask(wrong, false); !rig.RefusedAs(err, status) {
			t.Fatalf("the plan %q: %v, want status %d", wrong, err, status)
		}
	}
	_, err := ask(plan.Plan, false)
	r.Check(err)
	r.Until("the node has taken the log over", func() bool {
		st := r.Nodes[1].Registry().Queues[0].Status
		return st.Step == wantStep && (grows || len(st.Placement) == 1)
	})
	r.StopAll()
	// This stands for a power cut after which the node does not know that its last entries were committed.
	r.Check(errors.Join(os.RemoveAll(controlLog), os.Rename(stale, controlLog)))
	r.Start(0)
	if groups := r.Nodes[0].Local().Groups; !grows && len(groups) != 1 {
		t.Errorf("the owner's log is open as the replica that was given up: %+v", groups)
	}
	r.Start(1, 2)
	if got := r.Consume(r.Client(), "q", 3); !slices.Equal(got, []string{"message 0", "message 1", "message 2"}) {
		t.Errorf("the queue holds %q", got)
	}
}
