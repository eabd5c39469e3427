//go:build full

package storage_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

const ringBytes = 4 << 20

// redoRig is a cluster on memory disks whose nodes have a redo file. Its queues have a replica on every node.
type redoRig struct {
	*rig.Cluster
	network *relay.Network
	disks   []*memfs.FS
	said    []*rig.LogCapture // since the last crash
	client  *client.Client
	sent    map[string]int // messages, by queue
}

func newRedoRig(t *testing.T, nodes int, queues ...string) *redoRig {
	r := &redoRig{sent: map[string]int{}}
	relayed := inprocess.Relay(inprocess.New(t, nodes, inprocess.AdminPort, func(c *broker.Config) {
		disk := memfs.New()
		rig.Must(t, fsync.MkdirAll(disk, filepath.Dir(c.Dir)))
		r.disks = append(r.disks, disk)
		r.said = append(r.said, new(rig.LogCapture))
		rig.OnFiles(c, disk)
		c.Redo = true
		testhook.Of(c).RedoBytes = ringBytes
	}))
	r.Cluster = &rig.Cluster{Cluster: relayed.Cluster}
	r.network = relayed.Network
	r.start()
	r.AwaitNewestVersion()
	for _, q := range queues {
		r.MakeQueue(q, control.QueueSpec{Replicas: nodes, Placement: control.PlacementSpec{PreferredLeader: "n1"}})
	}
	return r
}

func (r *redoRig) start() {
	for i := range r.said {
		r.said[i] = new(rig.LogCapture)
		r.said[i].Attach(&r.Configs[i])
	}
	r.StartAll()
	r.client = r.Client()
}

// send publishes the next message of each queue, and waits until every node has confirmed it as flushed.
func (r *redoRig) send(queues ...string) {
	r.T.Helper()
	want := rig.Flushed
	if len(r.Nodes) > 1 {
		want = wire.Replicated(uint32(len(r.Nodes)), wire.Flushed)
	}
	for _, q := range queues {
		p := r.Producer(r.client, q, client.ProducerOptions{ID: "p", Want: want, Patience: inprocess.Timeout})
		r.Publish(p, client.Message{Bytes: fmt.Append(nil, "message ", r.sent[q]), Within: time.Minute})
		r.Check(p.Close(r.Ctx))
		r.sent[q]++
	}
}

func (r *redoRig) ring(node int) fsync.Stats { return rig.PartsOf(r.Nodes[node]).Flusher.Stats() }

// fillRings sends messages until the last ones of the queues are durable only in the rings.
func (r *redoRig) fillRings(queues ...string) {
	r.T.Helper()
	for range 4 { // a log adds records once the list names it
		r.send(queues...)
		time.Sleep(350 * time.Millisecond)
	}
	r.send(queues...)
	r.send(queues...)
	for i := range r.Nodes {
		if s := r.ring(i); s.RedoRounds == 0 || s.RedoLogs < len(queues) {
			r.T.Fatalf("n%d has made %d rounds of the ring, which has the records of %d logs", i+1, s.RedoRounds, s.RedoLogs)
		}
	}
}

// holdTail keeps two queues of n3 busy, because a log that rests for a second is flushed in place. stop checks that
// the ring of n3 still has all records since the call, so that a replay meets them.
func (r *redoRig) holdTail() (stop func()) {
	var loads []func() int
	for _, q := range []string{"busy1", "busy2"} {
		r.MakeQueue(q, rig.On("n3"))
		p := r.Producer(r.client, q, client.ProducerOptions{ID: "p", Want: rig.Flushed})
		loads = append(loads, r.KeepPublishing(p, 0, func(client.Result) { time.Sleep(300 * time.Millisecond) }))
	}
	r.Until("both have records", func() bool { return r.ring(2).RedoLogs == 2 })
	began := time.Now()
	return func() {
		r.T.Helper()
		for _, end := range loads {
			end()
		}
		if age := r.ring(2).RedoAge; age < time.Since(began) {
			r.T.Errorf("the ring has the records of only %v of the last %v", age, time.Since(began))
		}
	}
}

// crash stops all nodes, and leaves their disks as end leaves them at this moment.
func (r *redoRig) crash(end func(*memfs.FS)) {
	r.client.Close()
	synctest.Wait()
	for i, disk := range r.disks {
		r.disks[i] = disk.Clone()
		end(r.disks[i])
		rig.OnFiles(&r.Configs[i], r.disks[i])
	}
	r.StopAll()
}

