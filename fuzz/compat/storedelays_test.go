//go:build full

package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire/routing"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

const delaysFile = "delays.tar.zst"

// delaysContents records a fixture in which fillDelays has run for each of storedQueues. Its nodes had a redo file, and
// were killed. The fixture also has a backupFile of the same state.
type delaysContents struct {
	fixtureNodes
	Made   time.Time
	Hashed map[string]string // the queue that each key of a hashing exchange reached, by "EXCHANGE KEY"
	InRedo map[string]uint64 // the messages of the queues that were busy at the kill; the backup lacks these
}

const (
	shortDelay = 20 * time.Second // ends after the fixture's nodes are killed
	longDelay  = 9 * 365 * 24 * time.Hour
	hashedKeys = 8
)

// serveRabbitMQ turns on the AMQP listener, RabbitMQ's management API and the redo file. more are further lines of
// the node files.
func (c *cluster) serveRabbitMQ(more ...string) {
	ports, err := endpoint.FreePorts(len(c.nodes))
	must(c.t, err)
	for i, n := range c.nodes {
		n.amqp = fmt.Sprint(c.host, ":", ports[i])
		const settings = "amqp: {listen: %q, guest: true, declare: admin}\nrabbitmqAPI: true\nredo: true\n"
		c.writeNodeFile(n, fmt.Sprintf(settings, n.amqp)+strings.Join(append(more, ""), "\n"))
	}
}

