//go:build full

package storage_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// written is the length of a file up to its last byte that is not zero.
func written(t *testing.T, path string) (b []byte, n int) {
	t.Helper()
	b, err := os.ReadFile(path)
	rig.Must(t, err)
	return b, len(bytes.TrimRight(b, "\x00"))
}

// rot turns one byte of every so many of a file, from one on.
func rot(t *testing.T, path string, from, every int) {
	t.Helper()
	b, _ := written(t, path)
	for i := from; i < len(b); i += every {
		b[i] ^= 0x10
	}
	rig.Must(t, os.WriteFile(path, b, 0o600))
}

// corruptions are the damages that a replica's directory can meet.
var corruptions = []struct {
	name string
	led  bool // by the node whose replica it is
	ruin func(t *testing.T, dir string) error
}{
	{"flipped", false, flipLog},
	{"flipped-leader", true, flipLog},
	{"truncated", false, func(t *testing.T, dir string) error {
		_, n := written(t, filepath.Join(dir, "00000001.seg"))
		return os.Truncate(filepath.Join(dir, "00000001.seg"), int64(n/2))
	}},
	{"no-segment", false, func(_ *testing.T, dir string) error { return os.Remove(filepath.Join(dir, "00000001.seg")) }},
	{"no-directory", true, func(_ *testing.T, dir string) error { return os.RemoveAll(dir) }},
	{"manifest", false, func(t *testing.T, dir string) error {
		rot(t, filepath.Join(dir, "manifest"), 70, 512)
		return nil
	}},
	{"hard-state", false, func(t *testing.T, dir string) error {
		rot(t, filepath.Join(dir, "hardstate"), 50, 4096)
		return nil
	}},
	{"snapshot", true, func(t *testing.T, dir string) error {
		list, err := filepath.Glob(filepath.Join(dir, "*.snap"))
		if err == nil && len(list) == 0 {
			err = fmt.Errorf("no snapshot in %s", dir)
		}
		for _, path := range list {
			_, n := written(t, path)
			rot(t, path, n/2, 1<<20)
		}
		return err
	}},
}

// flipLog damages the header of a record in the middle of a log. The log would open around a damaged body.
func flipLog(t *testing.T, dir string) error {
	b, n := written(t, filepath.Join(dir, "00000001.seg"))
	rot(t, filepath.Join(dir, "00000001.seg"), bytes.LastIndex(b[:n/2], []byte("WERC"))+20, 1<<30)
	return nil
}

