//go:build full

package storage_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// blackoutRig is a cluster on memory disks with the written queue q, and a producer with an id.
type blackoutRig struct {
	*rig.Cluster
	disks  []*memfs.FS
	client *client.Client
	p      *client.Producer
	sent   uint64 // messages; each has the offset below its sequence
}

func newBlackoutRig(t *testing.T) *blackoutRig { return newBlackoutRigOf(t, 3) }

// newBlackoutRigOf places q on the first three of the nodes.
func newBlackoutRigOf(t *testing.T, nodes int) *blackoutRig {
	r := new(blackoutRig)
	r.Cluster = rig.NewCluster(t, nodes, func(c *broker.Config) {
		disk := memfs.New()
		rig.Must(t, fsync.MkdirAll(disk, filepath.Dir(c.Dir)))
		r.disks = append(r.disks, disk)
		rig.OnFiles(c, disk)
		c.Admin, c.FlushInterval = "127.0.0.1:0", time.Minute
	})
	r.AwaitNewestVersion()
	spec := control.QueueSpec{Replicas: 3, Durability: control.Written}
	if nodes > 3 {
		spec.Placement.Nodes = []string{"n1", "n2", "n3"}
	}
	r.MakeQueue("q", spec)
	r.client = r.Client()
	r.p = r.Producer(r.client, "q", client.ProducerOptions{
		ID: "p", Want: wire.Stored(wire.Written), Patience: inprocess.Timeout,
	})
	return r
}

func (r *blackoutRig) send(want wire.Want) client.Result {
	r.T.Helper()
	m := client.Message{Bytes: fmt.Append(nil, "message ", r.sent), Want: want, Within: time.Minute}
	res, err := r.p.Publish(r.Ctx, m)
	if err != nil || res.Outcome != client.OK || want.Replicas > 1 && res.Evidence != want {
		r.T.Fatalf("message %d: %+v, %v", r.sent, res, err)
	}
	r.sent++
	return res
}

// logEnds describes the ends of all logs, and reports whether every replica of q has several unflushed entries.
func (r *blackoutRig) logEnds() (ends string, unflushed bool) {
	unflushed = true
	for _, n := range r.Nodes {
		if n == nil {
			continue
		}
		for _, g := range n.Local().Groups {
			ends += fmt.Sprintln(g.ID, g.Term, g.Written, g.Flushed)
			unflushed = unflushed && (g.Queue == "" || g.Written >= g.Flushed+12)
		}
	}
	return ends, unflushed
}

// blackout stops all nodes, and leaves their disks as a power cut does at a moment with confirmed, unflushed messages.
func (r *blackoutRig) blackout() {
	r.blackoutAfter(func() { r.send(wire.Replicated(3, wire.Written)) })
}

// blackoutAfter is blackout with another load, of which step adds one message. Only the first three disks lose writes.
func (r *blackoutRig) blackoutAfter(step func()) {
	for {
		step()
		before, unflushed := r.logEnds()
		if !unflushed {
			continue
		}
		images := make([]*memfs.FS, len(r.disks))
		for i, disk := range r.disks {
			image := disk.Clone()
			images[i] = image
			if i < 3 {
				image.PowerCut(memfs.KeepNone, nil)
			} else {
				image.PowerCut(memfs.KeepAll, nil)
			}
			rig.OnFiles(&r.Configs[i], image)
		}
		if after, _ := r.logEnds(); after == before {
			r.disks = images // for the next blackout
			break
		}
	}
	r.StopAll()
}

// awaitMissingVoter waits until the status says that q waits for n3.
func (r *blackoutRig) awaitMissingVoter() {
	r.T.Helper()
	r.AwaitStatus(0, "the missing voter", func(s status.ClusterStatus) bool {
		return !s.Healthy && slices.ContainsFunc(s.Groups, func(g status.GroupState) bool {
			return g.Health == status.Unavailable && strings.Contains(g.Why, "on n1, n2 may have lost") &&
				strings.HasSuffix(g.Why, "waits for n3") && strings.Contains(g.Remedy, "`weida quorum recover queue/q`")
		})
	})
}

