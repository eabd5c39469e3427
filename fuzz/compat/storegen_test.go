//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
)

const (
	controlGroup = 1
	// foundingIndex is the index of the snapshot that a new control group begins with. That of a queue is lower.
	foundingIndex = 64
	// snapshotBytes is more than the release must be able to free before it takes a snapshot.
	snapshotBytes = 16<<20 + 1
)

// generateStores has the released binary write the fixtures of TestReleasedStoreOpens.
func generateStores(t *testing.T, r *release) {
	packSizes(t, r, storesFile, func(c *cluster, bin, dir string) {
		(&generator{cluster: c, bin: bin}).writeStores(dir)
	})
}

// generator drives released nodes and records what they confirm.
type generator struct {
	*cluster
	bin  string
	conn *client.Client
	want contents
}

// writeStores writes prefix-stopped after an orderly stop. It then uses the same nodes further and writes prefix-killed
// after a kill -9.
func (g *generator) writeStores(prefix string) {
	size := len(g.nodes)
	g.want = contents{Resources: map[string]string{}, Queues: map[string]*queueContents{}}
	g.start(g.bin, g.nodes...)
	g.awaitHealthy()
	g.conn = g.dial()

	replicas := strconv.Itoa(size)
	busy := []string{"solo"}
	g.create("solo", "--replicas", "1", "--messages", "5000", "--bytes", "1GiB", "--drain-deadline", "90s")
	if size > 1 {
		busy = append(busy, "replicated")
		g.create("replicated", "--replicas", replicas, "--message-bytes", "32MiB")
	}
	g.create("written", "--replicas", "1", "--durability", "written")
	g.create("empty", "--replicas", replicas)
	g.create("deleted", "--replicas", replicas)
	g.run(g.bin, "delete", "queue", "deleted", "--drain-deadline", "0s", "--wait")
	delete(g.want.Queues, "deleted")
	g.want.Deleted = []string{"/v1/queues/deleted"}
	g.publish("written", "", 10, 20, 30)
	g.purge("written")
	g.publish("written", "logger", 40, 50)
	for _, queue := range busy {
		g.fillThroughSnapshot(queue)
		g.publishAndSettle(queue)
	}
	g.createConnector()
	if size > 1 {
		g.joinAndRemove(g.bin)
	}
	g.awaitHealthy()
	g.recordResources()
	g.conn.Close()
	g.stop(g.nodes...)
	g.save(prefix + "-stopped")

	g.start(g.bin, g.nodes...)
	g.awaitHealthy()
	g.conn = g.dial()
	g.create("late", "--replicas", replicas)
	g.publish("late", "till", 1, 70_000)
	g.awaitHealthy()
	g.recordResources()
	for _, queue := range busy {
		g.publishAndSettle(queue)
		g.consume(queue, "--") // the kill finds two deliveries open
	}
	g.kill(g.nodes...)
	g.save(prefix + "-killed")
}

func (g *generator) create(queue string, flags ...string) {
	g.run(g.bin, append([]string{"create", "queue", queue, "--wait"}, flags...)...)
	g.want.Queues[queue] = &queueContents{Producers: map[string]message{}}
}

// createConnector makes a connector that stays Pending, because no node file names a directory for its file.
func (g *generator) createConnector() {
	const manifest = `{"kind": "Connector", "metadata": {"name": "archive"}, "spec": {"protocol": "file",
  "direction": "sink", "address": "archive.txt", "queue": "empty", "evidence": "flushed", "loss": "duplicates",
  "policy": {"framing": "length"}}}`
	g.write("connector.json", manifest)
	g.run(g.bin, "apply", "-f", "connector.json")
}

func (g *generator) recordResources() {
	paths := []string{"/v1/connectors/archive"}
	for queue := range g.want.Queues {
		paths = append(paths, "/v1/queues/"+queue)
	}
	for _, path := range paths {
		r, err := getJSON[resource](g.nodes[0], path)
		must(g.t, err)
		text, err := json.Marshal(r)
		must(g.t, err)
		g.want.Resources[path] = string(text)
	}
}

func (g *generator) publish(queue, id string, lengths ...int) {
	ctx := bounded(g.t)
	want := wire.Stored(wire.Flushed)
	if queue == "written" {
		want = wire.Stored(wire.Written)
	}
	p, err := g.conn.Producer(ctx, queue, client.ProducerOptions{ID: id, Want: want})
	must(g.t, err)
	for _, length := range lengths {
		g.want.Queues[queue].publish(g.t, p, id, length)
	}
	must(g.t, p.Close(ctx))
}

