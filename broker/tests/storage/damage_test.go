//go:build full

package storage_test

import (
	"errors"
	"fmt"
	"maps"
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
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
	"weida/segment"
)

// harms are what can happen to any file.
var harms = []string{"flipped", "cut", "lost"}

// harm does one of them, in place: the file may be in use.
func harm(t *testing.T, how, path string) {
	t.Helper()
	b, n := written(t, path)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	rig.Must(t, err)
	switch how {
	case "flipped":
		_, err = f.WriteAt([]byte{b[n/2] ^ 1}, int64(n/2))
	case "cut":
		err = f.Truncate(int64(n / 100))
	case "lost":
		err = os.Remove(path)
	}
	rig.Must(t, errors.Join(err, f.Close()))
}

// victim is a queue of which one file is harmed on one node.
type victim struct {
	name, how string
	group     uint64
	path      string
	producer  *client.Producer
	sent      []string
}

// publish says whether a message is on so many replicas. It is in the queue in any case.
func (v *victim) publish(r *rig.Cluster, size int, replicas uint32) bool {
	r.T.Helper()
	body := fmt.Sprint(v.name, len(v.sent), strings.Repeat("x", size))
	res, err := v.producer.Publish(r.Ctx, client.Message{
		Body: strings.NewReader(body), Length: int64(len(body)), Want: wire.Replicated(replicas, wire.Flushed),
	})
	if err != nil || !res.Committed {
		r.T.Fatalf("%s: %+v, %v", v.name, res, err)
	}
	v.sent = append(v.sent, body)
	return res.Outcome == client.OK
}

// replicaFiles are the kinds of files of a replica: what they are called, and the size of messages that leads to one.
var replicaFiles = map[string]struct {
	pattern string
	size    int
}{
	"sealed": {"*.seg", 60_000}, "open": {"*.seg", 2000}, "body": {"*.body", 0}, "snapshot": {"*.snap", 0},
	"manifest": {"manifest", 0}, "hardstate": {"hardstate", 0},
}

// victimOf makes a queue and fills it, so that a node has a file of some kind.
func victimOf(r *rig.Cluster, c *client.Client, kind, how string, node, leader int) *victim {
	r.T.Helper()
	v := &victim{name: kind + "-" + how, how: how}
	r.MakeQueue(v.name, control.QueueSpec{
		Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: r.Configs[leader].Name},
	})
	v.producer = r.Producer(c, v.name, client.ProducerOptions{
		ID: "p", Want: wire.Replicated(2, wire.Flushed), Patience: inprocess.Timeout,
	})
	for range 12 {
		v.publish(r, replicaFiles[kind].size, 2)
	}
	last := 2 * wire.InlineMax
	if kind == "body" {
		last = segment.MediumMax + 1
	}
	r.Until("all three have it", func() bool { return v.publish(r, last, 3) })
	v.group = r.Queue(v.name).Metadata.UID
	dir := r.GroupDir(node, v.name)
	files, err := filepath.Glob(filepath.Join(dir, replicaFiles[kind].pattern))
	if err != nil || len(files) == 0 || kind == "sealed" && len(files) < 2 {
		r.T.Fatal(v.name, files, err)
	}
	v.path = files[0]
	return v
}

// victimsOf are one for each harm to each kind of file; the node leads every other one.
func victimsOf(r *rig.Cluster, c *client.Client, node int) (list []*victim) {
	for _, kind := range slices.Sorted(maps.Keys(replicaFiles)) {
		for _, how := range tier.Every(r.T, len(harms), harms) {
			list = append(list, victimOf(r, c, kind, how, node, (node+len(list)%2)%3))
		}
	}
	return list
}

// Each kind of file of a replica gets a flipped bit, is truncated or is removed, on one of three nodes, running or
// stopped. Every publish is confirmed meanwhile, all damage is logged, and in the end that node has every message on
// its own disk again.
func TestDamageEverywhere(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	for _, state := range tier.Every(t, 2, []string{"running", "stopped"}) {
		virtual.Run(t, state, func(t *testing.T) {
			const damaged = 1
			said := new(rig.LogCapture)
			r := rig.NewCluster(t, 3, rig.ShortTimeouts, rig.SmallSegments, rig.Only("n2", said.Attach),
				rig.Only("n2", func(c *broker.Config) { c.ScrubEvery = time.Second }))
			c := r.Client()
			list := victimsOf(r, c, damaged)
			if state == "stopped" {
				r.Stop(damaged)
			}
			for _, v := range list {
				if filepath.Base(v.path) == "manifest" { // it is replaced when the log goes idle, before that closes its files
					active := filepath.Join(filepath.Dir(v.path), "00000001.seg")
					r.Until(v.name+" is idle", func() bool { return !isOpen(t, active) })
				}
				harm(t, v.how, v.path)
			}
			if state == "stopped" {
				r.Start(damaged)
			}
			began := time.Now()
			for _, v := range list {
				v.publish(r, 10, 2)
			}
			for _, v := range list {
				healed(r, v, damaged, said)
			}
			t.Log("all are whole again after", time.Since(began).Round(time.Millisecond))
			holdsAll(r, c, list, damaged)
		})
	}
}

