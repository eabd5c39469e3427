//go:build full

package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

const groupsFile = "groups.tar.zst"

// groupsContents records a fixture in which fillGroups has run for each of storedQueues. The fixture also has a
// backupFile of the same state.
type groupsContents struct {
	fixtureNodes
	Specs map[string]json.RawMessage // by admin path
}

// groupResources create the queue Q, which has N replicas, and the targets of its dead letters.
var groupResources = []string{
	"create queue Q-open --replicas N --wait",
	"create queue Q-full --replicas N --messages 1 --wait",
	"create queue Q-recent --replicas N --max-length 2 --max-length-bytes 1MiB --wait",
	"create exchange Q-rest --type fanout --internal --wait",
	"create exchange Q-dlx --type headers --alternate-exchange Q-rest --wait",
	"bind Q-rest Q-recent",
	"bind Q-dlx Q-open --header tenant=shop --header region=eu --match any",
	"bind Q-dlx Q-full --header tenant=shop",
	"create queue Q --replicas N --group-concurrency 1 --group-messages 3 --dead-letter-exchange Q-dlx --wait",
}

// groupMessages fill those queues. The first message of Q is rejected, reaches Q-open, and waits for Q-full. Q-recent
// drops its first message.
var groupMessages = []string{
	"pub Q-full first",
	"pub Q-recent dropped", "pub Q-recent older", "pub Q-recent newer",
	"pub Q a0 --group a --producer till --header tenant=shop",
	"sub Q --count 1 --settle reject",
	"pub Q a1 --group a --producer till", "pub Q a2 --group a --producer till",
	"pub Q b0 --group b --producer till", "pub Q b1 --group b --producer till",
}

func generateGroups(t *testing.T, r *release) {
	packSizes(t, r, groupsFile, func(c *cluster, bin, dir string) {
		c.giveZones()
		c.start(bin, c.nodes...)
		c.awaitHealthy()
		c.awaitVersion(groupsVersion, c.nodes...)
		c.run(bin, "cluster", "set", "--repair-after", "7h")
		fillGroups(c, bin, "snapshot")
		causeSnapshot(c, bin, c.dial(), "snapshot")
		if len(c.nodes) > 1 {
			c.joinAndRemove(bin) // the control group's snapshot has the zones and the first resources
		}
		fillGroups(c, bin, "log")
		var paths []string
		for _, q := range storedQueues {
			paths = append(paths, "/v1/queues/"+q, "/v1/queues/"+q+"-recent", "/v1/exchanges/"+q+"-dlx",
				"/v1/exchanges/"+q+"-rest")
		}
		want := groupsContents{c.fixtureNodes(), c.readSpecs(paths...)}
		must(t, os.Mkdir(filepath.Join(c.dir, "backup"), 0o700))
		c.run(bin, "backup", "--out", filepath.Join("backup", backupFile))
		c.kill(c.nodes...)
		saveFixture(c, dir, want, "backup")
	})
}

func (c *cluster) giveZones() {
	for _, n := range c.nodes {
		c.writeNodeFile(n, "zone: zone-"+n.name+"\n")
	}
}

func fillGroups(c *cluster, bin, queue string) {
	names := strings.NewReplacer("Q", queue, "N", fmt.Sprint(len(c.nodes)))
	run := func(commands []string) {
		for _, command := range commands {
			c.run(bin, strings.Fields(names.Replace(command))...)
		}
	}
	run(groupResources)
	c.awaitPreferredLeaders(queue, queue+"-full", queue+"-recent")
	run(groupMessages)
	c.awaitLive(queue+"-open", "has its copy", func(l status.Live) bool { return l.In == 1 })
	c.awaitLive(queue, "has a dead letter", func(l status.Live) bool { return l.Dead == 1 })
}

