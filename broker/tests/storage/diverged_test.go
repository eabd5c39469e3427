//go:build full

package storage_test

import (
	"errors"
	"fmt"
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
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// divergeN1 leaves n1 as the only replica of "q" that has the last 40 of 45 confirmed messages: n2's replica is
// restored from a copy, and elects a leader with n3, which was down. It returns the directory of n1's replica.
// With withControl, the same happens to the control log.
func divergeN1(r *rig.Cluster, withControl bool) string {
	r.T.Helper()
	dir := outvoteN1(r, withControl, func() {})
	r.Start(0)
	return dir
}

// outvoteN1 is divergeN1 without the last start of n1. It calls last just before n1 and n2 stop.
func outvoteN1(r *rig.Cluster, withControl bool, last func()) string {
	r.T.Helper()
	r.LedBy("q", 0)
	r.Placed("q", rig.AllMade)
	publish := func(id string, n int, copies uint32) {
		c := r.Client()
		defer c.Close()
		p := r.Producer(c, "q", client.ProducerOptions{ID: id, Want: wire.Replicated(copies, wire.Flushed)})
		r.PublishNumbered(p, 0, n)
	}
	publish("before", 5, 3)
	group := filepath.Join("groups", fmt.Sprint(r.Nodes[0].Registry().Queues[0].Metadata.UID))
	groups := []string{group}
	if withControl {
		groups = append(groups, filepath.Join("groups", "1"))
	}
	r.Stop(1)
	for _, g := range groups {
		r.Check(os.CopyFS(filepath.Join(r.Dir, "backup", g), os.DirFS(filepath.Join(r.Configs[1].Dir, g))))
	}
	r.Start(1)
	// An election now would begin a term that the backup lacks, and that n2 and n3 would begin again.
	r.AwaitStatus(0, "n2 follows again", func(s status.ClusterStatus) bool { return s.Healthy })
	r.Stop(2)
	publish("lost", 40, 2)
	for i := 0; withControl && i < 5; i++ {
		r.MakeExchange(fmt.Sprint("lost", i), control.ExchangeFanout)
	}
	last()
	r.Stop(1) // first, so that n1 hands its leadership to nobody
	r.Stop(0)
	for _, g := range groups {
		restored := filepath.Join(r.Configs[1].Dir, g)
		r.Check(errors.Join(os.RemoveAll(restored), os.Rename(filepath.Join(r.Dir, "backup", g), restored)))
	}
	r.Start(1, 2)
	publish("after", 3, 2)
	return filepath.Join(r.Configs[0].Dir, group)
}

// A diverged replica is named with what was lost, also after a restart. Its files stay until the operator moves them.
func TestDivergedReplicaIsReportedAndKept(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, func(c *broker.Config) {
			c.Admin = "127.0.0.1:0"
			rig.ShortTimeouts(c)
			c.Consensus.Election, c.Consensus.Heartbeat = 600*time.Millisecond, 100*time.Millisecond
		})
		dir := divergeN1(r, false)
		says := func(text string) bool {
			return strings.Contains(text, "on n1 has diverged") && strings.Contains(text, dir) &&
				strings.Contains(text, "at least 40 confirmed messages (offsets 5 to 44)")
		}
		for range 2 {
			r.AwaitStatus(1, "the divergence", func(s status.ClusterStatus) bool {
				return !s.Healthy && slices.ContainsFunc(s.Groups, func(g status.GroupState) bool {
					return g.Group == "queue/q" && says(g.Why+g.Remedy)
				})
			})
			r.Until("the queue has the condition", func() bool {
				q, err := r.Admin(2).Queue(r.Ctx, "q")
				_, missing := os.Stat(filepath.Join(r.Configs[0].Dir, "diverged"))
				return err == nil && missing == nil && slices.ContainsFunc(q.Status.Conditions, func(c control.Condition) bool {
					return c.Reason == "Diverged" && says(c.Message)
				})
			})
			r.Restart(0)
		}
		c := r.Client(0)
		defer c.Close()
		p := r.Producer(c, "q", client.ProducerOptions{ID: "via n1", Want: wire.Stored(wire.Flushed)})
		r.PublishNumbered(p, 0, 1)
		if groups := r.Nodes[0].Local().Groups; len(groups) != 1 {
			t.Errorf("the diverged replica was opened again, and a snapshot could overwrite it: %+v", groups)
		}
		r.Stop(0)
		if text := fmt.Sprint(r.StatusOf(1).Notices); !says(text) {
			t.Errorf("while the node is stopped, the notices are %s", text)
		}
		r.Check(os.Rename(dir, filepath.Join(r.Dir, "kept")))
		r.Start(0)
		r.AwaitStatus(1, "a new replica", func(s status.ClusterStatus) bool {
			return slices.ContainsFunc(s.Groups, func(g status.GroupState) bool {
				return g.Group == "queue/q" && g.Health == status.Healthy
			})
		})
	})
}

