//go:build full

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// A node whose registry does not yet say that a replica was created must not create it again when its directory is
// gone. The replica has voted and acknowledged.
func TestMissingReplicaOfAStaleNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.ShortTimeouts)
		const away = 2
		key := r.Configs[away].Identity.Fingerprint().String()
		row := func(node *broker.Node, queue string) (p control.Replica, uid uint64) {
			for _, q := range node.Registry().Queues {
				i := slices.IndexFunc(q.Status.Placement, func(p control.Replica) bool { return p.Node == key })
				if q.Metadata.Name == queue && i >= 0 {
					return q.Status.Placement[i], q.Metadata.UID
				}
			}
			return p, 0
		}
		c := r.Client()
		for try := 0; ; try++ {
			queue := fmt.Sprint("q", try)
			r.MakeQueue(queue, control.QueueSpec{Replicas: 3})
			p := r.Producer(c, queue, client.ProducerOptions{Want: wire.Replicated(3, wire.Flushed), ID: "p"})
			if res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("x")}); err != nil || res.Err != nil {
				t.Fatal(res, err)
			}
			told, _ := row(r.Nodes[away], queue)
			r.Stop(away)
			if told.Made { // before it was stopped: another queue
				r.Start(away)
				continue
			}
			var was control.Replica
			var uid uint64
			r.Until("the others say that it was made", func() bool { was, uid = row(r.Nodes[0], queue); return was.Made })
			dir := filepath.Join(r.Configs[away].Dir, "groups", fmt.Sprint(uid))
			r.Check(os.RemoveAll(dir))
			r.Start(away)
			r.Until("it is given up", func() bool {
				_, err := os.Stat(dir)
				given := slices.ContainsFunc(r.Nodes, func(n *broker.Node) bool {
					now, _ := row(n, queue)
					return now.Replica != was.Replica || now.Lost != ""
				})
				if err == nil && !given {
					t.Fatalf("replica %d was begun again", was.Replica)
				}
				return given
			})
			return
		}
	})
}

// A replica that served before the registry recorded its creation is not created again either, even if the leader that
// would notice is down.
func TestMissingReplicaThatWasNotMade(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		row := func(by int, queue string) (list []control.Replica, uid uint64) {
			for _, q := range r.Nodes[by].Registry().Queues {
				if q.Metadata.Name == queue {
					return q.Status.Placement, q.Metadata.UID
				}
			}
			return nil, 0
		}
		c := r.Client()
		for try := 0; ; try++ {
			queue := fmt.Sprint("q", try)
			r.MakeQueue(queue, control.QueueSpec{Replicas: 3})
			p := r.Producer(c, queue, client.ProducerOptions{Want: wire.Replicated(3, wire.Flushed), ID: "p"})
			if res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("x")}); err != nil || res.Err != nil {
				t.Fatal(res, err)
			}
			list, uid := row(0, queue)
			lead, away := -1, -1
			var was control.Replica
			for _, p := range list {
				i := slices.IndexFunc(r.Configs, func(c broker.Config) bool { return c.Identity.Fingerprint().String() == p.Node })
				switch {
				case p.Lead:
					lead = i
				case !p.Made:
					away, was = i, p
				}
			}
			if lead < 0 || away < 0 { // it is made already: another queue
				continue
			}
			r.Stop(away, lead)
			dir := filepath.Join(r.Configs[away].Dir, "groups", fmt.Sprint(uid))
			r.Check(os.RemoveAll(dir))
			r.Start(away)
			r.Until("it is given up", func() bool {
				_, err := os.Stat(dir)
				list, _ := row(away, queue)
				i := slices.IndexFunc(list, func(p control.Replica) bool { return p.Replica == was.Replica })
				given := len(list) > 0 && (i < 0 || list[i].Lost != "")
				if err == nil && !given {
					t.Fatalf("replica %d was begun again", was.Replica)
				}
				return given
			})
			return
		}
	})
}

// A node that was down while a queue was created does not deny that the queue exists. Alone it cannot know, and with
// the others it catches up first.
func TestStaleRegistryDeniesNoQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("before", control.QueueSpec{})
		r.Stop(2)
		r.MakeQueue("made", rig.On("n1"))
		r.Stop(0, 1)
		r.Start(2)
		open := func(name string) *wire.Error {
			c := r.Client(2)
			defer c.Close()
			_, err := c.Producer(r.Ctx, name, client.ProducerOptions{Want: wire.Accepted(), Patience: -1})
			var refused *wire.Error
			if err != nil && !errors.As(err, &refused) {
				t.Fatal(err)
			}
			return refused
		}
		for _, name := range []string{"made", "never"} {
			if e := open(name); e == nil || e.Code != wire.NotReady {
				t.Errorf("%s, alone: %v", name, e)
			}
		}
		r.Start(0, 1)
		sure := func(name string) (e *wire.Error) { // when the others are there
			for e = open(name); e != nil && e.Code == wire.NotReady && r.Ctx.Err() == nil; {
				e = open(name)
			}
			return e
		}
		if e := sure("made"); e != nil {
			t.Errorf("with the others: %v", e)
		}
		if e := sure("never"); e == nil || e.Code != wire.UnknownQueue {
			t.Errorf("with the others: %v", e)
		}
	})
}
