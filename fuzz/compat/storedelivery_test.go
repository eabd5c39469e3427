//go:build full

package compat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

const (
	deliveryFile = "delivery.tar.zst"
	// format2File is the deliveryFile of commit 4a261da, which wrote store format 2 at cluster version 5.
	format2File = "testdata/version5.tar.zst"
	// longest is the longest delay, time to live and lease. Those of the fixtures end that long after they were made.
	longest = 365 * 24 * time.Hour
)

// storedQueues are two queues of a fixture with the same history. The first has a snapshot, and the second only a log.
var storedQueues = []string{"snapshot", "log"}

// deliveryContents records what a fixture of deliveryFile holds beside deliveryMessages.
type deliveryContents struct {
	fixtureNodes
	Made   time.Time
	Specs  map[string]json.RawMessage // by admin path
	Leases map[string]client.Receipt  // by queue
}

// deliveryMessage is a message in each of storedQueues, with the header traceHeader.
type deliveryMessage struct {
	length     int
	delay, ttl time.Duration
	attempts   uint64
	dead       string
}

// The offsets of deliveryMessages that the generator settles.
const (
	movedOffset  = iota // is rejected and in the dead-letter queue, which is then full
	movingOffset        // is rejected, and its move has begun
	deadOffset          // has used its attempts, and waits for the next move
	releasedOffset
	leasedOffset
)

var deliveryMessages = []deliveryMessage{
	movedOffset:    {length: 10, attempts: 1, dead: wire.ReasonRejected},
	movingOffset:   {length: 11, attempts: 1, dead: wire.ReasonRejected},
	deadOffset:     {length: 12, attempts: 2, dead: wire.ReasonMaxAttempts},
	releasedOffset: {length: 13, attempts: 1, delay: longest},
	leasedOffset:   {length: 14, attempts: 1},
	{length: 15, delay: longest},
	{length: 16, ttl: longest},
	{length: 0},
	{length: wire.InlineMax},
	{length: 1<<20 + 1},
}

func generateDelivery(t *testing.T, r *release) { packSizes(t, r, deliveryFile, writeDelivery) }

// writeDelivery uses every log command of deliveryVersion, and saves the data directories after a kill -9.
func writeDelivery(c *cluster, bin, dir string) {
	want := deliveryContents{Made: time.Now(), Leases: map[string]client.Receipt{}}
	c.start(bin, c.nodes...)
	c.awaitHealthy()
	c.awaitVersion(deliveryVersion, c.nodes...)
	want.Leases["snapshot"] = fillDelivery(c, bin, "snapshot")
	causeSnapshot(c, bin, c.dial(), "snapshot")
	if len(c.nodes) > 1 {
		c.joinAndRemove(bin) // the control group's snapshot has the first policy
	}
	want.Leases["log"] = fillDelivery(c, bin, "log")
	want.Specs = c.readSpecs("/v1/queues/snapshot", "/v1/queues/log")
	want.fixtureNodes = c.fixtureNodes()
	c.awaitHealthy()
	c.kill(c.nodes...)
	saveFixture(c, dir, want)
}

// fillDelivery creates a queue with a policy and its dead-letter queue. It stores deliveryMessages, and ends the
// producer id of the first. It returns the receipt of the lease.
func fillDelivery(c *cluster, bin, queue string) client.Receipt {
	t, ctx, conn, replicas := c.t, bounded(c.t), c.dial(), strconv.Itoa(len(c.nodes))
	c.run(bin, "create", "queue", queue+"-dead", "--replicas", replicas, "--messages", "1", "--wait")
	c.run(bin, "create", "queue", queue, "--replicas", replicas, "--max-attempts", "2", "--backoff", "1ms",
		"--max-backoff", "1m", "--ack-timeout", "1h", "--dead-letter-queue", queue+"-dead", "--wait")
	for offset, x := range deliveryMessages {
		m := messageOf(body(queue, uint64(offset), x.length))
		if m.Headers, m.TTL = traceHeader, x.ttl; x.attempts == 0 {
			m.Delay = x.delay
		}
		id := "till"
		if offset == 0 {
			id = "ended"
		}
		p, err := conn.Producer(ctx, queue, client.ProducerOptions{ID: id, Want: wire.Stored(wire.Flushed)})
		must(t, err)
		if r, err := p.Publish(ctx, m); err != nil || r.Outcome != client.OK {
			t.Fatalf("a publish to %s ended with %+v, %v", queue, r, err)
		}
		must(t, p.Close(ctx))
	}
	lease := func(offset uint64) (d *client.Delivery) {
		var err error
		for d, err = range conn.Receive(ctx, queue, client.ReceiveOptions{Max: 1, Wait: time.Minute}) {
			must(t, err)
		}
		if d == nil || d.Offset != offset {
			t.Fatalf("%s leased %+v, want offset %d", queue, d, offset)
		}
		return d
	}
	must(t, lease(movedOffset).Reject(ctx))
	c.awaitLive(queue, "has moved a message", func(l status.Live) bool { return l.DeadLettered == 1 })
	must(t, lease(movingOffset).Reject(ctx))
	c.awaitLive(queue, "cannot end its move", func(l status.Live) bool { return l.DeadLetterTrouble != "" })
	must(t, lease(deadOffset).Release(ctx))
	c.awaitLive(queue, "has ended a backoff", func(l status.Live) bool { return l.Delayed == 1 })
	must(t, lease(deadOffset).Release(ctx))
	must(t, lease(releasedOffset).ReleaseAfter(ctx, longest))
	leased := lease(leasedOffset)
	must(t, leased.Extend(ctx, longest))
	c.run(bin, "delete", "producer", queue, "ended")
	return leased.Receipt()
}