// TestGroupsStoreOpens starts today's binary on data directories with message groups, a dead letter that has reached
// one of two queues, a maximum length, headers exchanges and zones.
func TestGroupsStoreOpens(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, groupsVersion, func(t *testing.T, r *release) {
		forEachSize(t, r.file(groupsFile), func(c *cluster, want *groupsContents) {
			bin := currentBinary(c.t)
			c.giveZones()
			c.start(bin, c.nodes...)
			c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
			for _, n := range c.nodes {
				if got, err := n.get("/v1/nodes/" + n.name); !strings.Contains(string(got), `"zone":"zone-`+n.name) {
					c.t.Errorf("%s has lost its zone: %s, %v", n.name, got, err)
				}
			}
			if settings := c.run(bin, "cluster", "get"); !strings.Contains(settings, "7h") {
				c.t.Errorf("the time for a repair is lost: %s", settings)
			}
			checkGroups(c, want)
			for _, queue := range storedQueues {
				c.expectBodies(queue+"-open", "a0")
			}
		})
	})
}

// TestGroupsBackupRestores restores the same contents from a backup file of format 4 or later.
func TestGroupsBackupRestores(t *testing.T) {
	tier.System(t)
	t.Parallel()
	forEachRelease(t, groupsVersion, func(t *testing.T, r *release) {
		c, want := restoreFixture[groupsContents](t, r.file(groupsFile), 4)
		checkGroups(c, want)
		for _, queue := range storedQueues { // format 4 does not say which queues have their copies already
			if got := slices.Compact(c.bodies(queue + "-open")); !slices.Equal(got, []string{"a0"}) {
				t.Errorf("%s-open has %q", queue, got)
			}
		}
	})
}

// checkGroups expects what fillGroups has left, and uses it.
func checkGroups(c *cluster, want *groupsContents) {
	bin := currentBinary(c.t)
	c.checkSpecs(want.Specs)
	for _, queue := range storedQueues {
		c.awaitPreferredLeaders(queue, queue+"-full", queue+"-recent")
		c.expectBodies(queue+"-recent", "older", "newer")
		c.run(bin, "pub", "--exchange", queue+"-dlx", "unmatched", "--header", "tenant=other")
		c.expectBodies(queue+"-recent", "newer", "unmatched")

		c.expectBodies(queue+"-full", "first")
		c.run(bin, "sub", queue+"-full", "--count", "1")
		c.awaitLive(queue, "has moved its dead letter", func(l status.Live) bool { return l.Dead == 0 })
		c.expectBodies(queue+"-full", "a0")
		checkGroupOrder(c, queue)
	}
}

// checkGroupOrder expects one message of each group at a time, in order.
func checkGroupOrder(c *cluster, queue string) {
	t, ctx := c.t, bounded(c.t)
	k, err := c.dial().Consumer(ctx, queue, client.ConsumerOptions{Credit: 4, Limit: 4})
	must(t, err)
	defer k.Close()
	var got []string
	var open []*client.Delivery
	for d, err := range k.Deliveries(ctx) {
		must(t, err)
		data, err := io.ReadAll(d.Body())
		must(t, err)
		got = append(got, d.Group()+":"+string(data))
		if open = append(open, d); len(open) == 2 {
			must(t, errors.Join(open[0].Accept(ctx), open[1].Accept(ctx)))
			slices.Sort(got[len(got)-2:])
			open = nil
		}
	}
	if want := []string{"a:a1", "b:b0", "a:a2", "b:b1"}; !slices.Equal(got, want) {
		t.Errorf("%s delivers %q, want %q", queue, got, want)
	}
}

// bodies returns the bodies of a queue's messages.
func (c *cluster) bodies(queue string) (list []string) {
	c.t.Helper()
	conn := c.dial()
	defer conn.Close()
	eventually(c.t, queue+" can be read", func() error {
		list = nil
		for d, err := range conn.Peek(bounded(c.t), queue, client.PeekOptions{}) {
			if err != nil {
				return err
			}
			data, err := io.ReadAll(d.Body())
			if err != nil {
				return err
			}
			list = append(list, string(data))
		}
		return nil
	})
	return list
}

func (c *cluster) expectBodies(queue string, want ...string) {
	c.t.Helper()
	if got := c.bodies(queue); !slices.Equal(got, want) {
		c.t.Errorf("%s has %q, want %q", queue, got, want)
	}
}
