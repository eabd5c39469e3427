//go:build full

package storage_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/wal"
)

// controlCorruptions are damages of each kind of file of the control log; a snapshot is made first where there is none.
var controlCorruptions = map[string]func(t *testing.T, dir string){
	"Log": func(t *testing.T, dir string) {
		rig.Must(t, flipLog(t, dir))
	},
	"LogCut": func(t *testing.T, dir string) {
		_, n := written(t, filepath.Join(dir, "00000001.seg"))
		rig.Must(t, os.Truncate(filepath.Join(dir, "00000001.seg"), int64(n/2)))
	},
	"Manifest":  func(t *testing.T, dir string) { rot(t, filepath.Join(dir, "manifest"), 70, 512) },
	"HardState": func(t *testing.T, dir string) { rot(t, filepath.Join(dir, "hardstate"), 50, 4096) },
	"Snapshot":  func(t *testing.T, dir string) { everySnapshot(t, dir, func(path string) { rot(t, path, 300, 1<<20) }) },
	"SnapshotOfTenBytes": func(t *testing.T, dir string) {
		everySnapshot(t, dir, func(path string) {
			rig.Must(t, os.Truncate(path, 10))
		})
	},
}

func everySnapshot(t *testing.T, dir string, do func(path string)) {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dir, "*.snap"))
	if err != nil || len(list) == 0 {
		t.Fatal("no snapshot in ", dir, err)
	}
	for _, path := range list {
		do(path)
	}
}

// Field reports nats-server 7556, nats-server 4410, nats-server 6188: a file of one node's control log is damaged, so
// the node does not know which queues exist. Nothing is deleted. The others serve every queue, and the node's replicas
// keep all their files, whether or not it starts.
func TestDamagedControlLogDeletesNothing(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	for name, ruin := range controlCorruptions {
		virtual.Run(t, name, func(t *testing.T) {
			r := rig.NewCluster(t, 3)
			c := r.Client()
			p := filled(r, c, "q", 20)
			const damaged = 1
			uid := r.Any().Registry().Queues[0].Metadata.UID
			r.Stop(damaged)
			groups := filepath.Join(r.Configs[damaged].Dir, "groups")
			mine := filepath.Join(groups, fmt.Sprint(uid))
			had := names(t, mine)
			ruin(t, filepath.Join(groups, "1"))
			r.PublishNumbered(p, 20, 10)
			n, err := broker.Open(r.Configs[damaged])
			if err == nil {
				r.Nodes[damaged] = n
			}
			t.Logf("it starts: %v", err)
			r.PublishNumbered(p, 30, 10)
			r.ConsumeNumbered(c, "q", 40)
			for _, other := range []int{0, 2} {
				r.Until("the others know the queue", func() bool {
					q := r.Nodes[other].Registry().Queues
					return len(q) == 1 && q[0].Metadata.UID == uid
				})
			}
			r.Stop(damaged)
			kept := names(t, mine)
			for _, aside := range asides(t, mine) {
				kept = append(kept, names(t, aside)...)
			}
			for _, name := range had {
				if !slices.Contains(kept, name) {
					t.Errorf("%s of the queue's replica is gone; there are %v", name, kept)
				}
			}
		})
	}
}

// asides are what was set aside of a directory.
func asides(t *testing.T, dir string) []string {
	t.Helper()
	list, err := filepath.Glob(dir + ".*")
	rig.Must(t, err)
	return list
}

// filled makes a queue with n messages, which all three nodes hold, and returns a producer that wants two.
func filled(r *rig.Cluster, c *client.Client, queue string, n int) *client.Producer {
	r.T.Helper()
	r.MakeQueue(queue, control.QueueSpec{Replicas: 3})
	p := r.Producer(c, queue, client.ProducerOptions{ID: "p", Want: wire.Replicated(2, wire.Flushed)})
	for i := range n {
		r.Publish(p, client.Message{
			Bytes: fmt.Appendf(nil, "message %d", i), Want: wire.Replicated(3, wire.Flushed), Within: time.Minute,
		})
	}
	return p
}

// Field report ra 175: nodes are stopped and started one after the other under load, and every byte of each is
// verified while it is down. WEIDA_RUNS sets how many times each.
func TestRollingRestartsVerified(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		rounds := 1
		if text := os.Getenv("WEIDA_RUNS"); text != "" {
			var err error
			rounds, err = strconv.Atoi(text)
			rig.Must(t, err)
		}
		r := rig.NewCluster(t, 3)
		c := r.Client()
		p := filled(r, c, "q", 10)
		stop := r.KeepPublishing(p, 10, func(client.Result) {})
		for range rounds {
			for i := range r.Nodes {
				r.Stop(i)
				sum, err := wal.VerifyStore(fsync.OS(), r.Configs[i].Dir, func(f wal.Finding) {
					if !f.Survived {
						t.Errorf("n%d: %v", i+1, f.Err)
					}
				})
				if err != nil || sum.Records == 0 {
					t.Fatalf("n%d: %+v, %v", i+1, sum, err)
				}
				r.Start(i)
				confirmsThree(r, c, "all")
			}
		}
		r.ConsumeNumbered(c, "q", stop())
	})
}

// confirmsThree waits until all three nodes hold what is published to a queue. Leadership may go back to a node that
// has just come: a producer with an id sends again by itself.
func confirmsThree(r *rig.Cluster, c *client.Client, queue string) {
	r.T.Helper()
	r.MakeQueue(queue, control.QueueSpec{Replicas: 3})
	p := r.Producer(c, queue, client.ProducerOptions{
		ID: fmt.Sprint("sure", time.Now().UnixNano()), Want: wire.Replicated(3, wire.Flushed),
	})
	for {
		res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("x"), Within: time.Second})
		if err == nil && res.Outcome == client.OK {
			break
		}
		if r.Ctx.Err() != nil || err != nil {
			r.T.Fatalf("%+v, %v", res, err)
		}
	}
	if err := p.Close(r.Ctx); err != nil {
		r.T.Error(err)
	}
}