// A diverged replica that is taken out of the queue is set aside, not removed.
func TestDivergedReplicaIsSetAside(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, func(c *broker.Config) {
			c.Admin = "127.0.0.1:0"
			rig.ShortTimeouts(c)
			c.Consensus.Election, c.Consensus.Heartbeat = 600*time.Millisecond, 100*time.Millisecond
		})
		dir := divergeN1(r, false)
		r.Until("the replica halts", func() bool {
			return slices.ContainsFunc(r.Nodes[0].Local().Diverged, func(d status.Divergence) bool { return d.Dir == dir })
		})
		r.MakeQueue("q", rig.On("n2"))
		r.Until("the replica is gone", func() bool {
			_, err := os.Stat(dir)
			return err != nil
		})
		r.Stop(0)
		if kept, err := filepath.Glob(dir + "?*/*"); err != nil || len(kept) == 0 {
			t.Errorf("nothing is left of %s: %v", dir, err)
		}
	})
}

// The node exits because its control log has diverged too. Its peers report the loss, also after their restart.
func TestNodeWithTheLastCopyTellsItsPeersWhyItExits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		dir := divergeN1(r, true)
		r.Until("n1 leaves", func() bool { return r.Nodes[0].DisplacedBy() != nil })
		r.Stop(0)
		replace := func(query string) (int, string) {
			key := r.Identity("new").Fingerprint()
			return r.Request(1, "POST", "/v1/nodes/n1/replace"+query, fmt.Sprintf(`{"spec":{"fingerprint":"%v"}}`, key))
		}
		for range 2 {
			time.Sleep(10 * time.Second)
			text := fmt.Sprintf("%+v", r.StatusOf(1))
			if !strings.Contains(text, "at least 40 confirmed messages (offsets 5 to 44)") || !strings.Contains(text, dir) ||
				!strings.Contains(text, "it has exited") || strings.Contains(text, "node replace") {
				t.Errorf("the status is %s", text)
			}
			if code, answer := replace(""); code != http.StatusConflict || !strings.Contains(answer, "--force") {
				t.Fatalf("the replacement gives %d %s", code, answer)
			}
			r.Stop(1, 2)
			r.Start(1, 2)
		}
		time.Sleep(10 * time.Second)
		if code, answer := replace("?force=1"); code != http.StatusOK {
			t.Fatalf("with consent, the replacement gives %d %s", code, answer)
		}
		if text := fmt.Sprintf("%+v", r.StatusOf(1).Notices); strings.Contains(text, "it has exited") {
			t.Errorf("after the replacement, the notices are %s", text)
		}
	})
}

const lossOfN1 = "at least 40 confirmed messages (offsets 5 to 44)"