// After a blackout the queue waits for every voter. It then reports the loss and is healthy, and its producer goes on.
func TestBlackoutIsReported(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		r.blackout()
		confirmed := r.sent
		r.Start(0, 1)
		r.awaitMissingVoter()
		hasMetric := func(line string) bool { return strings.Contains(r.Metrics(0), "\n"+line+"\n") }
		if !hasMetric("weida_replicas_recovering 1") {
			t.Error("the metrics have no recovering replica")
		}
		r.Until("the quorum's description names the recovery", func() bool {
			q, err := r.Admin(0).DescribeQuorum(r.Ctx, "queue/q")
			return err == nil && bytes.Contains(q.JSON, []byte("recovering (2) wait for all voters"))
		})
		if text := (&wire.Error{Code: wire.NoQuorum}).Error(); !strings.Contains(text, "`weida status`") {
			t.Errorf("a publish is told only: %s", text)
		}
		r.Start(2)

		res := r.send(wire.Replicated(3, wire.Written))
		if res.Offset == 0 || res.Offset >= confirmed || r.p.Forgotten() != res.Offset+1 {
			t.Fatalf("after %d confirmed messages: %+v, forgotten from sequence %d", confirmed, res, r.p.Forgotten())
		}
		r.AwaitStatus(0, "a healthy cluster with a notice", func(s status.ClusterStatus) bool {
			return s.Healthy && len(s.Notices) == 1 && s.Notices[0].Reason == status.ReasonDataLoss &&
				strings.Contains(s.Notices[0].Message, fmt.Sprintf("from offset %d on", res.Offset))
		})
		var live *status.Live
		r.Until("the leader answers", func() bool {
			live = r.Reported()
			return live != nil
		})
		d := live.DataLoss
		if d == nil || d.Count != 1 || d.Events[0].FromOffset != res.Offset || d.Events[0].Term > res.Term {
			t.Errorf("the events are %+v, and the next message was %+v", d, res)
		}
		if hasMetric("weida_data_loss_last_timestamp_seconds 0") || !hasMetric("weida_replicas_recovering 0") {
			t.Error("the metrics have no event, or still have a recovering replica")
		}
		got := r.Consume(r.client, "q", int(res.Offset)+1)
		if got[0] != "message 0" || got[res.Offset] != fmt.Sprint("message ", confirmed) {
			t.Errorf("the queue holds %q", got)
		}
	})
}

// If a voter never returns from a blackout, the operator continues the queue although a majority is running.
func TestRecoverAfterBlackout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		r.blackout()
		r.Start(0, 1)
		r.awaitMissingVoter()
		var plan *status.RecoverResponse
		r.Until("the queue is recovered", func() bool {
			var err error
			plan, err = r.Admin(0).Recover(r.Ctx, status.RecoverRequest{Group: "queue/q"}, true)
			if strings.Contains(fmt.Sprint(plan, err), "needs no recovery") {
				t.Fatal(plan, err)
			}
			if err != nil || plan.Empty {
				return false // the control group has no leader yet
			}
			_, err = r.Admin(0).Recover(r.Ctx, status.RecoverRequest{Group: "queue/q", Plan: plan.Plan}, false)
			refusal, refused := errors.AsType[*adminclient.Error](err)
			return err == nil || refused && refusal.Status >= http.StatusInternalServerError && r.recovered()
		})
		res := r.send(wire.Stored(wire.Written)) // the queue has one replica at first
		got := r.Consume(r.client, "q", int(res.Offset)+1)
		if got[0] != "message 0" || got[res.Offset] != fmt.Sprint("message ", r.sent-1) {
			t.Errorf("the queue holds %q", got)
		}
		r.AwaitStatus(0, "the data-loss event", func(s status.ClusterStatus) bool {
			return slices.ContainsFunc(s.Notices, func(n status.Notice) bool {
				return n.Reason == status.ReasonDataLoss && strings.Contains(n.Message, fmt.Sprintf("offset %d on", res.Offset))
			})
		})
		for _, x := range plan.Replicas {
			if x.Node == plan.Keep && x.NextOffset > res.Offset {
				t.Errorf("the plan loses from offset %d on, but the queue continued at %d", x.NextOffset, res.Offset)
			}
		}
		r.Until("the alert's metric is set", func() bool {
			return regexp.MustCompile(`\nweida_data_loss_last_timestamp_seconds [1-9]`).MatchString(r.Metrics(0) + r.Metrics(1))
		})
		r.Until("a publish that wants two replicas is stored on one", func() bool { // no node is spare
			m := client.Message{Want: wire.Replicated(2, wire.Written), Within: 100 * time.Millisecond}
			res, _ := r.client.PublishMessage(r.Ctx, "q", m) // the result has the error
			return res.Outcome == client.BelowRequest && res.Err.Code == wire.NotReached && res.Evidence.Replicas == 1
		})
	})
}

// recovered reports whether a recovery of q is committed. It waits for the proposals before it.
func (r *blackoutRig) recovered() bool {
	r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "z", Queue: new(control.QueueSpec)})
	st := r.Nodes[0].Registry().Queues[0].Status
	return len(st.Placement) != 3 || st.Step != ""
}

// A stopped node whose replica would be recovering continues the cluster alone.
func TestRecoverStoppedNodeAfterBlackout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRig(t)
		r.blackout()
		r.client.Close()
		if err := os.Mkdir(r.Configs[0].Dir, 0o700); err != nil { // the boot id comes from the real directory
			t.Fatal(err)
		}
		if _, err := rig.RecoverAlone(r.Configs[0]); err != nil {
			t.Fatal(err)
		}
		serves(r.Cluster, 0)
	})
}
