//go:build full

package compat

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/api/status"
	"weida/fuzz/testbed/tier"
)

// TestKafkaSourceAcrossUpgrade replaces the binary of a node that reads a topic. The source keeps its position under
// names that it derives: a group in Kafka, and producer ids in the queue. Today's binary must derive the same, so it
// adds no group, and stores no record twice after the group is deleted.
func TestKafkaSourceAcrossUpgrade(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forRunningReleases(t, writtenVersion, func(t *testing.T, r *release) {
		const topic = "orders"
		released, current := r.binary(t), currentBinary(t)
		ctx := bounded(t) // after the builds, which take minutes without a cache
		server, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, topic))
		must(t, err)
		t.Cleanup(server.Close)
		kafka, err := kgo.NewClient(kgo.SeedBrokers(server.ListenAddrs()...), kgo.DefaultProduceTopic(topic))
		must(t, err)
		t.Cleanup(kafka.Close)
		c := newCluster(t, released, t.TempDir(), "127.0.0.1", 1)

		var want []peeked
		recordBody := func(offset uint64) []byte { return bytes.Repeat([]byte{'x'}, int(offset)+1) }
		passRecord := func() (groups []string) {
			offset := uint64(len(want))
			want = append(want, peeked{Offset: offset, Body: true})
			must(t, kafka.ProduceSync(ctx, &kgo.Record{Value: recordBody(offset)}).FirstErr())
			c.awaitLive(topic, "has the record", func(l status.Live) bool { return l.In > offset })
			if diff := cmp.Diff(want, peekAll(t, c.dial(), topic, recordBody)); diff != "" {
				t.Fatalf("messages differ (-want +got):\n%s", diff)
			}
			c.stop(c.nodes...)
			listed, err := kadm.NewClient(kafka).ListGroups(ctx)
			must(t, err)
			return listed.Groups()
		}

		c.start(released, c.nodes...)
		c.run(released, "create", "queue", topic, "--wait")
		c.apply(released, fmt.Sprintf(`{"kind": "Connector", "metadata": {"name": "source"}, "spec": {"protocol": "kafka",
  "direction": "source", "address": "kafka://%s", "queue": %q, "evidence": "stored:flushed", "loss": "none",
  "policy": {"topic": %[2]q}}}`, server.ListenAddrs()[0], topic))
		before := passRecord()

		c.start(current, c.nodes...)
		if after := passRecord(); len(before) != 1 || !cmp.Equal(before, after) {
			t.Fatalf("the groups were %q, and are %q", before, after)
		}

		deleted, err := kadm.NewClient(kafka).DeleteGroup(ctx, before[0])
		must(t, err)
		must(t, deleted.Err)
		c.start(current, c.nodes...)
		passRecord()
	})
}