func cutPower(disk *memfs.FS) { disk.PowerCut(memfs.KeepNone, nil) }

func (r *redoRig) ringPath(node int) string {
	return filepath.Join(r.Configs[node].Dir, "redo", "ring")
}

// wantEvent checks that the stores of some nodes have reported an event since the last crash.
func (r *redoRig) wantEvent(kind string, nodes ...int) {
	r.T.Helper()
	for _, i := range nodes {
		if len(r.said[i].With("store: "+kind)) == 0 {
			r.T.Errorf("n%d has not reported %s:\n%s", i+1, kind, r.said[i])
		}
	}
}

// wantOnDisks checks that the survey of a quorum recovery finds so many messages of each queue on every stopped node.
func (r *redoRig) wantOnDisks(messages map[string]int) {
	r.T.Helper()
	for _, c := range r.Configs {
		r.Check(os.MkdirAll(c.Dir, 0o700)) // the boot id comes from the real directory
	}
	found := 0
	for _, q := range planOf(r.T.(*testing.T), r.Configs...).Queues {
		want, listed := messages[strings.TrimPrefix(q.Name, "queue/")]
		for _, c := range q.Copies {
			if listed && c.Messages == uint64(want) && c.Damage == "" {
				found++
			} else if listed {
				r.T.Errorf("%s: the survey has %+v, want %d messages", q.Name, c, want)
			}
		}
	}
	if found != len(messages)*len(r.Configs) {
		r.T.Errorf("the survey has only %d whole copies", found)
	}
}

// wantWhole checks that the queues take another message, deliver all, and report no loss.
func (r *redoRig) wantWhole(queues ...string) {
	r.T.Helper()
	r.send(queues...)
	for _, q := range queues {
		r.ConsumeNumbered(r.client, q, r.sent[q])
	}
	r.AwaitStatus(0, "a healthy cluster without a notice", func(s status.ClusterStatus) bool {
		return s.Healthy && len(s.Notices) == 0
	})
}

// A power cut of all nodes loses nothing that their rings have confirmed. One queue was purged while it had records,
// and one was deleted and created again.
func TestRedoOutlastsABlackout(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRedoRig(t, 3, "a", "b", "purged", "deleted")
		stop := r.holdTail()
		r.fillRings("a", "b", "purged", "deleted")
		_, err := r.Admin(0).Purge(r.Ctx, "purged", false)
		r.Check(err)
		r.Change(rig.Remove("deleted", 0))
		r.AwaitGone("deleted")
		r.MakeQueue("deleted", control.QueueSpec{Replicas: 3})
		r.sent["purged"] = 0
		r.sent["deleted"] = 0
		r.fillRings("a", "b", "purged", "deleted")
		stop()
		r.crash(cutPower)
		r.wantOnDisks(r.sent)
		r.start()
		r.wantEvent("redo_replayed", 0, 1, 2)
		r.wantWhole("a", "b", "purged", "deleted")
	})
}

// While a queue has records in the rings, two replicas trim their logs, and the third installs their snapshot.
func TestRedoOutlastsATrimAndAnInstall(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRedoRig(t, 3, "a", "q")
		stop := r.holdTail()
		r.fillRings("a", "q")
		logOf := func(node int) status.Group {
			groups := r.Nodes[node].Local().Groups
			return groups[slices.IndexFunc(groups, func(g status.Group) bool { return g.Queue == "q" })]
		}
		r.network.Set(relay.Faults{Cut: relay.Isolate(2, true)})
		r.Until("n1 stops sending to n3", func() bool { return rig.HasLinkDown(r.Nodes[0]) })
		behind := logOf(2).Written
		bulk := make([]byte, 16<<20+1) // enough for a snapshot
		p := r.Producer(r.client, "q", client.ProducerOptions{Want: rig.Flushed})
		r.Publish(p, client.Message{Body: bytes.NewReader(bulk), Length: int64(len(bulk))})
		r.Consume(r.client, "q", r.sent["q"]+1)
		r.Until("the leader has trimmed its log", func() bool { return logOf(0).First > behind+1 })
		r.network.Set(relay.Faults{})
		r.Until("n3 has caught up", func() bool { return logOf(2).Applied == logOf(0).Applied })
		if len(r.said[2].With("snapshot_installed")) == 0 {
			t.Errorf("n3 has installed no snapshot: %+v\n%s", logOf(2), r.said[2])
		}
		r.sent["q"] = 0
		r.fillRings("a", "q")
		stop()
		r.crash(cutPower)
		r.wantOnDisks(r.sent)
		r.start()
		r.wantEvent("redo_replayed", 0, 1, 2)
		r.wantWhole("a", "q")
	})
}

