//go:build full

package compat

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

const sparedFile = "spared.tar.zst"

// sparedContents records a fixture in which fillSpared has run. Its replicas were dormant when its nodes were killed.
// The fixture also has a backupFile of the same state.
type sparedContents struct{ fixtureNodes }

// fillSpared gives the queue retry message 1 before its policy, and 2 and 3 under it. These two have expired, and go to
// the queue jobs. The queues single and exact have one replica.
func fillSpared(c *cluster, bin string) {
	t := c.t
	c.run(bin, "create", "queue", "single", "--replicas=1", "--wait")
	c.write("single.yaml", "{kind: Queue, metadata: {name: exact}, spec: {replicas: 1}}")
	c.run(bin, "apply", "-f", "single.yaml", "--wait")
	must(t, c.nodes[0].withChannel(func(ch *amqp091.Channel) error {
		for _, queue := range []string{"retry", "jobs"} {
			_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
			must(t, err)
		}
		must(t, publishAMQP(ch, "", "retry", 1))
		_, err := c.nodes[0].askAsGuest(http.MethodPut, "/api/policies/%2F/retry", `{"pattern": "^retry$", "definition":
			{"message-ttl": 1000, "dead-letter-exchange": "", "dead-letter-routing-key": "jobs"}}`)
		must(t, err)
		c.run(bin, "status", "--wait", "in-sync")
		time.Sleep(2 * time.Second)
		must(t, publishAMQP(ch, "", "retry", 2))
		return publishAMQP(ch, "", "retry", 3)
	}))
	time.Sleep(2 * time.Second)
}

func generateSpared(t *testing.T, r *release) {
	packSizes(t, r, sparedFile, func(c *cluster, bin, dir string) {
		c.serveRabbitMQ("closeIdleAfter: 2s")
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		c.awaitVersion(sparedVersion, c.nodes...)
		fillSpared(c, bin)
		must(t, os.Mkdir(filepath.Join(c.dir, "backup"), 0o700))
		c.run(bin, "backup", "--out", filepath.Join("backup", backupFile))
		eventually(t, "the queue jobs is dormant", func() error {
			if out := c.run(bin, "status", "-o", "json"); !strings.Contains(out, `"dormant"`) {
				return fmt.Errorf("the status is %s", out)
			}
			return nil
		})
		time.Sleep(10 * time.Second) // the other replicas close too
		c.kill(c.nodes...)
		saveFixture(c, dir, sparedContents{c.fixtureNodes()}, "backup")
	})
}

// checkSparedContents fails the test if the expired messages wait behind the spared one, or if that has expired.
func checkSparedContents(c *cluster) {
	must(c.t, c.nodes[0].withChannel(func(ch *amqp091.Channel) error {
		c.awaitLive("jobs", "has the expired messages", func(l status.Live) bool { return l.Ready == 2 })
		c.awaitLive("retry", "has the spared message", func(l status.Live) bool { return l.Ready == 1 && l.Dead == 0 })
		return getAMQP(c.t, ch, "retry", 1).Ack(false)
	}))
}

// TestSparedStoreOpens starts today's binary on data directories with dormant replicas and spared messages.
func TestSparedStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, sparedVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(sparedFile), func(c *cluster, _ *sparedContents) {
			bin := currentBinary(c.t)
			c.serveRabbitMQ()
			c.start(bin, c.nodes...)
			c.awaitHealthy()
			c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
			checkSparedContents(c)
			if out := c.run(bin, "status"); strings.Contains(out, `["exact" "single"]`) != (len(c.nodes) > 1) {
				c.t.Errorf("only a cluster names the queues that may not have stated their one replica:\n%s", out)
			}
		})
	})
}

// TestSparedBackupRestores restores the same contents from a backup file of format 8 or later.
func TestSparedBackupRestores(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, sparedVersion, func(t *testing.T, r *release) {
		c, _ := restoreFixture[sparedContents](t, r.file(sparedFile), 8)
		c.stop(c.nodes...)
		c.serveRabbitMQ()
		c.start(currentBinary(t), c.nodes...)
		c.awaitHealthy()
		checkSparedContents(c)
		if q, err := getJSON[status.Queue](c.nodes[0], "/v1/queues/exact"); err != nil || q.Status.Defaults == nil ||
			q.Status.Defaults.WantedReplicas != control.ReplicasUnknown {
			t.Errorf("the queue with one replica is %+v, %v", q, err)
		}
	})
}
