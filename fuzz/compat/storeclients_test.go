//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

const (
	clientsFile = "clients.tar.zst"
	// lineQueue is the queue between a file source and a file sink.
	lineQueue = "lines"
)

// clientsContents records a fixture with what clients and connectors leave in a cluster that is killed while they run.
type clientsContents struct {
	fixtureNodes
	Specs               map[string]json.RawMessage // by admin path
	Token, RevokedToken string                     // of the client shop
}

// heldMessages is the number of messages in each of storedQueues. A named and an unnamed subscription hold one each.
const heldMessages = 3

func generateClients(t *testing.T, r *release) {
	packSizes(t, r, clientsFile, func(c *cluster, bin, dir string) {
		c.serveEverything(r)
		writeClients(c, bin, dir)
	})
}

func writeClients(c *cluster, bin, dir string) {
	replicas := strconv.Itoa(len(c.nodes))
	c.start(bin, c.nodes...)
	c.awaitHealthy()
	c.awaitVersion(deliveryVersion, c.nodes...)
	c.run(bin, "client", "add", "shop", "--publish", "log", "--publish", "snap*", "--out", "clients/shop")
	want := clientsContents{
		Token:        strings.TrimSpace(c.run(bin, "client", "token", "add", "shop", "web")),
		RevokedToken: strings.TrimSpace(c.run(bin, "client", "token", "add", "shop", "old")),
	}
	c.run(bin, "create", "queue", lineQueue, "--replicas", replicas, "--wait")
	appendLines(c, "one\ntwo\n")
	c.apply(bin, fileConnector("reader", "source", "in.txt", "stored:flushed", "none"))
	c.apply(bin, fileConnector("writer", "sink", "out.txt", "flushed", "duplicates"))
	awaitLines(c, "one\ntwo\n")
	if len(c.nodes) > 1 {
		c.joinAndRemove(bin) // the control group's snapshot has all of the above
	}

	c.run(bin, "client", "token", "revoke", "shop", "old")
	c.run(bin, "client", "add", "revoked", "--role", "admin", "--out", "clients/revoked")
	c.run(bin, "client", "revoke", "revoked")
	c.run(bin, "create", "queue", "snapshot", "--replicas", replicas, "--max-attempts", "5", "--wait")
	c.run(bin, "create", "queue", "log", "--replicas", replicas, "--wait")
	c.run(bin, "create", "queue", "single", "--single-active-consumer", "--ttl", "24h", "--wait")
	c.awaitHealthy()
	c.awaitPreferredLeaders(storedQueues...)
	for _, queue := range storedQueues {
		holdMessages(c, queue)
	}
	causeSnapshot(c, bin, c.dialAs("clients/shop", "shop"), "snapshot")
	for _, queue := range storedQueues {
		c.awaitLive(queue, "has two open deliveries", func(l status.Live) bool { return l.Unsettled == 2 })
	}
	want.Specs = c.readSpecs("/v1/clients/shop", "/v1/connectors/reader", "/v1/connectors/writer", "/v1/queues/single")
	want.fixtureNodes = c.fixtureNodes()
	c.kill(c.nodes...)
	saveFixture(c, dir, want, "clients", "files")
}

// holdMessages publishes as the client shop, and leaves a delivery open in a named and in an unnamed subscription.
func holdMessages(c *cluster, queue string) {
	t, ctx := c.t, bounded(c.t)
	o := client.ProducerOptions{ID: "till", Want: wire.Stored(wire.Flushed)}
	p, err := c.dialAs("clients/shop", "shop").Producer(ctx, queue, o)
	must(t, err)
	q := queueContents{Producers: map[string]message{}}
	for range heldMessages {
		q.publish(t, p, "till", 20)
	}
	must(t, p.Close(ctx))
	for _, subscription := range []string{"billing", ""} {
		k, err := c.dial().Consumer(ctx, queue, client.ConsumerOptions{Subscription: subscription, Limit: 1})
		must(t, err)
		for _, err := range k.Deliveries(ctx) {
			must(t, err)
		}
	}
}

func fileConnector(name, direction, file, evidence, loss string) string {
	return fmt.Sprintf(`{"kind": "Connector", "metadata": {"name": %q}, "spec": {"protocol": "file", "direction": %q,
  "address": %q, "queue": %q, "evidence": %q, "loss": %q, "policy": {"node": "n1"}}}`,
		name, direction, file, lineQueue, evidence, loss)
}