// names are what lies in a directory; nothing where there is none.
func names(t *testing.T, dir string) (list []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

// A replica with any damaged file is replaced on its node automatically, while the queue keeps serving. Every confirmed
// message ends up on all three nodes. The old files are set aside unchanged, and the damage is logged once (nats-server
// 7549, rabbitmq-server 4251, rabbitmq-server 10808).
func TestDamagedReplicasAreRebuilt(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(rig.LogCapture)
		r := rig.NewCluster(t, 3, rig.ShortTimeouts, rig.Only("n2", said.Attach))
		const damaged, each = 1, 5
		c := r.Client()
		producers := make(map[string]*client.Producer)
		sent := make(map[string]int)
		publish := func(queue string, n int) {
			t.Helper()
			for range n {
				m := client.Message{Bytes: fmt.Appendf(nil, "%s %d", queue, sent[queue])}
				r.Publish(producers[queue], m)
				sent[queue]++
			}
		}
		for _, x := range corruptions {
			lead := "n1"
			if x.led {
				lead = r.Configs[damaged].Name
			}
			r.MakeQueue(x.name, control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: lead}})
			two := wire.Replicated(2, wire.Flushed)
			p := r.Producer(c, x.name, client.ProducerOptions{ID: "p", Want: two})
			producers[x.name] = p
			publish(x.name, each)
		}
		was := make(map[string]control.Replica)
		key := r.Configs[damaged].Identity.Fingerprint().String()
		here := func(rows []control.Replica) *control.Replica {
			i := slices.IndexFunc(rows, func(p control.Replica) bool { return p.Node == key && p.Lost == "" })
			if i < 0 {
				return nil
			}
			return &rows[i]
		}
		for _, x := range corruptions {
			rows := r.Placed(x.name, func(rows []control.Replica) bool { p := here(rows); return p != nil && p.Made })
			was[x.name] = *here(rows)
		}
		r.Stop(damaged)
		left := make(map[string][]string)
		dirs := make(map[string]string)
		for _, x := range corruptions {
			dirs[x.name] = r.GroupDir(damaged, x.name)
			r.Check(x.ruin(t, dirs[x.name]))
			left[x.name] = names(t, dirs[x.name])
			publish(x.name, 1)
		}
		r.Start(damaged)
		began := time.Now()
		for _, x := range corruptions {
			publish(x.name, 1)
		}
		for _, x := range corruptions {
			whole(r, x.name, was[x.name])
		}
		t.Log("whole again after", time.Since(began).Round(time.Millisecond))
		for _, x := range corruptions {
			publish(x.name, 1)
			rows := r.Placed(x.name, func(rows []control.Replica) bool { return here(rows) != nil })
			if now := here(rows); now.Replica == was[x.name].Replica || now.Disk != was[x.name].Disk {
				t.Errorf("%s: %+v took the place of %+v", x.name, now, was[x.name])
			}
			aside := fmt.Sprintf("%s.lost-%d", dirs[x.name], was[x.name].Replica)
			if list := names(t, aside); !slices.Equal(list, left[x.name]) {
				t.Errorf("%s: %v lies aside, %v was left", x.name, list, left[x.name])
			}
			if _, err := os.Stat(aside); err != nil {
				t.Error(err)
			}
			if lines := damageOf(said, x.name); len(lines) != 1 {
				t.Errorf("%s: told %d times: %q", x.name, len(lines), lines)
			} else {
				t.Log(lines[0])
			}
		}
		for _, x := range corruptions {
			r.LedBy(x.name, damaged)
			for i, b := range r.Consume(c, x.name, sent[x.name]) {
				if want := fmt.Sprintf("%s %d", x.name, i); b != want {
					t.Fatalf("message %d is %q", i, b)
				}
			}
		}
	})
}

// whole waits until a queue has three replicas that hold all of it, without one that was given up, and is ready.
func whole(r *rig.Cluster, queue string, but control.Replica) {
	r.T.Helper()
	r.Until(queue+" is whole", func() bool {
		st := r.Queue(queue).Status
		bad := slices.ContainsFunc(st.Placement, func(p control.Replica) bool {
			return p.Lost != "" || p.Learner || !p.Made || p.Replica == but.Replica
		})
		return !bad && len(st.Placement) == 3 && st.Step == control.Steady && st.Phase == control.Ready
	})
}

// A leader or follower whose flush fails is replaced on the same node, whose disk is otherwise sound. No confirmed
// message is lost, and producers continue.
func TestPoisonedReplicasAreRebuilt(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(rig.LogCapture)
		files := faultfs.New(fsync.OS())
		const damaged = 1
		r := rig.NewCluster(t, 3, rig.ShortTimeouts, rig.Only("n2", said.Attach),
			rig.Only("n2", func(c *broker.Config) { rig.OnFiles(c, files) }))
		c := r.Client()
		key := r.Configs[damaged].Identity.Fingerprint().String()
		for _, queue := range []string{"leads", "follows"} {
			lead := map[string]string{"leads": "n2", "follows": "n1"}[queue]
			r.MakeQueue(queue, control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: lead}})
			two := wire.Replicated(2, wire.Flushed)
			p := r.Producer(c, queue, client.ProducerOptions{ID: "p", Want: two})
			sent := 0
			publish := func() {
				res, err := p.Publish(r.Ctx, client.Message{Bytes: fmt.Append(nil, sent)})
				if err != nil || res.Outcome != client.OK && res.Outcome != client.BelowRequest {
					t.Fatalf("%s: %+v, %v", queue, res, err)
				}
				sent++
			}
			publish()
			row := func(p control.Replica) bool { return p.Node == key && p.Made }
			rows := r.Placed(queue, func(rows []control.Replica) bool { return slices.ContainsFunc(rows, row) })
			was := rows[slices.IndexFunc(rows, row)]
			dir := r.GroupDir(damaged, queue)
			files.Fail(faultfs.Match{Op: faultfs.OpSync, Path: filepath.Join(dir, "*.seg")}, 1, 1, syscall.EIO)
			for len(damageOf(said, queue)) == 0 {
				publish()
			}
			whole(r, queue, was)
			publish()
			if list := damageOf(said, queue); len(list) != 1 || !strings.Contains(list[0], "reason=Poisoned") {
				t.Errorf("%s: %q", queue, list)
			}
			if list := names(t, fmt.Sprintf("%s.lost-%d", dir, was.Replica)); !slices.Contains(list, "00000001.seg") {
				t.Errorf("%s: %v lies aside", queue, list)
			}
			r.LedBy(queue, damaged)
			for i, b := range r.Consume(c, queue, sent) {
				if b != fmt.Sprint(i) {
					t.Fatalf("%s: message %d is %q", queue, i, b)
				}
			}
		}
	})
}

