//go:build full

package compat

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

const routingFile = "routing.tar.zst"

// routingContents records a fixture in which fillRouting has run for each of storedQueues. The fixture also has a
// backupFile of the same state.
type routingContents struct {
	fixtureNodes
	Made     time.Time
	Specs    map[string]json.RawMessage // by admin path
	Bindings map[string]json.RawMessage // by admin path
}

// keyedMessages are the messages of each of storedQueues, by offset. Their keys are remembered for longest.
var keyedMessages = []client.Message{
	{IdempotencyKey: "plain", Bytes: body("plain", 0, 20)},
	{IdempotencyKey: "compressed", Bytes: body("compressed", 1, 300_000), Priority: 1},
	{IdempotencyKey: "traced", Bytes: body("traced", 2, 3000), Priority: 7, Headers: wire.Headers{
		{Key: "traceparent", Value: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"},
	}},
}

func generateRouting(t *testing.T, r *release) {
	packSizes(t, r, routingFile, func(c *cluster, bin, dir string) {
		want := routingContents{Made: time.Now(), Bindings: map[string]json.RawMessage{}}
		c.serveEverything(r)
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		c.awaitVersion(routingVersion, c.nodes...)
		c.run(bin, "client", "add", "shop", "--admin", "*", "--publish", "*", "--consume-exchange", "*",
			"--admin-exchange", "*", "--out", "clients/shop")
		context, err := os.ReadFile(filepath.Join(c.dir, "clients", "shop", "context.yaml"))
		must(t, err)
		c.write("clients/shop/context.yaml", fmt.Sprintf("%sadmin: https://%s\n", context, c.nodes[0].api))
		fillRouting(c, bin, "snapshot")
		causeSnapshotWithKey(c, bin, "snapshot")
		if len(c.nodes) > 1 {
			c.joinAndRemove(bin) // the control group's snapshot has the first exchanges and bindings
		}
		fillRouting(c, bin, "log")
		paths := []string{"/v1/clients/shop"}
		for _, queue := range storedQueues {
			paths = append(paths, "/v1/queues/"+queue, "/v1/queues/"+queue+"-amqp", "/v1/exchanges/"+queue+"-in")
			for _, path := range []string{"/v1/exchanges/" + queue + "-in/bindings", "/v1/queues/" + queue + "/bindings"} {
				bindings, err := c.nodes[0].get(path)
				must(t, err)
				want.Bindings[path] = bindings
			}
		}
		want.Specs, want.fixtureNodes = c.readSpecs(paths...), c.fixtureNodes()
		must(t, os.Mkdir(filepath.Join(c.dir, "backup"), 0o700))
		c.run(bin, "backup", "--out", filepath.Join("backup", backupFile))
		c.awaitHealthy()
		c.kill(c.nodes...)
		saveFixture(c, dir, want, "backup")
	})
}

// fillRouting has the client shop bind QUEUE-in to QUEUE-all, and that to the queue, which gets keyedMessages. AMQP
// declares QUEUE-amqp and publishes two messages. It rejects the first into QUEUE-dlx, which has no binding.
func fillRouting(c *cluster, bin, queue string) {
	t := c.t
	c.run(bin, "create", "queue", queue, "--replicas", strconv.Itoa(len(c.nodes)), "--compression", "zstd",
		"--deduplication-keys", "50", "--deduplication-window", longest.String(), "--wait")
	for _, command := range []string{
		"create exchange Q-in --type topic --wait", "create exchange Q-all --type fanout --auto-delete --wait",
		"bind Q-in exchange/Q-all --key order.*.paid", "bind Q-all Q",
	} {
		c.run(bin, strings.Fields(strings.ReplaceAll(command, "Q", queue)+" --context clients/shop")...)
	}
	c.awaitPreferredLeaders(queue)
	conn := c.dial()
	for _, m := range keyedMessages {
		_, err := conn.PublishMessage(bounded(t), queue, m)
		must(t, err)
	}
	must(t, c.nodes[0].withChannel(func(ch *amqp091.Channel) error {
		must(t, ch.ExchangeDeclare(queue+"-dlx", "direct", true, false, false, false, nil))
		must(t, declareStored(ch, queue))
		must(t, ch.QueueBind(queue+"-amqp", "job.#", queue+"-in", false, nil))
		c.awaitPreferredLeaders(queue + "-amqp")
		must(t, publishAMQP(ch, queue+"-in", "job.first", 2))
		must(t, getAMQP(t, ch, queue+"-amqp", 2).Reject(false))
		return publishAMQP(ch, queue+"-in", "job.second", 8)
	}))
	c.awaitLive(queue+"-amqp", "has a dead letter", func(l status.Live) bool { return l.Dead == 1 })
}

func declareStored(ch *amqp091.Channel, queue string) error {
	_, err := ch.QueueDeclare(queue+"-amqp", true, false, false, false, amqp091.Table{
		"x-dead-letter-exchange": queue + "-dlx", "x-dead-letter-routing-key": "dead", "x-delivery-limit": 5,
		"x-max-length": 100, "x-overflow": "reject-publish",
	})
	return err
}

// getAMQP waits for the next message of a queue, and expects the amqpMessage of the given number.
func getAMQP(t *testing.T, ch *amqp091.Channel, queue string, number uint64) (d amqp091.Delivery) {
	t.Helper()
	eventually(t, queue+" has a message", func() error {
		got, ok, err := ch.Get(queue, false)
		if must(t, err); !ok {
			return errors.New("it is empty")
		}
		d = got
		return nil
	})
	if got := checkAMQPMessage(t, d); got != number {
		t.Errorf("%s delivers message %d, want %d", queue, got, number)
	}
	return d
}

// causeSnapshotWithKey is causeSnapshot for a compressed queue, with a message that repeats a key.
func causeSnapshotWithKey(c *cluster, bin, queue string) {
	m := client.Message{IdempotencyKey: "plain", Bytes: incompressible(snapshotBytes)}
	if r, err := c.dial().PublishMessage(bounded(c.t), queue, m); r.Err == nil || r.Err.Code != wire.KeyConflict {
		c.t.Fatalf("the repeat ended with %+v, %v", r, err)
	}
	awaitSnapshots(c, bin, queue, uint64(len(keyedMessages)))
}

func incompressible(length int) []byte {
	b := make([]byte, length)
	_, _ = rand.Read(b) // it never fails
	return b
}

// TestRoutingStoreOpens starts today's binary on data directories with exchanges, bindings, idempotency keys,
// priorities, compressed bodies and messages of AMQP.
func TestRoutingStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, routingVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(routingFile), func(c *cluster, want *routingContents) {
			c.serveEverything(r)
			c.start(currentBinary(c.t), c.nodes...)
			c.awaitHealthy()
			c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
			c.awaitPreferredLeaders(storedQueues...)
			if time.Since(want.Made) < longest-time.Hour {
				checkStoredKeys(c)
			}
			checkRouting(c, want)
		})
	})
}

