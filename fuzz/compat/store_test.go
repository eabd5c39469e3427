//go:build full

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

const storesFile = "stores.tar.zst"

// contents records what the data directories of one fixture hold. Messages and counts follow from the answers that the
// generator got, not from reading the store back.
type contents struct {
	fixtureNodes
	Resources map[string]string // by admin path: the metadata and spec that the release answered, as JSON
	Deleted   []string          // admin paths
	Queues    map[string]*queueContents
}

type queueContents struct {
	Counts    counts
	Messages  []message          // the unsettled ones, in order
	Producers map[string]message // the last message of each producer id
}

// counts are a queue's counters, as the admin API names them.
type counts struct{ In, Accepted, Rejected, Purged, Subscriptions uint64 }

// message describes a stored message. Its body is body(Producer, Number, Length).
type message struct {
	Offset   uint64
	Producer string // empty without a producer id
	Number   uint64 // the sequence, if there is a producer id
	Length   int
	Attempts uint64 // deliveries so far
}

func (m message) body() []byte { return body(m.Producer, m.Number, m.Length) }

// resource is the part of a queue or connector that an upgrade must not change.
type resource struct {
	Metadata struct {
		Name              string
		UID, Generation   uint64
		CreationTimestamp int64
	}
	Spec json.RawMessage
}

// TestReleasedStoreOpens starts today's binary on data directories that a release wrote, uses them, and restarts it.
func TestReleasedStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, 1, func(t *testing.T, r *release) {
		for _, name := range []string{"single-stopped", "single-killed", "cluster-stopped", "cluster-killed"} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c, want := openFixture[contents](t, r.file(storesFile), name)
				if name == "cluster-killed" {
					checkWithDeadMember(c, want)
				}
				checkStore(c, want)
			})
		}
	})
}

func checkStore(c *cluster, want *contents) {
	t, bin := c.t, currentBinary(c.t)
	open := func() *client.Client {
		c.start(bin, slices.DeleteFunc(slices.Clone(c.nodes), (*node).running)...)
		c.awaitHealthy()
		c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
		c.awaitPreferredLeaders(slices.Collect(maps.Keys(want.Queues))...)
		checkContents(c, want)
		return c.dial()
	}
	conn := open()
	for queue, q := range want.Queues {
		checkProducers(t, conn, queue, q)
	}
	conn.Close()

	// The logs now hold records of both versions.
	c.stop(c.nodes...)
	c.verifyStores(bin)
	conn = open()
	for queue, q := range want.Queues {
		checkDeliveries(t, conn, queue, q)
	}
}

// awaitPreferredLeaders waits until each queue is led by the node that its placement prefers. After a start the
// leadership moves there, and the move ends the queue's streams.
func (c *cluster) awaitPreferredLeaders(queues ...string) {
	c.t.Helper()
	for _, queue := range queues {
		eventually(c.t, "the preferred node leads "+queue, func() error {
			q, err := getJSON[status.Queue](c.nodes[0], "/v1/queues/"+queue)
			if err != nil {
				return err
			}
			for _, r := range q.Status.Placement {
				leads := func(n *node) bool { return n.key.String() == r.Node && n.name == q.Status.Leader }
				if r.Lead && !slices.ContainsFunc(c.nodes, leads) {
					return fmt.Errorf("%q leads, and %s is preferred", q.Status.Leader, r.Node)
				}
			}
			return nil
		})
	}
}