// askAsGuest calls RabbitMQ's management API, and returns the body of its answer.
func (n *node) askAsGuest(method, path, body string) (string, error) {
	request, err := http.NewRequest(method, "http://guest:guest@"+n.address+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/json")
	r, err := httpClient.Do(request)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	answer, err := io.ReadAll(r.Body)
	if r.StatusCode >= http.StatusMultipleChoices {
		return "", fmt.Errorf("%s %s: %s: %s", method, path, r.Status, answer)
	}
	return string(answer), err
}

// fillDelays gives the queue NAME a policy, and the messages 1 with shortDelay and 2 with longDelay. The exchange
// NAME-hash leads to the queues NAME-0 and NAME-1.
func fillDelays(c *cluster, name string) {
	t := c.t
	_, err := c.nodes[0].askAsGuest(http.MethodPut, "/api/policies/%2F/"+name,
		`{"pattern": "^`+name+`$", "definition": {"max-length": 77}}`)
	must(t, err)
	must(t, c.nodes[0].withChannel(func(ch *amqp091.Channel) error {
		routesAs := amqp091.Table{"x-delayed-type": "direct"}
		must(t, ch.ExchangeDeclare(name+"-later", "x-delayed-message", true, false, false, false, routesAs))
		must(t, ch.ExchangeDeclare(name+"-hash", "x-consistent-hash", true, false, false, false, nil))
		for queue, exchange := range map[string]string{name: "-later", name + "-0": "-hash", name + "-1": "-hash"} {
			_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
			must(t, err)
			must(t, ch.QueueBind(queue, "1", name+exchange, false, nil))
		}
		c.awaitHealthy()
		for i, delay := range []time.Duration{shortDelay, longDelay} {
			m := amqpMessage(uint64(i + 1))
			m.Headers["x-delay"] = delay.Milliseconds()
			confirm, err := ch.PublishWithDeferredConfirm(name+"-later", "1", false, false, m)
			must(t, err)
			if !confirm.Wait() {
				t.Fatalf("message %d is not confirmed", i+1)
			}
		}
		return nil
	}))
}

// hashedQueues publishes each key to each hashing exchange, and takes the message from the queue that it has reached.
func hashedQueues(c *cluster) map[string]string {
	reached := make(map[string]string)
	must(c.t, c.nodes[0].withChannel(func(ch *amqp091.Channel) error {
		for _, name := range storedQueues {
			for key := range hashedKeys {
				must(c.t, publishAMQP(ch, name+"-hash", strconv.Itoa(key), 3))
				for _, queue := range []string{name + "-0", name + "-1"} {
					d, ok, err := ch.Get(queue, false)
					must(c.t, err)
					if ok {
						reached[fmt.Sprint(name, "-hash ", key)] = queue
						must(c.t, d.Ack(false))
					}
				}
			}
		}
		return nil
	}))
	return reached
}

func generateDelays(t *testing.T, r *release) {
	packSizes(t, r, delaysFile, func(c *cluster, bin, dir string) {
		c.serveRabbitMQ()
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		c.awaitVersion(r.clusterVersion, c.nodes...)
		fillDelays(c, "snapshot")
		if len(c.nodes) > 1 {
			c.joinAndRemove(bin) // the control group's snapshot has the first resources
		}
		fillDelays(c, "log")
		want := delaysContents{fixtureNodes: c.fixtureNodes(), Made: time.Now(), Hashed: hashedQueues(c)}
		must(t, os.Mkdir(filepath.Join(c.dir, "backup"), 0o700))
		c.run(bin, "backup", "--out", filepath.Join("backup", backupFile))
		want.InRedo = fillRedo(c, bin)
		c.kill(c.nodes...)
		saveFixture(c, dir, want, "backup")
	})
}

// fillRedo publishes to several queues until each node has used its redo file. It returns their numbers of messages.
func fillRedo(c *cluster, bin string) map[string]uint64 {
	l, counts := newLoad(c), make(map[string]uint64)
	l.pause = time.Millisecond
	for i := range 4 {
		l.addQueue(bin, fmt.Sprint("busy-", i), "--replicas", strconv.Itoa(len(c.nodes)))
	}
	for _, n := range c.nodes {
		eventually(c.t, n.name+" uses its redo file", func() error {
			if !testbed.UsesRedo(n.dir) {
				return errors.New("it has had no round")
			}
			return nil
		})
	}
	l.stopping.Store(true)
	l.publishers.Wait()
	for _, q := range l.ledgers {
		c.awaitLive(q.queue, "has messages", func(live status.Live) bool {
			counts[q.queue] = live.Ready
			return live.Ready > 0
		})
	}
	return counts
}

func checkDelaysContents(c *cluster, r *release, want *delaysContents) {
	t := c.t
	if got := hashedQueues(c); len(got) != len(storedQueues)*hashedKeys || fmt.Sprint(got) != fmt.Sprint(want.Hashed) {
		t.Errorf("the keys reach %v, want %v", got, want.Hashed)
	}
	for _, name := range storedQueues {
		answer, err := c.nodes[0].askAsGuest(http.MethodGet, "/api/queues/%2F/"+name, "")
		must(t, err)
		var queue struct {
			Policy    string
			Effective map[string]int `json:"effective_policy_definition"`
		}
		must(t, json.Unmarshal([]byte(answer), &queue))
		if queue.Policy != name || queue.Effective["max-length"] != 77 {
			t.Errorf("%s has lost its policy: %s", name, answer)
		}
		must(t, c.nodes[0].withChannel(func(ch *amqp091.Channel) error { return getAMQP(t, ch, name, 1).Ack(false) }))
		if time.Since(want.Made) < longDelay-time.Hour {
			holder := name
			if r.has(sparedVersion) {
				holder = routing.DelayQueue(name + "-later")
			}
			c.awaitLive(holder, "has one delayed message", func(l status.Live) bool { return l.Delayed == 1 && l.Ready == 0 })
		}
	}
}

// TestDelaysStoreOpens starts today's binary on data directories with delayed messages, hashing exchanges, stored
// policies and redo files.
func TestDelaysStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, delaysVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(delaysFile), func(c *cluster, want *delaysContents) {
			c.serveRabbitMQ()
			c.start(currentBinary(c.t), c.nodes...)
			c.awaitHealthy()
			c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
			checkDelaysContents(c, r, want)
			for queue, count := range want.InRedo {
				c.awaitLive(queue, "has all messages", func(l status.Live) bool { return l.Ready == count })
			}
		})
	})
}

// TestDelaysBackupRestores restores the same contents from a backup file of format 7 or later.
func TestDelaysBackupRestores(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, delaysVersion, func(t *testing.T, r *release) {
		c, want := restoreFixture[delaysContents](t, r.file(delaysFile), 7)
		c.stop(c.nodes...)
		c.serveRabbitMQ()
		c.start(currentBinary(t), c.nodes...)
		c.awaitHealthy()
		checkDelaysContents(c, r, want)
	})
}

// TestReleaseRefusesANewerBackup shows that the release restores no part of a file that it cannot read whole.
func TestReleaseRefusesANewerBackup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	bin, released := currentBinary(t), latestRelease().binary(t)
	c := newCluster(t, bin, t.TempDir(), "127.0.0.1", 1)
	c.start(bin, c.nodes...)
	c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
	c.run(bin, "backup", "--out", backupFile)
	if r := c.try(released, "restore", backupFile); r.status == 0 || !strings.Contains(r.stderr, "reads versions 1 to 8") {
		t.Errorf("the release answers %+v", r)
	}
}
