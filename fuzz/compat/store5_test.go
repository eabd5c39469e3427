package compat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/wire"
)

const (
	version5File = "testdata/version5.tar.zst"
	// longest is the longest delay, time to live and lease. Those of the fixtures end that long after they were made.
	longest = 365 * 24 * time.Hour
)

// version5Queues are the queues of a fixture that have a policy. The first has a snapshot, and the second only a log.
var version5Queues = []string{"snapshot", "log"}

// version5Contents records what a fixture of cluster version 5 holds beside version5Messages.
type version5Contents struct {
	Nodes     int
	Addresses []string
	Made      time.Time
	Specs     map[string]json.RawMessage // by admin path
	Leases    map[string]client.Receipt  // by queue
}

// version5Message is a message in each of version5Queues, with the header traceHeader.
type version5Message struct {
	length     int
	delay, ttl time.Duration
	attempts   uint64
	dead       string
}

// The offsets of version5Messages that the generator settles.
const (
	movedOffset  = iota // is rejected and in the dead-letter queue, which is then full
	movingOffset        // is rejected, and its move has begun
	deadOffset          // has used its attempts, and waits for the next move
	releasedOffset
	leasedOffset
)

var version5Messages = []version5Message{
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

// TestWriteVersion5 writes the fixtures of TestVersion5StoreOpens with today's binary. Once version 5 is released, that
// would hide a break, so it refuses to replace them.
func TestWriteVersion5(t *testing.T) {
	if !*generate {
		t.Skip("writes testdata; run it with -generate")
	}
	if _, err := os.Stat(version5File); err == nil {
		t.Fatalf("%s exists", version5File)
	}
	out := t.TempDir()
	writeVersion5(t, filepath.Join(out, "single"), 1)
	writeVersion5(t, filepath.Join(out, "cluster"), 3)
	pack(t, out, version5File)
}

// writeVersion5 uses every log command of the version, and saves the data directories after a kill -9.
func writeVersion5(t *testing.T, dir string, size int) {
	bin := currentBinary(t)
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254)) // as in generateStore
	c := newCluster(t, bin, t.TempDir(), host, size)
	want := version5Contents{
		Nodes: size, Made: time.Now(), Specs: map[string]json.RawMessage{}, Leases: map[string]client.Receipt{},
	}
	c.start(bin, c.nodes...)
	c.awaitHealthy()
	c.awaitVersion(deliveryVersion, c.nodes...)
	c.run(bin, "client", "add", "shop", "--publish", "log")
	c.run(bin, "client", "token", "add", "shop")
	paths, replicas := []string{"/v1/clients/shop"}, strconv.Itoa(size)
	for _, queue := range version5Queues {
		c.run(bin, "create", "queue", queue+"-dead", "--replicas", replicas, "--messages", "1", "--wait")
		c.run(bin, "create", "queue", queue, "--replicas", replicas, "--max-attempts", "2", "--backoff", "1ms",
			"--max-backoff", "1m", "--ack-timeout", "1h", "--dead-letter-queue", queue+"-dead", "--wait")
		want.Leases[queue] = fillVersion5(c, queue)
		paths = append(paths, "/v1/queues/"+queue)
		if queue == "snapshot" && size > 1 { // the control group's snapshot has the first policy and the token
			want.Addresses = []string{c.joinAndRemove(bin).address}
		}
	}
	for _, path := range paths {
		r, err := getJSON[resource](c.nodes[0], path)
		must(t, err)
		want.Specs[path] = r.Spec
	}
	c.awaitHealthy()
	c.kill(c.nodes...)
	for _, n := range c.nodes {
		must(t, os.CopyFS(filepath.Join(dir, n.name), os.DirFS(n.dir)))
		if size > 1 {
			want.Addresses = append(want.Addresses, n.address)
		}
	}
	must(t, os.CopyFS(filepath.Join(dir, "keys"), os.DirFS(filepath.Join(c.dir, "keys"))))
	text, err := json.MarshalIndent(want, "", "  ")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, contentsFile), text, 0o600))
}