// causeSnapshot gives every replica enough to free for a snapshot: a large message that repeats a sequence with
// another body. The queue refuses it only when it applies it.
func causeSnapshot(c *cluster, bin string, conn *client.Client, queue string) {
	t, ctx := c.t, bounded(c.t)
	p, err := conn.Producer(ctx, queue, client.ProducerOptions{ID: "till", Want: wire.Stored(wire.Flushed)})
	must(t, err)
	m := messageOf(body(bulkProducer, 1, snapshotBytes))
	m.Seq = p.Next() - 1
	if r, err := p.Publish(ctx, m); err != nil || r.Err == nil || r.Err.Code != wire.SequenceConflict {
		t.Fatalf("the repeat ended with %+v, %v", r, err)
	}
	awaitSnapshots(c, bin, queue, m.Seq)
}

// awaitSnapshots waits until every node has a snapshot of a queue that covers the given number of entries.
func awaitSnapshots(c *cluster, bin, queue string, entries uint64) {
	q, err := getJSON[resource](c.nodes[0], "/v1/queues/"+queue)
	must(c.t, err)
	for _, n := range c.nodes {
		eventually(c.t, n.name+" takes a snapshot of "+queue, func() error {
			if index := c.snapshotIndexes(bin, n)[q.Metadata.UID]; index < entries {
				return fmt.Errorf("its newest is at %d", index)
			}
			return nil
		})
	}
}

// TestDeliveryStoreOpens starts today's binary on data directories with headers, delays, leases and dead letters.
func TestDeliveryStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	t.Run("format 2", func(t *testing.T) {
		t.Parallel()
		forEachSize(t, format2File, checkDeliveryStore)
	})
	forEachRelease(t, deliveryVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(deliveryFile), checkDeliveryStore)
	})
}

func checkDeliveryStore(c *cluster, want *deliveryContents) {
	t := c.t
	c.start(currentBinary(t), c.nodes...)
	c.checkSpecs(want.Specs)
	conn, running := c.dial(), time.Since(want.Made) < longest-time.Hour
	for _, queue := range storedQueues {
		checkDeliveryMessages(t, conn, queue, running)
		checkEndedProducer(t, conn, queue)
		if running {
			checkLease(t, conn, queue, want.Leases[queue])
		}
		checkMovesEnd(c, conn, queue, releasedOffset, func(offset int) int { return offset })
		checkRedrive(c, queue, releasedOffset)
	}
}

// peeked is what a peek shows of a message. Durations are reduced to whether they run.
type peeked struct {
	Offset, Attempts uint64
	Body             bool // it is the expected one
	Headers          wire.Headers
	Delayed, Expires bool
	Dead             string
}

// peekAll reads a queue, again if its leader changes. want returns the body of an offset.
func peekAll(t *testing.T, conn *client.Client, queue string, want func(offset uint64) []byte) (list []peeked) {
	t.Helper()
	eventually(t, queue+" can be read", func() error {
		list = nil
		for d, err := range conn.Peek(bounded(t), queue, client.PeekOptions{States: true}) {
			if err != nil {
				return err
			}
			data, err := io.ReadAll(d.Body())
			if err != nil {
				return err
			}
			list = append(list, peeked{
				d.Offset, d.Attempt, bytes.Equal(data, want(d.Offset)), d.Headers, d.State.Delay > 0, d.State.TTL > 0, d.State.Dead,
			})
		}
		return nil
	})
	return list
}

func deliveryBody(queue string) func(uint64) []byte {
	return func(offset uint64) []byte {
		return body(queue, offset, deliveryMessages[min(int(offset), len(deliveryMessages)-1)].length)
	}
}

