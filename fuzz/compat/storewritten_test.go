//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fuzz/testbed/tier"
)

const (
	writtenFile  = "written.tar.zst"
	writtenQueue = "written"
)

// writtenContents records a cluster whose written queue has the unflushed flag, and a data-loss event in its snapshot.
type writtenContents struct {
	fixtureNodes
	Messages uint64
	Loss     status.DataLoss
}

func writtenBody(offset uint64) []byte { return body(writtenQueue, offset, 100) }

func generateWritten(t *testing.T, r *release) {
	bin := r.binary(t)
	c := newFixtureCluster(t, bin, 3)
	want := writtenContents{fixtureNodes: c.fixtureNodes()}
	for _, n := range c.nodes {
		c.writeNodeFile(n, "watermarkDir: off\n") // a kill then counts as a power cut
	}
	c.start(bin, c.nodes...)
	c.awaitHealthy()
	c.awaitVersion(writtenVersion, c.nodes...)
	c.run(bin, "create", "queue", writtenQueue, "--replicas", "3", "--durability", "written", "--wait")
	want.Messages = killWhileWriting(c, 0)
	requireFlags(c)

	c.start(bin, c.nodes...)
	want.Loss = awaitLosses(c, 1)
	c.awaitHealthy()
	publishWritten(t, c.dial(), want.Messages, body(bulkProducer, 1, snapshotBytes)) // as in causeSnapshot
	awaitSnapshots(c, bin, writtenQueue, want.Messages)
	want.Messages = killWhileWriting(c, want.Messages)
	requireFlags(c)

	out := t.TempDir()
	saveFixture(c, filepath.Join(out, "cluster"), want)
	pack(t, out, r.file(writtenFile))
}

// publishWritten publishes one message, again if the leader changes. Its sequence makes a repeat harmless.
func publishWritten(t *testing.T, conn *client.Client, seq uint64, data []byte) (r client.Result) {
	t.Helper()
	eventually(t, "a publish ends", func() error {
		ctx := bounded(t)
		o := client.ProducerOptions{ID: "till", Want: wire.Replicated(3, wire.Written)}
		p, err := conn.Producer(ctx, writtenQueue, o)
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
		if r := publishWritten(c.t, conn, offset+1, writtenBody(offset)); r.Outcome != client.OK {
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
func awaitLosses(c *cluster, count uint64) (loss status.DataLoss) {
	c.t.Helper()
	c.awaitLive(writtenQueue, "reports its data-loss events", func(l status.Live) bool {
		if l.DataLoss != nil {
			loss = *l.DataLoss
		}
		return loss.Count >= count
	})
	return loss
}

// TestWrittenStoreOpens starts today's binary on data directories of a written queue. They come without their watermark
// files, so the queue recovers as after a blackout. A kill of all nodes must then add no event.
func TestWrittenStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, writtenVersion, func(t *testing.T, r *release) {
		checkWrittenStore(openFixture[writtenContents](t, r.file(writtenFile), "cluster"))
	})
}

func checkWrittenStore(c *cluster, want *writtenContents) {
	t, bin := c.t, currentBinary(c.t)
	requireFlags(c)
	check := func(messages uint64) {
		t.Helper()
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		var stored []peeked
		for offset := range messages {
			stored = append(stored, peeked{Offset: offset, Body: true})
		}
		if diff := cmp.Diff(stored, peekAll(t, c.dial(), writtenQueue, writtenBody)); diff != "" {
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
	const lossMetric = "metric weida_queue_data_loss_from_offset has label queue" // surface sees no event
	metrics := make(facts)
	if listMetrics(c, metrics); !metrics[lossMetric] {
		t.Errorf("no longer true: %s", lossMetric)
	}
	if unusable != nil {
		t.Skip(unusable)
	}
	check(killWhileWriting(c, want.Messages))
	c.stop(c.nodes...)
}