// TestRoutingBackupRestores restores the same contents from a backup file of format 3 or later.
func TestRoutingBackupRestores(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, routingVersion, func(t *testing.T, r *release) {
		dir := unpack(t, r.file(routingFile), "single")
		file := filepath.Join(dir, "backup", backupFile)
		backup, backupErr := os.ReadFile(file)
		contents, err := os.ReadFile(filepath.Join(dir, contentsFile))
		var want routingContents
		must(t, errors.Join(backupErr, err, json.Unmarshal(contents, &want)))
		if format := binary.BigEndian.Uint32(backup[len("WEIDABAK"):]); format < 3 {
			t.Fatalf("the backup has format %d", format)
		}
		bin := currentBinary(t)
		c := newCluster(t, bin, t.TempDir(), "127.0.0.1", 1)
		c.serveEverything(r)
		c.start(bin, c.nodes...)
		c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
		c.run(bin, "restore", file)
		checkRouting(c, &want)
	})
}

// checkStoredKeys repeats each of keyedMessages, and then its key with another body.
func checkStoredKeys(c *cluster) {
	conn := c.dial()
	for _, queue := range storedQueues {
		for offset, m := range keyedMessages {
			if r, err := conn.PublishMessage(bounded(c.t), queue, m); err != nil || !r.Repeat || r.Offset != uint64(offset) {
				c.t.Errorf("%s: the repeat of the key %s ends with %+v, %v", queue, m.IdempotencyKey, r, err)
			}
			m.Bytes = []byte("another body")
			if r, err := conn.PublishMessage(bounded(c.t), queue, m); r.Err == nil || r.Err.Code != wire.KeyConflict {
				c.t.Errorf("%s: another body with the key %s ends with %+v, %v", queue, m.IdempotencyKey, r, err)
			}
		}
	}
}