// checkDeliveryMessages compares a queue with deliveryMessages. Unless the longest durations are still running, it
// leaves out the states that they decide.
func checkDeliveryMessages(t *testing.T, conn *client.Client, queue string, running bool) {
	t.Helper()
	var want []peeked
	for offset, m := range deliveryMessages {
		want = append(want, peeked{uint64(offset), m.attempts, true, traceHeader, m.delay > 0, m.ttl > 0, m.dead})
	}
	want, got := want[movingOffset:], peekAll(t, conn, queue, deliveryBody(queue))
	for i := range min(len(want), len(got)) {
		if !running && want[i].Dead == "" {
			want[i].Delayed, want[i].Expires, want[i].Dead = got[i].Delayed, got[i].Expires, got[i].Dead
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s: messages differ (-want +got):\n%s", queue, diff)
	}
}

// checkEndedProducer repeats the one sequence of the id that an admin ended. It must not be stored again.
func checkEndedProducer(t *testing.T, conn *client.Client, queue string) {
	t.Helper()
	// After a start, the leadership may still move to the planned node. An attempt across that has no certain answer.
	eventually(t, "the ended id of "+queue+" gets an answer", func() error {
		ctx := bounded(t)
		p, err := conn.Producer(ctx, queue, client.ProducerOptions{ID: "ended", Want: wire.Stored(wire.Flushed)})
		must(t, err)
		defer func() { _ = p.Close(ctx) }() // it reports the refused retry again
		r, err := p.Publish(ctx, client.Message{Bytes: []byte("again"), Seq: 1})
		if r.Outcome == client.Indeterminate && p.Next() == 2 {
			return r.Err
		}
		refusal := r.Err
		if errors.As(err, &refusal); p.Next() != 2 || refusal == nil || refusal.Code != wire.SequenceRetired {
			t.Errorf("%s: the ended id goes on at %d, and its retry ends with %+v, %v", queue, p.Next(), r, err)
		}
		return nil
	})
}

// checkLease extends the stored lease, which is safe to repeat.
func checkLease(t *testing.T, conn *client.Client, queue string, receipt client.Receipt) {
	t.Helper()
	var codes []wire.Code
	eventually(t, "the lease of "+queue+" is extended", func() (err error) {
		codes, err = conn.Settle(bounded(t), queue, []client.Settlement{{Receipt: receipt, Extend: time.Hour}})
		return err
	})
	if !slices.Equal(codes, []wire.Code{wire.OK}) {
		t.Errorf("%s: the extension of its lease ends with %v", queue, codes)
	}
}

// checkMovesEnd removes the limit of the dead-letter queue. The queue must then have moved the given number of
// messages, and all dead letters must be there. origin maps an index of deliveryMessages to its offset.
func checkMovesEnd(c *cluster, conn *client.Client, queue string, moves uint64, origin func(int) int) {
	c.apply(currentBinary(c.t), fmt.Sprintf(`{"kind": "Queue", "metadata": {"name": "%s-dead"}, "spec": {"replicas": %d}}`,
		queue, len(c.nodes)))
	c.awaitLive(queue, "has no dead letters", func(l status.Live) bool { return l.DeadLettered >= moves && l.Dead == 0 })
	var want []peeked
	for offset, m := range deliveryMessages[:releasedOffset] {
		want = append(want, peeked{Offset: uint64(offset), Body: true, Headers: append(slices.Clone(traceHeader),
			wire.Header{Key: wire.HeaderOriginQueue, Value: queue},
			wire.Header{Key: wire.HeaderOriginOffset, Value: strconv.Itoa(origin(offset))},
			wire.Header{Key: wire.HeaderReason, Value: m.dead},
			wire.Header{Key: wire.HeaderAttempts, Value: fmt.Sprint(m.attempts)})})
	}
	got := peekAll(c.t, conn, queue+"-dead", deliveryBody(queue))
	expired := func(p peeked) bool { return p.Headers.Get(wire.HeaderReason) == wire.ReasonExpired } // after longest
	if diff := cmp.Diff(want, slices.DeleteFunc(got, expired)); diff != "" {
		c.t.Errorf("%s-dead: messages differ (-want +got):\n%s", queue, diff)
	}
}

// checkRedrive moves count dead letters back to their origin, whichever version has stored them.
func checkRedrive(c *cluster, queue string, count uint64) {
	eventually(c.t, "the dead letters of "+queue+" are redriven", func() error {
		if r := c.try(currentBinary(c.t), "redrive", queue+"-dead"); r.status != 0 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	c.awaitLive(queue+"-dead", "is empty", func(l status.Live) bool { return l.Redriven >= count })
}