// ringHarms are what a start cannot correct.
var ringHarms = map[string]func(disk *memfs.FS, ring string) error{
	"missing": (*memfs.FS).Remove,
	"damaged": func(disk *memfs.FS, ring string) error {
		return disk.Corrupt(ring, 0, ringBytes, func(p []byte) { clear(p) })
	},
}

// loseRing cuts the power of all nodes, harms the ring of the first, and starts them. The queues a and b have records,
// and the queue idle has had none for minutes.
func loseRing(t *testing.T, nodes int, harm func(*memfs.FS, string) error) *redoRig {
	r := newRedoRig(t, nodes, "a", "b", "idle")
	r.fillRings("a", "b", "idle")
	time.Sleep(2 * time.Minute)
	r.fillRings("a", "b")
	r.crash(cutPower)
	r.Check(harm(r.disks[0], r.ringPath(0)))
	r.start()
	r.wantEvent("redo_damaged", 0)
	return r
}

// The replicas that may depend on a lost ring copy what they lack from their peers. No other replica recovers.
func TestLostRingHeals(t *testing.T) {
	t.Parallel()
	for name, harm := range ringHarms {
		virtual.Run(t, name, func(t *testing.T) {
			r := loseRing(t, 3, harm)
			r.Until("n1 has recovered", func() bool { return len(r.said[0].With("all replicas have recovered")) > 0 })
			if len(r.said[0].With("all replicas have recovered", " replicas=2 ")) == 0 {
				t.Errorf("want two recovered replicas: %q", r.said[0].With("recover"))
			}
			r.send("a", "b", "idle")
			r.crash(cutPower)
			r.wantOnDisks(r.sent)
			r.start()
			r.wantWhole("a", "b", "idle")
		})
	}
}

// On a single node, each queue that may depend on a lost ring reports a data-loss event, and goes on.
func TestLostRingOfOneNodeIsReported(t *testing.T) {
	t.Parallel()
	for name, harm := range ringHarms {
		virtual.Run(t, name, func(t *testing.T) {
			r := loseRing(t, 1, harm)
			var notices []status.Notice
			r.AwaitStatus(0, "the data-loss events", func(s status.ClusterStatus) bool {
				notices = s.Notices
				return s.Healthy && len(notices) == 2
			})
			for i, q := range []string{"a", "b"} {
				n, kept := notices[i], int(r.Live(q).In)
				if n.Object != "queue/"+q || n.Reason != status.ReasonDataLoss || !strings.Contains(n.Message, "redo file") ||
					!strings.Contains(n.Message, fmt.Sprintf("from offset %d on", kept)) || kept >= r.sent[q] {
					t.Errorf("%s has kept %d of %d messages, and the notice is %+v", q, kept, r.sent[q], n)
				}
				r.sent[q] = kept
			}
			r.send("a", "b", "idle")
			for q, n := range r.sent {
				r.ConsumeNumbered(r.client, q, n)
			}
			if lines := r.said[0].With("redo_damaged", "empty directory"); len(lines) > 0 {
				t.Errorf("the operator is told to give up the only disk: %q", lines)
			}
		})
	}
}

// A node that has crashed with the setting starts without it, replays the ring and removes it.
func TestRedoIsTurnedOffAfterACrash(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*memfs.FS){"kill": (*memfs.FS).Kill, "power cut": cutPower} {
		virtual.Run(t, name, func(t *testing.T) {
			r := newRedoRig(t, 1, "a", "b")
			r.fillRings("a", "b")
			r.crash(end)
			r.Configs[0].Redo = false
			r.start()
			r.wantEvent("redo_replayed", 0)
			if slices.Contains(r.disks[0].Files(), r.ringPath(0)) {
				t.Error("the ring is still there")
			}
			r.crash(cutPower)
			r.start()
			r.wantWhole("a", "b")
		})
	}
}