// checkContents compares resources, counters and unsettled messages with want. It changes nothing.
func checkContents(c *cluster, want *contents) {
	t := c.t
	t.Helper()
	for _, n := range c.nodes {
		for path, text := range want.Resources {
			var released resource
			must(t, json.Unmarshal([]byte(text), &released))
			got, err := getJSON[resource](n, path)
			must(t, err)
			lost := missing(jsonValues(t, released.Spec), jsonValues(t, got.Spec))
			if got.Metadata != released.Metadata || len(lost) > 0 {
				t.Errorf("%s on %s is %+v with spec %s, want %s", path, n.name, got.Metadata, got.Spec, text)
			}
		}
		for _, path := range want.Deleted {
			if answer, err := n.get(path); err == nil {
				t.Errorf("%s was deleted and is back on %s: %s", path, n.name, answer)
			}
		}
	}
	conn := c.dial()
	defer conn.Close()
	for queue, q := range want.Queues {
		eventually(t, "the counters of "+queue+" match", func() error {
			got, err := getJSON[struct{ Live *counts }](c.nodes[0], "/v1/queues/"+queue)
			if err == nil && (got.Live == nil || *got.Live != q.Counts) {
				err = fmt.Errorf("got %+v, want %+v", got.Live, q.Counts)
			}
			return err
		})
		checkMessages(t, queue, conn.Peek(bounded(t), queue, client.PeekOptions{}), q.Messages)
	}
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), waitMax)
	t.Cleanup(cancel)
	return ctx
}

// checkMessages compares what a peek or a consumer yields with want, bodies included.
func checkMessages(t *testing.T, queue string, deliveries iter.Seq2[*client.Delivery, error], want []message) {
	t.Helper()
	var got []message
	for d, err := range deliveries {
		must(t, err)
		data, err := io.ReadAll(d.Body())
		must(t, err)
		m := message{Offset: d.Offset, Producer: d.Producer, Number: d.Seq, Length: len(data), Attempts: d.Attempt}
		if d.Producer == "" {
			m.Number = d.Offset
		}
		if !bytes.Equal(data, m.body()) {
			t.Errorf("%s: message %+v has another body: %.60q", queue, m, data)
		}
		got = append(got, m)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s: messages differ (-want +got):\n%s", queue, diff)
	}
}

// checkProducers sends each producer's last message again, which must not be stored, and then a new one.
func checkProducers(t *testing.T, conn *client.Client, queue string, q *queueContents) {
	t.Helper()
	ctx := bounded(t)
	for id, last := range q.Producers {
		p, err := conn.Producer(ctx, queue, client.ProducerOptions{ID: id, Want: wire.Stored(wire.Written)})
		must(t, err)
		if p.Next() != last.Number+1 {
			t.Errorf("%s: the next sequence of %s is %d, want %d", queue, id, p.Next(), last.Number+1)
		}
		retry := messageOf(last.body())
		retry.Seq = last.Number
		r, err := p.Publish(ctx, retry)
		if err != nil || r.Outcome != client.OK || r.Committed && r.Offset != last.Offset {
			t.Errorf("%s: the retry of %+v ended with %+v, %v", queue, last, r, err)
		}
		q.publish(t, p, id, 100) // its offset shows that the retry took none
		must(t, p.Close(ctx))
	}
}

// publish sends one message, expects it at the queue's next offset, and records it.
func (q *queueContents) publish(t *testing.T, p *client.Producer, id string, length int) {
	t.Helper()
	m := message{Offset: q.Counts.In, Producer: id, Number: q.Counts.In, Length: length}
	if id != "" {
		m.Number = q.Producers[id].Number + 1
		q.Producers[id] = m
	}
	r, err := p.Publish(bounded(t), messageOf(m.body()))
	if err != nil || r.Outcome != client.OK || r.Offset != m.Offset || id != "" && r.Seq != m.Number {
		t.Fatalf("the publish of %+v ended with %+v, %v", m, r, err)
	}
	q.Counts.In++
	q.Messages = append(q.Messages, m)
}

// checkDeliveries consumes the queue through the subscription that the release stored.
func checkDeliveries(t *testing.T, conn *client.Client, queue string, q *queueContents) {
	t.Helper()
	if len(q.Messages) == 0 {
		return
	}
	ctx := bounded(t)
	k, err := conn.Consumer(ctx, queue, client.ConsumerOptions{Subscription: "billing", Limit: uint64(len(q.Messages))})
	must(t, err)
	defer k.Close()
	for i := range q.Messages {
		q.Messages[i].Attempts++
	}
	checkMessages(t, queue, k.Deliveries(ctx), q.Messages)
}
