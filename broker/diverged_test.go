package broker_test

import (
	"encoding/json"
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
	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// adminGet decodes the answer of a node's admin API.
func adminGet[T any](r *clusterRig, i int, path string) (v T) {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.ctx, http.MethodGet, "http://"+r.nodes[i].AdminAddr().String()+path, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		r.t.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil || json.Unmarshal(b, &v) != nil {
		r.t.Fatalf("%s: %s: %v", path, b, err)
	}
	return v
}

// divergeN1 leaves n1 as the only replica of "q" that has the last 40 of 45 confirmed messages: n2's replica is
// restored from a copy, and elects a leader with n3, which was down. It returns the directory of n1's replica.
func (r *clusterRig) divergeN1() string {
	r.t.Helper()
	r.make("q", control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: "n1"}})
	r.placed("q", func(rows []control.Replica) bool {
		return !slices.ContainsFunc(rows, func(p control.Replica) bool { return !p.Made })
	})
	publish := func(id string, n int, copies uint32) {
		c := r.client()
		defer c.Close()
		p, err := c.Producer(r.ctx, "q", client.ProducerOptions{
			ID: id, Want: wire.Want(wire.Replicated(copies, wire.Flushed)),
		})
		if err != nil {
			r.t.Fatal(err)
		}
		r.publish(p, 0, n)
	}
	publish("before", 5, 3)
	group := filepath.Join("groups", fmt.Sprint(r.nodes[0].Registry().Queues[0].Metadata.UID))
	restored := filepath.Join(r.configs[1].Dir, group)
	r.stop(1)
	backup := filepath.Join(r.dir, "backup")
	if err := os.CopyFS(backup, os.DirFS(restored)); err != nil {
		r.t.Fatal(err)
	}
	r.start(1)
	r.stop(2)
	publish("lost", 40, 2)
	r.stop(1) // first, so that n1 hands its leadership to nobody
	r.stop(0)
	if err := errors.Join(os.RemoveAll(restored), os.Rename(backup, restored)); err != nil {
		r.t.Fatal(err)
	}
	r.start(1)
	r.start(2)
	publish("after", 3, 2)
	r.start(0)
	return filepath.Join(r.configs[0].Dir, group)
}

// A diverged replica is named with what was lost, also after a restart. Its files stay until the operator moves them.
func TestDivergedReplicaIsReportedAndKept(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 3, func(c *broker.Config) {
		c.Admin = "127.0.0.1:0"
		broker.ShortTimeouts(c)
		c.Consensus.Election, c.Consensus.Heartbeat = 600*time.Millisecond, 100*time.Millisecond
	})
	dir := r.divergeN1()
	says := func(text string) bool {
		return strings.Contains(text, "on n1 has diverged") && strings.Contains(text, dir) &&
			strings.Contains(text, "at least 40 confirmed messages (offsets 5 to 44)")
	}
	for range 2 {
		r.awaitStatus(1, "the divergence", func(s admin.ClusterStatus) bool {
			return !s.Healthy && slices.ContainsFunc(s.Groups, func(g admin.GroupState) bool {
				return g.Group == "queue/q" && says(g.Why+g.Remedy)
			})
		})
		r.awaitStatus(2, "the condition", func(admin.ClusterStatus) bool {
			q := adminGet[admin.Queue](r, 2, "/v1/queues/q")
			_, err := os.Stat(filepath.Join(r.configs[0].Dir, "diverged"))
			return err == nil && slices.ContainsFunc(q.Status.Conditions, func(c control.Condition) bool {
				return c.Reason == "Diverged" && says(c.Message)
			})
		})
		r.stop(0)
		r.start(0)
	}
	c, err := client.Dial(r.ctx, client.Options{Addrs: []string{r.configs[0].Listen}, Identity: r.key, Trust: r.trust})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	p, err := c.Producer(r.ctx, "q", client.ProducerOptions{ID: "via n1", Want: wire.Want(wire.Stored(wire.Flushed))})
	if err != nil {
		t.Fatal(err)
	}
	r.publish(p, 0, 1)
	if groups := r.nodes[0].Local().Groups; len(groups) != 1 {
		t.Errorf("the diverged replica was opened again, and a snapshot could overwrite it: %+v", groups)
	}
	r.stop(0)
	if err := os.Rename(dir, filepath.Join(r.dir, "kept")); err != nil {
		t.Fatal(err)
	}
	r.start(0)
	r.awaitStatus(1, "a new replica", func(s admin.ClusterStatus) bool {
		return slices.ContainsFunc(s.Groups, func(g admin.GroupState) bool {
			return g.Group == "queue/q" && g.Health == admin.Healthy
		})
	})
}

// A diverged replica that is taken out of the queue is set aside, not removed.
func TestDivergedReplicaIsSetAside(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 3, func(c *broker.Config) {
		broker.ShortTimeouts(c)
		c.Consensus.Election, c.Consensus.Heartbeat = 600*time.Millisecond, 100*time.Millisecond
	})
	dir := r.divergeN1()
	r.awaitStatus(0, "the replica to halt", func(admin.ClusterStatus) bool {
		return slices.ContainsFunc(r.nodes[0].Local().Diverged, func(d admin.Divergence) bool { return d.Dir == dir })
	})
	r.make("q", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{"n2"}}})
	r.awaitStatus(0, "the replica to go", func(admin.ClusterStatus) bool {
		_, err := os.Stat(dir)
		return err != nil
	})
	r.stop(0)
	if kept, err := filepath.Glob(dir + "?*/*"); err != nil || len(kept) == 0 {
		t.Errorf("nothing is left of %s: %v", dir, err)
	}
}
