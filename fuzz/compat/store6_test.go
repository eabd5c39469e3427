package compat

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fsync"
)

const (
	version6File  = "testdata/version6.tar.zst"
	version6Queue = "written"
)

// version6Contents records what the fixture of cluster version 6 holds.
type version6Contents struct {
	Addresses []string
	Messages  uint64
	Loss      admin.DataLoss
}

func version6Body(offset uint64) []byte { return body(version6Queue, offset, 100) }

// TestWriteVersion6 writes the fixture of TestVersion6StoreOpens with today's binary, and refuses to replace it.
func TestWriteVersion6(t *testing.T) {
	if !*generate {
		t.Skip("writes testdata; run it with -generate")
	}
	if _, err := os.Stat(version6File); err == nil {
		t.Fatalf("%s exists", version6File)
	}
	bin := currentBinary(t)
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)) // as in generateStore
	c := newCluster(t, bin, t.TempDir(), host, 3)
	var want version6Contents
	for _, n := range c.nodes {
		c.writeNodeFile(n, "watermarkDir: off\n") // a kill then counts as a power cut
		want.Addresses = append(want.Addresses, n.address)
	}
	c.start(bin, c.nodes...)
	c.awaitHealthy()
	c.awaitVersion(int(control.WrittenVersion), c.nodes...)
	c.run(bin, "create", "queue", version6Queue, "--replicas", "3", "--durability", "written", "--wait")
	want.Messages = killWhileWriting(c, 0)
	requireFlags(c)

	c.start(bin, c.nodes...)
	want.Loss = awaitLosses(c, 1)
	snapshotWritten(c, want.Messages)
	want.Messages = killWhileWriting(c, want.Messages)
	requireFlags(c)

	out := t.TempDir()
	dir := filepath.Join(out, "cluster")
	for _, name := range []string{"n1", "n2", "n3", "keys"} {
		must(t, os.CopyFS(filepath.Join(dir, name), os.DirFS(filepath.Join(c.dir, name))))
	}
	text, err := json.MarshalIndent(want, "", "  ")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, contentsFile), text, 0o600))
	pack(t, out, version6File)
}

// publishWritten publishes one message, again if the leader changes. Its sequence makes a repeat harmless.
func publishWritten(t *testing.T, conn *client.Client, seq uint64, data []byte) (r client.Result) {
	t.Helper()
	eventually(t, "a publish ends", func() error {
		ctx := bounded(t)
		o := client.ProducerOptions{ID: "till", Want: wire.Replicated(3, wire.Written)}
		p, err := conn.Producer(ctx, version6Queue, o)
		if err != nil {
			return err
		}
		defer p.Close(ctx)
		m := messageOf(data)
		m.Seq = seq
		if r, err = p.Publish(ctx, m); err == nil && r.Outcome != client.OK &&
			(r.Err == nil || r.Err.Code != wire.SequenceConflict) {
			err = fmt.Errorf("%+v", r)
		}
		return err
	})
	return r
}

// killWhileWriting publishes messages from the given offset on, and kills all nodes. It returns the next offset.
func killWhileWriting(c *cluster, offset uint64) uint64 {
	c.awaitHealthy()
	conn, end := c.dial(), offset+20
	for ; offset < end; offset++ {
		if r := publishWritten(c.t, conn, offset+1, version6Body(offset)); r.Outcome != client.OK {
			c.t.Fatalf("the publish ended with %+v", r)
		}
	}
	c.kill(c.nodes...)
	return end
}

// requireFlags checks that each stopped node has a log with the unflushed flag.
func requireFlags(c *cluster) {
	c.t.Helper()
	type group struct{ HardState struct{ Unflushed bool } }
	for _, n := range c.nodes {
		var stat struct{ Groups []group }
		must(c.t, json.Unmarshal([]byte(c.run(currentBinary(c.t), "log", "stat", n.name, "-o", "json")), &stat))
		if !slices.ContainsFunc(stat.Groups, func(g group) bool { return g.HardState.Unflushed }) {
			c.t.Fatalf("no log of %s has the unflushed flag", n.name)
		}
	}
}

// awaitLosses waits until the queue has at least count data-loss events.
func awaitLosses(c *cluster, count uint64) (loss admin.DataLoss) {
	c.t.Helper()
	c.awaitLive(version6Queue, "reports its data-loss events", func(l admin.Live) bool {
		if l.DataLoss != nil {
			loss = *l.DataLoss
		}
		return loss.Count >= count
	})
	return loss
}

// snapshotWritten is causeSnapshot for the written queue, whose last sequence is seq.
func snapshotWritten(c *cluster, seq uint64) {
	c.awaitHealthy()
	publishWritten(c.t, c.dial(), seq, body(bulkProducer, 1, snapshotBytes))
	q, err := getJSON[resource](c.nodes[0], "/v1/queues/"+version6Queue)
	must(c.t, err)
	for _, n := range c.nodes {
		eventually(c.t, n.name+" takes a snapshot", func() error {
			if index := c.snapshotIndexes(currentBinary(c.t), n)[q.Metadata.UID]; index < seq {
				return fmt.Errorf("its newest is at %d", index)
			}
			return nil
		})
	}
}

// TestVersion6StoreOpens starts today's binary on data directories of store format 3. They come without their
// watermark files, so the queue recovers as after a blackout. A kill of all nodes must then add no event.
func TestVersion6StoreOpens(t *testing.T) {
	t.Parallel()
	bin, dir := currentBinary(t), unpack(t, version6File, "cluster")
	data, err := os.ReadFile(filepath.Join(dir, contentsFile))
	must(t, err)
	var want version6Contents
	must(t, json.Unmarshal(data, &want))
	for _, address := range want.Addresses {
		occupy(t, address)
	}
	c := openCluster(t, dir, "127.0.0.1", len(want.Addresses))
	c.verifyStores(bin)
	requireFlags(c)
	check := func(messages uint64) {
		t.Helper()
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		var stored []peeked
		for offset := range messages {
			stored = append(stored, peeked{Offset: offset, Body: true})
		}
		if diff := cmp.Diff(stored, peekAll(t, c.dial(), version6Queue, version6Body)); diff != "" {
			t.Errorf("messages differ (-want +got):\n%s", diff)
		}
		got := awaitLosses(c, 2)
		if got.Count != 2 || got.Events[0] != want.Loss.Events[0] || got.Events[1].FromOffset != want.Messages {
			t.Errorf("the events are %+v; the fixture has %+v and %d messages", got, want.Loss, want.Messages)
		}
	}
	const watermarks = "/dev/shm"
	unusable := fsync.CheckSharedMemory(watermarks)
	for _, n := range c.nodes {
		if unusable == nil {
			c.writeNodeFile(n, "watermarkDir: "+watermarks+"\n")
		}
	}
	check(want.Messages)
	if unusable != nil {
		t.Skip(unusable)
	}
	check(killWhileWriting(c, want.Messages))
	c.stop(c.nodes...)
}