// healed waits until the damage was logged and resolved, and the replica counts again. It must be found once, and the
// replica replaced at most once.
func healed(r *rig.Cluster, v *victim, node int, said *rig.LogCapture) {
	r.T.Helper()
	dir := filepath.Dir(v.path) + "/"
	r.Until(v.name+" is told", func() bool { return len(said.With(dir, "damage"))+len(said.With(dir, "repaired")) > 0 })
	r.Until(v.name+" is whole", func() bool {
		time.Sleep(50 * time.Millisecond)
		return slices.ContainsFunc(r.Nodes[node].Local().Groups, func(g status.Group) bool {
			return g.ID == v.group && g.Trouble == "" && (g.Damage == nil || g.Damage.Open == 0)
		}) && v.publish(r, 10, 3)
	})
	found, replaced := append(said.With(dir, "damage_found"), said.With(dir, "damage_harmless")...),
		said.With(dir, "replica damaged")
	if len(found) > 1 || len(replaced) > 1 {
		r.T.Errorf("%s is not told once: %q", v.name, said.With(dir))
	}
	if kept, err := filepath.Glob(filepath.Dir(v.path) + ".lost-*/" + filepath.Base(v.path)); len(replaced) > 0 &&
		v.how != "lost" && len(kept) != 1 {
		r.T.Errorf("%s: the damaged file does not lie aside: %v, %v", v.name, kept, err)
	}
}

// holdsAll has a node start again and deliver everything from its own disk, without finding any damage.
func holdsAll(r *rig.Cluster, c *client.Client, list []*victim, node int) {
	r.T.Helper()
	passes := r.Nodes[node].Counters().Scrub.Passes
	r.Until("a whole scrub leaves nothing open", func() bool {
		s := r.Nodes[node].Counters().Scrub
		return s.Passes > passes+1 && s.Open == 0
	})
	for _, v := range list {
		r.Until(v.name+" is on all three", func() bool { return v.publish(r, 10, 3) })
	}
	r.Restart(node)
	for _, v := range list {
		r.LedBy(v.name, node)
		if got := r.Consume(c, v.name, len(v.sent)); !slices.Equal(got, v.sent) {
			r.T.Errorf("%s: the %d messages are not the %d that were sent", v.name, len(got), len(v.sent))
		}
	}
	if k := r.Nodes[node].Counters(); k.Scrub.Found > 0 || len(k.Damaged) > 0 {
		r.T.Errorf("damage was left: %+v, %v", k.Scrub, k.Damaged)
	}
}

// A leader loses a file with bodies while no scrub runs. A read finds the damage, and every message is delivered.
func TestLostFileIsFoundByReading(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.ShortTimeouts, rig.SmallSegments, func(c *broker.Config) { c.ScrubBytes = -1 })
		c := r.Client()
		for _, kind := range []string{"body", "sealed", "open"} {
			v := victimOf(r, c, kind, "lost", 0, 0)
			r.LedBy(v.name, 0)
			r.Until("its files are closed", func() bool { return !isOpen(t, v.path) })
			harm(t, v.how, v.path)
			if got := r.Consume(c, v.name, len(v.sent)); !slices.Equal(got, v.sent) {
				t.Errorf("%s: the %d messages are not the %d that were sent", v.name, len(got), len(v.sent))
			}
		}
	})
}

// The whole directory of a replica goes while its node runs: another replica takes its place.
func TestDirectoryIsLostInUse(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.ShortTimeouts)
		v := victimOf(r, r.Client(), "open", "lost", 1, 0)
		r.Until("its files are closed", func() bool { return !isOpen(t, v.path) })
		r.Check(os.RemoveAll(filepath.Dir(v.path)))
		r.Until("it is set aside", func() bool { return v.publish(r, 10, 2) && r.Nodes[1].Counters().SetAside == 1 })
		r.Until("all three have it", func() bool { return v.publish(r, 10, 3) })
	})
}

// isOpen says whether this process has a descriptor of a file.
func isOpen(t *testing.T, path string) bool {
	time.Sleep(50 * time.Millisecond)
	return slices.ContainsFunc(names(t, "/proc/self/fd"), func(fd string) bool {
		to, err := os.Readlink("/proc/self/fd/" + fd)
		return err == nil && to == path
	})
}

// damageOf returns the lines that report a damaged replica of a queue.
func damageOf(j *rig.LogCapture, queue string) []string {
	return j.With(`msg="replica damaged"`, " queue="+queue+" ")
}