// checkRouting expects what fillRouting has left, and uses it.
func checkRouting(c *cluster, want *routingContents) {
	t := c.t
	c.checkSpecs(want.Specs)
	for path, recorded := range want.Bindings {
		got, err := c.nodes[0].get(path)
		must(t, err)
		var before, after struct{ Items json.RawMessage }
		must(t, errors.Join(json.Unmarshal(recorded, &before), json.Unmarshal(got, &after)))
		if lost := missing(jsonValues(t, before.Items), jsonValues(t, after.Items)); len(lost) > 0 {
			t.Errorf("%s has lost %q", path, lost)
		}
	}
	for _, queue := range storedQueues {
		checkRoutedMessages(c, queue)
		checkStoredAMQP(c, queue)
	}
}

// checkRoutedMessages publishes through both exchanges, and expects the queue's messages in the order of priority.
func checkRoutedMessages(c *cluster, queue string) {
	t, ctx, conn := c.t, bounded(c.t), c.dial()
	routed := client.Message{Bytes: []byte("routed"), RoutingKey: "order.eu.paid"}
	_, err := conn.PublishToExchange(ctx, queue+"-in", routed)
	must(t, err)
	want := []client.Message{keyedMessages[2], keyedMessages[1], keyedMessages[0], routed}
	k, err := conn.Consumer(ctx, queue, client.ConsumerOptions{Limit: uint64(len(want))})
	must(t, err)
	defer k.Close()
	for d, err := range k.Deliveries(ctx) {
		must(t, err)
		data, err := io.ReadAll(d.Body())
		must(t, err)
		if !slices.Equal(data, want[0].Bytes) || d.Headers.Get("traceparent") != want[0].Headers.Get("traceparent") {
			t.Errorf("%s delivers %.30q with %q, want %.30q", queue, data, d.Headers, want[0].Bytes)
		}
		want = want[1:]
	}
}

// checkStoredAMQP repeats the release's declare, takes the waiting message, and lets the dead letter move.
func checkStoredAMQP(c *cluster, queue string) {
	t := c.t
	c.awaitPreferredLeaders(queue + "-amqp")
	must(t, c.nodes[0].withChannel(func(ch *amqp091.Channel) error {
		must(t, declareStored(ch, queue))
		if d := getAMQP(t, ch, queue+"-amqp", 8); d.Exchange != queue+"-in" || d.RoutingKey != "job.second" {
			t.Errorf("%s-amqp delivers a message from %q with the key %q", queue, d.Exchange, d.RoutingKey)
		}
		_, err := ch.QueueDeclare(queue+"-dead", true, false, false, false, nil)
		must(t, errors.Join(err, ch.QueueBind(queue+"-dead", "dead", queue+"-dlx", false, nil)))
		if d := getAMQP(t, ch, queue+"-dead", 2); !strings.Contains(fmt.Sprint(d.Headers["x-death"]), "rejected") {
			t.Errorf("the dead letter of %s-amqp has the headers %v", queue, d.Headers)
		}
		return nil
	}))
}