// A node gives up a damaged replica, and goes down before it has set the files aside. The queue is deleted meanwhile.
// The node sets the files aside when it returns, and no replica of the queue is left.
func TestLostReplicaOfDeletedQueueIsSetAside(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const damaged = 1
		files := faultfs.New(fsync.OS())
		r := rig.NewCluster(t, 3, rig.ShortTimeouts, rig.Only("n2", func(c *broker.Config) { rig.OnFiles(c, files) }))
		r.MakeQueue("q", control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: "n1"}})
		options := client.ProducerOptions{ID: "p", Want: wire.Replicated(2, wire.Flushed)}
		v := &victim{name: "q", producer: r.Producer(r.Client(), "q", options)}
		for range 12 {
			r.Until("all three have it", func() bool { return v.publish(r, 100, 3) })
		}
		dir := r.GroupDir(damaged, "q")
		r.Stop(damaged)
		r.Check(flipLog(t, dir))
		left := names(t, dir)

		files.Fail(faultfs.Match{Op: faultfs.OpRename, Path: dir}, 1, -1, syscall.EACCES)
		r.Start(damaged)
		isLost := func(p control.Replica) bool { return p.Lost != "" }
		rows := r.Placed("q", func(rows []control.Replica) bool { return slices.ContainsFunc(rows, isLost) })
		aside := fmt.Sprintf("%s.lost-%d", dir, rows[slices.IndexFunc(rows, isLost)].Replica)
		r.Stop(damaged)
		files.Heal()
		if list := names(t, aside); list != nil {
			t.Fatalf("%v lies aside before the deletion", list)
		}

		r.Change(rig.Remove("q", 0))
		r.AwaitGone("q")
		r.Start(damaged)
		r.Until("the replica's directory is gone", func() bool { return names(t, dir) == nil })
		if list := names(t, aside); !slices.Equal(list, left) {
			t.Errorf("%v lies aside, %v was left", list, left)
		}
	})
}

// The only replica of a queue is never given up. Its damage is logged, nothing is moved, and the queue can be deleted.
func TestDamagedOwnerIsLeft(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("one", rig.On("n2"))
		p := r.Producer(r.Client(), "one", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		for range 20 {
			r.Publish(p, client.Message{Bytes: []byte("the only copy")})
		}
		dir := r.GroupDir(1, "one")
		groups := filepath.Dir(dir)
		r.Stop(1)
		r.Check(flipLog(t, dir))
		left, inside := names(t, groups), names(t, dir)
		r.Start(1)
		r.Until("the damage is reported", func() bool {
			st := r.Queue("one").Status
			return st.Phase == control.Degraded && len(st.Conditions) > 0 && st.Conditions[0].Reason == "Corrupt" &&
				strings.Contains(st.Conditions[0].Message, "nothing was moved or changed") && st.Placement[0].Lost == ""
		})
		if now := names(t, groups); !slices.Equal(now, left) || !slices.Equal(names(t, dir), inside) {
			t.Errorf("%v became %v, and %v %v", left, now, inside, names(t, dir))
		}
		r.Change(rig.Remove("one", 0))
		r.AwaitGone("one")
	})
}