// appendLines appends to the file of the source.
func appendLines(c *cluster, text string) {
	c.t.Helper()
	f, err := os.OpenFile(filepath.Join(c.dir, "files", "in.txt"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(c.t, err)
	_, err = f.WriteString(text)
	must(c.t, err)
	must(c.t, f.Close())
}

// awaitLines waits until the lines of text, and no others, have passed through the queue into the file of the sink.
func awaitLines(c *cluster, text string) {
	c.t.Helper()
	lines := uint64(strings.Count(text, "\n"))
	c.awaitLive(lineQueue, "passes its lines", func(l status.Live) bool { return l.In >= lines && l.Accepted == l.In })
	got, err := os.ReadFile(filepath.Join(c.dir, "files", "out.txt"))
	must(c.t, err)
	if string(got) != text {
		c.t.Errorf("the sink wrote %q, want %q", got, text)
	}
}

// TestClientsStoreOpens starts today's binary on data directories with clients, tokens, open deliveries and running
// connectors.
func TestClientsStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, deliveryVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(clientsFile), func(c *cluster, want *clientsContents) {
			c.serveEverything(r)
			c.start(currentBinary(c.t), c.nodes...)
			c.awaitHealthy()
			c.awaitPreferredLeaders(append(storedQueues, lineQueue)...)
			c.checkSpecs(want.Specs)
			checkPermissions(c, want)
			for _, queue := range storedQueues {
				checkHeldMessages(c, queue)
			}
			appendLines(c, "three\n")
			awaitLines(c, "one\ntwo\nthree\n")
		})
	})
}

// checkPermissions expects that the keys and tokens may do what they could, and no more.
func checkPermissions(c *cluster, want *clientsContents) {
	t, ctx := c.t, bounded(c.t)
	if answer, err := c.nodes[0].get("/v1/clients/revoked"); err == nil {
		t.Errorf("the revoked client is back: %s", answer)
	}
	shop, o := c.dialAs("clients/shop", "shop"), client.ProducerOptions{ID: "till", Want: wire.Stored(wire.Flushed)}
	if _, err := shop.Producer(ctx, lineQueue, o); codeOf(err) != wire.NotAllowed {
		t.Errorf("shop publishes to a queue without permission: %v", err)
	}
	https := c.tlsClient()
	for _, queue := range storedQueues {
		if _, err := c.dial().Producer(ctx, queue, o); codeOf(err) != wire.ProducerOwned {
			t.Errorf("%s: another key takes the producer id of shop: %v", queue, err)
		}
		p, err := shop.Producer(ctx, queue, o)
		must(t, err)
		if p.Next() != heldMessages+1 {
			t.Errorf("%s: the producer id of shop goes on at %d", queue, p.Next())
		}
		must(t, p.Close(ctx))

		// The request repeats the last message, so checkHeldMessages finds no further one.
		url := fmt.Sprintf("https://%s/v1/queues/%s/messages?producer=till&seq=%d", c.nodes[0].api, queue, heldMessages)
		for token, status := range map[string]int{want.Token: http.StatusOK, want.RevokedToken: http.StatusUnauthorized} {
			header := http.Header{"Authorization": {"Bearer " + token}}
			a, err := request(ctx, https, http.MethodPost, url, header, string(body("till", heldMessages, 20)))
			if err != nil || a.status != status {
				t.Errorf("%s: a publish with a token ends with %d %s, %v; want %d", queue, a.status, a.body, err, status)
			}
		}
	}
}

// checkHeldMessages expects every message again. The two that were open have had one attempt.
func checkHeldMessages(c *cluster, queue string) {
	t, ctx := c.t, bounded(c.t)
	k, err := c.dial().Consumer(ctx, queue, client.ConsumerOptions{Subscription: "billing", Limit: heldMessages})
	must(t, err)
	defer k.Close()
	attempts := make(map[uint64]uint64)
	for d, err := range k.Deliveries(ctx) {
		must(t, err)
		attempts[d.Offset] = d.Attempt
		must(t, d.Accept(ctx))
	}
	if diff := cmp.Diff(map[uint64]uint64{0: 2, 1: 2, 2: 1}, attempts); diff != "" {
		t.Errorf("%s: the attempts by offset differ (-want +got):\n%s", queue, diff)
	}
	_, err = k.Flush(ctx)
	must(t, err)
	c.awaitLive(queue, "is empty and has only its named subscription", func(l status.Live) bool {
		return l.In == heldMessages && l.Accepted == heldMessages && l.Subscriptions == 1
	})
}
