//go:build full

package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
)

// exitRefused is the exit status of a command that the cluster has refused.
const exitRefused = 3

var traceHeader = wire.Headers{{Key: "trace", Value: "4bf9\x00\xff"}}

// awaitLive waits until the counts of a queue's leader satisfy a condition.
func (c *cluster) awaitLive(queue, what string, so func(status.Live) bool) {
	c.t.Helper()
	eventually(c.t, queue+" "+what, func() error {
		q, err := getJSON[status.Queue](c.nodes[0], "/v1/queues/"+queue)
		if err == nil && (q.Live == nil || !so(*q.Live)) {
			err = fmt.Errorf("its counts are %+v", q.Live)
		}
		return err
	})
}

// checkDeadLetter gives a queue a policy, with the command line cli. Its message with a header must then expire, and
// move from the node that leads the queue to the one that leads the dead-letter queue.
func (c *cluster) checkDeadLetter(cli, queue string, from, to *node) {
	c.t.Helper()
	c.run(cli, "create", "queue", queue+"-dead", "--replicas", "3", "--wait")
	c.apply(cli, fmt.Sprintf(`{"kind": "Queue", "metadata": {"name": %q},
		"spec": {"replicas": 3, "delivery": {"deadLetterQueue": "%[1]s-dead"}}}`, queue))
	c.lead(from, queue)
	c.lead(to, queue+"-dead")
	c.run(cli, "pub", queue, "hello", "--producer", "once", "--header", "k=v", "--ttl", "1ms")
	c.awaitLive(queue, "has moved its dead letter", func(l status.Live) bool { return l.DeadLettered == 1 })
	c.awaitLive(queue+"-dead", "has the dead letter", func(l status.Live) bool { return l.In == 1 && l.Ready == 1 })
	checkRedrive(c, queue, 1)
}

// checkHeadersAreHidden publishes messages with headers, of sizes around each way to store a body. The released command
// line must show only their payloads as bodies. It verifies the digest of each.
func checkHeadersAreHidden(c *cluster, released string) {
	t, ctx := c.t, bounded(c.t)
	const queue = "headers"
	c.run(released, "create", "queue", queue, "--replicas", "3", "--wait")
	lengths := []int{0, 5, wire.InlineMax, wire.InlineMax + 1, 1 << 20, 1<<20 + 1}
	p, err := c.dial().Producer(ctx, queue, client.ProducerOptions{ID: "till", Want: wire.Stored(wire.Flushed)})
	must(t, err)
	for i, length := range lengths {
		m := messageOf(body("till", uint64(i), length))
		m.Headers, m.TTL = traceHeader, time.Hour
		if r, err := p.Publish(ctx, m); err != nil || r.Outcome != client.OK {
			t.Fatalf("the publish of %d bytes ended with %+v, %v", length, r, err)
		}
	}
	must(t, p.Close(ctx))
	count := strconv.Itoa(len(lengths))
	for _, args := range [][]string{{"peek", queue}, {"sub", queue, "--subscription", "old"}} {
		out := c.run(released, append(args, "--count", count, "-o", "json")...)
		lines := json.NewDecoder(strings.NewReader(out))
		for i, length := range lengths {
			var got struct{ Body []byte }
			must(t, lines.Decode(&got))
			if data := got.Body; !bytes.Equal(data, body("till", uint64(i), length)) {
				t.Errorf("%s shows message %d of %d bytes as %d bytes: %.60q", args[0], i, length, len(data), data)
			}
		}
	}
	c.awaitLive(queue, "is empty", func(l status.Live) bool { return l.Accepted == uint64(len(lengths)) })
}