// The node says nothing at its end, as in a crash. With a diverged control log, that ends its second start.
func TestLossStaysNamedAfterTheNodeWithTheLastCopyCrashes(t *testing.T) {
	t.Parallel()
	for name, withControl := range map[string]bool{"a queue": false, "the control log too": true} {
		virtual.Run(t, name, func(t *testing.T) {
			relayed := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort))
			relayed.StartAll()
			r := &rig.Cluster{Cluster: relayed.Cluster}
			r.AwaitNewestVersion()
			dir := divergeN1(r, withControl)
			time.Sleep(10 * time.Second)
			r.Restart(0)
			time.Sleep(time.Second)
			relayed.Network.Set(relay.Faults{Cut: relay.Isolate(0, true)})
			r.Stop(0)
			relayed.Network.Set(relay.Faults{})
			r.Stop(1, 2)
			r.Start(1, 2)
			replace := func() (int, string) {
				time.Sleep(10 * time.Second)
				body := fmt.Sprintf(`{"spec":{"fingerprint":"%v"}}`, r.Identity("new").Fingerprint())
				return r.Request(1, "POST", "/v1/nodes/n1/replace", body)
			}
			if code, answer := replace(); code != http.StatusConflict || !strings.Contains(answer, "--force") {
				t.Fatalf("the replacement gives %d %s", code, answer)
			}
			text := fmt.Sprintf("%+v", r.StatusOf(1))
			if !strings.Contains(text, lossOfN1) || strings.Contains(text, "it has exited") ||
				strings.Contains(text, "node replace") || strings.Contains(text, "changes of resources") != withControl {
				t.Errorf("the status is %s", text)
			}

			r.Check(os.RemoveAll(dir))
			if withControl {
				r.Check(os.RemoveAll(filepath.Join(filepath.Dir(dir), "1")))
			}
			r.Start(0)
			r.AwaitStatus(1, "new replicas", func(s status.ClusterStatus) bool { return s.Healthy })
			time.Sleep(time.Second)
			r.Stop(0)
			if code, answer := replace(); code != http.StatusOK {
				t.Errorf("without a diverged replica, the replacement gives %d %s", code, answer)
			}
		})
	}
}

// Each wake of a dormant queue begins a term, and its leader remembers only the last few.
func TestLossOfADormantQueueHasItsOffsets(t *testing.T) {
	t.Parallel()
	for _, wakes := range []int{0, 4} {
		virtual.Run(t, fmt.Sprint(wakes, " wakes"), func(t *testing.T) {
			r := rig.NewCluster(t, 3, inprocess.AdminPort, closesSoon)
			r.AwaitNewestVersion()
			outvoteN1(r, false, func() {})
			rest := func() { r.Until("q is dormant", func() bool { return rig.ReplicaOf(r.Nodes[1], "q") == nil }) }
			for range wakes {
				time.Sleep(time.Minute)
				rest()
				c := r.Client(1)
				k := r.Consumer(c, "q", client.ConsumerOptions{Limit: 1})
				time.Sleep(time.Second)
				k.Close()
				c.Close()
			}
			wantLoss := func(when string) {
				if text := fmt.Sprintf("%+v", r.StatusOf(1)); !strings.Contains(text, lossOfN1) {
					t.Errorf("%s, the status is %s", when, text)
				}
			}
			r.Start(0)
			time.Sleep(10 * time.Second)
			wantLoss("while n1 runs")
			r.Stop(0)
			time.Sleep(3 * time.Minute)
			wantLoss("after a rest without n1")
			if rig.ReplicaOf(r.Nodes[1], "q") == nil {
				t.Error("q is dormant, and its brief reports have no terms")
			}
			r.Stop(2)
			time.Sleep(10 * time.Second)
			wantLoss("without a leader")
		})
	}
}

// After a crash, the replica of a forgotten queue never learns that its last entries are committed.
func TestExitCountsTheUnappliedMessagesOfAForgottenQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		crashed := t.TempDir()
		var dir string
		outvoteN1(r, true, func() {
			r.MakeQueue("new", control.QueueSpec{Replicas: 3})
			c := r.Client()
			defer c.Close()
			r.PublishNumbered(r.Producer(c, "new", client.ProducerOptions{Want: wire.Replicated(2, wire.Flushed)}), 0, 7)
			dir = r.GroupDir(0, "new")
			rig.CopyDir(t, dir, crashed)
		})
		r.Check(os.RemoveAll(dir))
		rig.CopyDir(t, crashed, dir)
		r.Start(0)
		r.Until("n1 leaves", func() bool { return r.Nodes[0].DisplacedBy() != nil })
		r.Stop(0)
		time.Sleep(10 * time.Second)
		want := fmt.Sprintf(`"new" in groups/%s with up to 7 messages`, filepath.Base(dir))
		if text := fmt.Sprint(r.StatusOf(1).Notices); !strings.Contains(text, want) {
			t.Errorf("the notices are %s", text)
		}
	})
}