func (g *generator) purge(queue string) {
	q := g.want.Queues[queue]
	_, err := g.conn.Purge(bounded(g.t), queue)
	must(g.t, err)
	q.Counts.Purged += uint64(len(q.Messages))
	q.Messages = nil
}

// consume takes one of the oldest messages for each letter of verbs, and settles it: a accepts, r rejects, l releases,
// and - leaves it open. The consumer stays attached if a delivery is open.
func (g *generator) consume(queue, verbs string) {
	ctx, q := bounded(g.t), g.want.Queues[queue]
	k, err := g.conn.Consumer(ctx, queue, client.ConsumerOptions{Subscription: "billing", Limit: uint64(len(verbs))})
	must(g.t, err)
	q.Counts.Subscriptions = 1
	var taken []*client.Delivery
	for d, err := range k.Deliveries(ctx) {
		must(g.t, err)
		_, err = io.Copy(io.Discard, d.Body())
		must(g.t, err)
		taken = append(taken, d)
	}
	var kept []message
	for i, d := range taken {
		m := q.Messages[i]
		if m.Attempts++; d.Offset != m.Offset || d.Attempt != m.Attempts {
			g.t.Fatalf("%s delivered offset %d, attempt %d; want %+v", queue, d.Offset, d.Attempt, m)
		}
		switch verbs[i] {
		case 'a':
			q.Counts.Accepted++
			must(g.t, d.Accept(ctx))
		case 'r':
			q.Counts.Rejected++
			must(g.t, d.Reject(ctx))
		case 'l':
			kept = append(kept, m)
			must(g.t, d.Release(ctx))
		default:
			kept = append(kept, m)
		}
	}
	q.Messages = append(kept, q.Messages[len(taken):]...)
	if stale, err := k.Flush(ctx); err != nil || len(stale) > 0 {
		g.t.Fatalf("%s: settles without effect: %v, %v", queue, stale, err)
	}
	if !strings.Contains(verbs, "-") {
		k.Close()
	}
}

// fillThroughSnapshot settles enough for every replica to take snapshots. They hold inline and large bodies, settled
// gaps, attempts, a subscription, and a producer whose messages are all settled. There are two rounds, because a log
// keeps two snapshots.
func (g *generator) fillThroughSnapshot(queue string) {
	q, err := getJSON[resource](g.nodes[0], "/v1/queues/"+queue)
	must(g.t, err)
	snapshots := func() []string {
		files, err := filepath.Glob(fmt.Sprintf("%s/n?/groups/%d/*.snap", g.dir, q.Metadata.UID))
		must(g.t, err)
		return files
	}
	var spec struct{ Replicas int }
	must(g.t, json.Unmarshal(q.Spec, &spec))
	g.publish(queue, "till", 30, 200_000, 500, 40)
	for _, verbs := range []string{"llalaa", "lllaa"} {
		before := snapshots()
		g.publish(queue, "bulk", snapshotBytes, 5) // the last one is small, because the test sends it again
		g.consume(queue, verbs)
		eventually(g.t, "each replica of "+queue+" takes a snapshot", func() error {
			added := slices.DeleteFunc(snapshots(), func(file string) bool { return slices.Contains(before, file) })
			if len(added) < spec.Replicas {
				return fmt.Errorf("new snapshots: %v", added)
			}
			return nil
		})
	}
}

// publishAndSettle adds entries that no snapshot covers.
func (g *generator) publishAndSettle(queue string) {
	g.publish(queue, "", 0, 1, 300)
	g.publish(queue, "till", 64, wire.InlineMax, 7)
	g.publish(queue, "scanner", 9, wire.InlineMax+1)
	g.consume(queue, "lllalra")
}

// save copies the data directories, the admin key and the contents to dir.
func (g *generator) save(dir string) {
	g.verifyStores(g.bin)
	var controlSnapshot uint64
	for _, n := range g.nodes {
		controlSnapshot = max(controlSnapshot, g.snapshotIndexes(g.bin, n)[controlGroup])
	}
	if len(g.nodes) > 1 && controlSnapshot <= foundingIndex {
		g.t.Fatal("no node took a snapshot of the control group")
	}
	g.want.fixtureNodes = g.fixtureNodes()
	saveFixture(g.cluster, dir, g.want)
}