// fillVersion5 stores version5Messages and ends the producer id of the first. It returns the receipt of the lease.
func fillVersion5(c *cluster, queue string) client.Receipt {
	t, ctx, conn := c.t, bounded(c.t), c.dial()
	for offset, x := range version5Messages {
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
	c.awaitLive(queue, "has moved a message", func(l admin.Live) bool { return l.DeadLettered == 1 })
	must(t, lease(movingOffset).Reject(ctx))
	c.awaitLive(queue, "cannot end its move", func(l admin.Live) bool { return l.DeadLetterTrouble != "" })
	must(t, lease(deadOffset).Release(ctx))
	c.awaitLive(queue, "has ended a backoff", func(l admin.Live) bool { return l.Delayed == 1 })
	must(t, lease(deadOffset).Release(ctx))
	must(t, lease(releasedOffset).ReleaseAfter(ctx, longest))
	leased := lease(leasedOffset)
	must(t, leased.Extend(ctx, longest))
	c.run(currentBinary(t), "delete", "producer", queue, "ended")
	if queue == "snapshot" {
		causeSnapshot(c, conn, queue)
	}
	return leased.Receipt()
}

// causeSnapshot gives every replica enough to free for a snapshot: a large message that repeats a sequence with
// another body. The queue refuses it only when it applies it.
func causeSnapshot(c *cluster, conn *client.Client, queue string) {
	t, ctx := c.t, bounded(c.t)
	p, err := conn.Producer(ctx, queue, client.ProducerOptions{ID: "till", Want: wire.Stored(wire.Flushed)})
	must(t, err)
	m := messageOf(body(bulkProducer, 1, snapshotBytes))
	m.Seq = p.Next() - 1
	if r, err := p.Publish(ctx, m); err != nil || r.Err == nil || r.Err.Code != wire.SequenceConflict {
		t.Fatalf("the repeat ended with %+v, %v", r, err)
	}
	q, err := getJSON[resource](c.nodes[0], "/v1/queues/"+queue)
	must(t, err)
	for _, n := range c.nodes {
		eventually(t, n.name+" takes a snapshot of "+queue, func() error {
			if index := c.snapshotIndexes(currentBinary(t), n)[q.Metadata.UID]; index < uint64(len(version5Messages)) {
				return fmt.Errorf("its newest is at %d", index)
			}
			return nil
		})
	}
}

// TestVersion5StoreOpens starts today's binary on data directories that were written at cluster version 5.
func TestVersion5StoreOpens(t *testing.T) {
	bin := currentBinary(t)
	for _, name := range []string{"single", "cluster"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := unpack(t, version5File, name)
			data, err := os.ReadFile(filepath.Join(dir, contentsFile))
			must(t, err)
			var want version5Contents
			must(t, json.Unmarshal(data, &want))
			for _, address := range want.Addresses {
				occupy(t, address)
			}
			c := openCluster(t, dir, "127.0.0.1", want.Nodes)
			c.verifyStores(bin)
			c.start(bin, c.nodes...)
			for path, spec := range want.Specs {
				got, err := getJSON[resource](c.nodes[0], path)
				must(t, err)
				if lost := missing(jsonValues(t, spec), jsonValues(t, got.Spec)); len(lost) > 0 {
					t.Errorf("%s has lost %q", path, lost)
				}
			}
			conn := c.dial()
			for _, queue := range version5Queues {
				running := time.Since(want.Made) < longest-time.Hour
				checkVersion5Messages(t, conn, queue, running)
				checkEndedProducer(t, conn, queue)
				if running {
					checkLease(t, conn, queue, want.Leases[queue])
				}
				checkMoveGoesOn(c, conn, queue)
			}
		})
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

func version5Body(queue string) func(uint64) []byte {
	return func(offset uint64) []byte {
		return body(queue, offset, version5Messages[min(int(offset), len(version5Messages)-1)].length)
	}
}

// checkVersion5Messages compares a queue with version5Messages. Unless the longest durations are still running, it
// leaves out the states that they decide.
func checkVersion5Messages(t *testing.T, conn *client.Client, queue string, running bool) {
	t.Helper()
	var want []peeked
	for offset, m := range version5Messages {
		want = append(want, peeked{uint64(offset), m.attempts, true, traceHeader, m.delay > 0, m.ttl > 0, m.dead})
	}
	want, got := want[movingOffset:], peekAll(t, conn, queue, version5Body(queue))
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
	ctx := bounded(t)
	p, err := conn.Producer(ctx, queue, client.ProducerOptions{ID: "ended", Want: wire.Stored(wire.Flushed)})
	must(t, err)
	r, err := p.Publish(ctx, client.Message{Bytes: []byte("again"), Seq: 1})
	refusal := r.Err
	if errors.As(err, &refusal); p.Next() != 2 || refusal == nil || refusal.Code != wire.SequenceRetired {
		t.Errorf("%s: the ended id goes on at %d, and its retry ends with %+v, %v", queue, p.Next(), r, err)
	}
	_ = p.Close(ctx) // it reports the refused retry again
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

// checkMoveGoesOn removes the limit of the dead-letter queue. The stored move must end, and the next one too.
func checkMoveGoesOn(c *cluster, conn *client.Client, queue string) {
	c.apply(currentBinary(c.t), fmt.Sprintf(`{"kind": "Queue", "metadata": {"name": "%s-dead"}, "spec": {"replicas": %d}}`,
		queue, len(c.nodes)))
	c.awaitLive(queue, "has moved its dead letters", func(l admin.Live) bool { return l.DeadLettered >= 3 && l.Dead == 0 })
	var want []peeked
	for offset, m := range version5Messages[:releasedOffset] {
		want = append(want, peeked{Offset: uint64(offset), Body: true, Headers: append(slices.Clone(traceHeader),
			wire.Header{Key: wire.HeaderOriginQueue, Value: queue},
			wire.Header{Key: wire.HeaderOriginOffset, Value: strconv.Itoa(offset)},
			wire.Header{Key: wire.HeaderReason, Value: m.dead},
			wire.Header{Key: wire.HeaderAttempts, Value: fmt.Sprint(m.attempts)})})
	}
	got := peekAll(c.t, conn, queue+"-dead", version5Body(queue))
	expired := func(p peeked) bool { return p.Headers.Get(wire.HeaderReason) == wire.ReasonExpired } // after longest
	if diff := cmp.Diff(want, slices.DeleteFunc(got, expired)); diff != "" {
		c.t.Errorf("%s-dead: messages differ (-want +got):\n%s", queue, diff)
	}
}
