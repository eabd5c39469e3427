//go:build full

package compat

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// bulkProducer is the producer id of the messages that are large enough to cause a snapshot.
const bulkProducer = "bulk"

// TestRollingUpgrade replaces the binaries of three released nodes one by one under load. Nothing that was confirmed
// may be lost or stored twice, and the cluster version rises only after the last node. The features of the release work
// throughout.
func TestRollingUpgrade(t *testing.T) {
	tier.System(t)
	if !tier.IsLong() { // the load of the long tier takes all processors
		t.Parallel()
	}
	r := latestRelease()
	released, current := r.binary(t), currentBinary(t)
	c := startCluster(t, released, r)
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	l, backlog, busy := startReleasedLoad(c, released)
	c.run(released, "create", "queue", keptQueue, "--replicas=3")
	c.prepareIncident(released)

	c.replace(current, n1)
	c.lead(n1, append(busy, "control", "backlog")...)
	l.consume(l.addQueue(released, "made-by-current", "--replicas=3"))
	l.awaitProgress("while an upgraded node leads")
	if n4 := c.joinAndRemove(released); c.snapshotIndexes(released, n4)[controlGroup] <= foundingIndex {
		t.Error("n4 got no snapshot of the control group")
	}
	catchUpBySnapshot(l, released, n1, n3)
	c.expectVersion(r.clusterVersion, n1)
	fillHistory(c, current, "mixed")
	c.checkDeadLetter(released, "led-by-current", n1, n2)

	c.lead(n2, append(busy, "control")...)
	l.consume(l.addQueue(current, "made-by-released", "--replicas=3"))
	l.awaitProgress("while a released node leads")
	c.checkDeadLetter(current, "led-by-released", n2, n1)
	c.kill(n2)
	c.start(current, n2)
	c.lead(n2, "control")
	c.lead(n3, busy...)
	l.awaitProgress("with one released node")
	c.expectVersion(r.clusterVersion, n1, n2)
	c.awaitHealthy()

	// A node that is down holds the version back. The new queue would commit after a raise that the stop had caused.
	c.stop(n3)
	c.run(current, "create", "queue", "made-while-down")
	c.expectVersion(r.clusterVersion, n1, n2)
	c.start(current, n3)
	c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
	l.consume(l.addQueue(released, "made-after", "--replicas=3"))
	l.checkHistory(current, n1, n2)
	c.checkLevers(current, released)
	checkFilledHistory(c, current, "before")
	checkFilledHistory(c, released, "mixed")
	checkFilledTeam(c, current, "before")
	c.lead(n3, "backlog")
	l.awaitProgress("after the upgrade")

	l.consume(backlog) // its messages were stored by every mix of versions
	l.finish()
	c.awaitHealthy()
	c.stop(c.nodes...)
	c.verifyStores(current)
}

// startReleasedLoad uses the features of the latest release. Nobody consumes backlog yet. busy names the replicated
// queues that have both publishers and consumers.
func startReleasedLoad(c *cluster, released string) (l *load, backlog *ledger, busy []string) {
	l = newLoad(c)
	orders := l.addQueue(released, "orders", "--replicas=3")
	backlog = l.addQueue(released, "backlog", "--replicas=3")
	l.publish(orders, "scanner", wire.Replicated(2, wire.Flushed))
	l.publishLines(orders, released)
	l.consume(orders)
	l.consume(l.addQueue(released, "solo"))
	l.consumeLines(l.addQueue(released, "read-by-released", "--replicas=3"), released)
	busy = slices.Concat([]string{"orders", "read-by-released"}, l.addFeatures(released), l.addAMQP(),
		l.addGroups(released))
	fillHistory(c, released, "before")
	busy = append(busy, l.addStream(released))
	fillTeam(c, released, "before")
	l.awaitProgress("before the upgrade")
	return l, backlog, slices.Clip(busy)
}

// replace stops a node, and starts it with another binary.
func (c *cluster) replace(bin string, n *node) {
	c.t.Helper()
	c.stop(n)
	c.start(bin, n)
}

// addQueue creates a queue with the command line cli, and starts a publisher.
func (l *load) addQueue(cli, name string, flags ...string) *ledger {
	l.c.run(cli, append([]string{"create", "queue", name, "--wait"}, flags...)...)
	q := l.newLedger(name)
	l.publish(q, "till", wire.Stored(wire.Flushed))
	return q
}

// addWritten adds a replicated queue whose durability is written, with a publisher and a consumer.
func (l *load) addWritten(cli string) {
	l.c.run(cli, "create", "queue", writtenQueue, "--replicas=3", "--durability=written", "--wait")
	q := l.newLedger(writtenQueue)
	l.publish(q, "till", wire.Replicated(2, wire.Written))
	l.consume(q)
}

// policyFlags give a queue a delivery policy under which no message of the load dies.
var policyFlags = []string{"--max-attempts=1000", "--backoff=1ms", "--ack-timeout=10m", "--ttl=24h"}

// addFeatures adds queues that use the features of writtenVersion, and returns their names.
func (l *load) addFeatures(cli string) []string {
	l.addWritten(cli)
	jobs := l.addQueue(cli, "jobs", append(policyFlags, "--replicas=3")...)
	l.publish(jobs, tracedProducer, wire.Stored(wire.Flushed))
	l.consume(jobs)
	web := l.addQueue(cli, "web", "--replicas=3")
	l.publishOverHTTP(web)
	l.consumeOverHTTP(web)
	return []string{writtenQueue, jobs.queue, web.queue}
}

// catchUpBySnapshot stops a released node until the others have dropped entries that it needs. The node then gets a
// snapshot from an upgraded leader, leads the queue, and must serve what the snapshot holds.
func catchUpBySnapshot(l *load, released string, leader, lagging *node) {
	const producer = tracedProducer
	c, t := l.c, l.c.t
	c.run(released, append([]string{"create", "queue", "lagging", "--replicas", "3", "--wait"}, policyFlags...)...)
	c.lead(leader, "lagging")
	before, err := lagging.group("lagging")
	must(t, err)
	c.stop(lagging)

	ctx, q := bounded(t), l.newLedger("lagging")
	kept := []messageID{{producer, 1}, {producer, 2}, {producer, 3}, {producer, 4}, {producer, 5}}
	for _, id := range append(kept, messageID{bulkProducer, 1}) {
		publishAlone(l, q, id)
	}
	k, err := l.conn.Consumer(ctx, q.queue, client.ConsumerOptions{Subscription: "billing", Limit: uint64(len(kept) + 1)})
	must(t, err)
	for d, err := range k.Deliveries(ctx) {
		must(t, err)
		must(t, q.deliver(d))
		if d.Producer == bulkProducer {
			must(t, d.Accept(ctx))
		}
	}
	_, err = k.Flush(ctx)
	must(t, err)
	k.Close()
	eventually(t, "the leader drops the entries that "+lagging.name+" needs", func() error {
		g, err := leader.group(q.queue)
		// A few entries may have reached the lagging node between the look at its log and its stop.
		if err == nil && (g.Role != "leader" || g.First <= before.Written+uint64(len(kept))) {
			err = fmt.Errorf("leader: %+v; %s: %+v", g, lagging.name, before)
		}
		return err
	})

	c.start(released, lagging)
	c.lead(lagging, q.queue)
	publishAlone(l, q, kept[len(kept)-1]) // a retry, which the snapshot must make known
	var got []messageID
	for d, err := range l.conn.Peek(ctx, q.queue, client.PeekOptions{}) {
		must(t, err)
		must(t, q.deliver(d))
		got = append(got, messageID{d.Producer, d.Seq})
	}
	if !slices.Equal(got, kept) {
		t.Errorf("after the snapshot %s serves %v, want %v", lagging.name, got, kept)
	}
	l.publish(q, "scanner", wire.Stored(wire.Flushed))
	l.consume(q)
}

// publishAlone sends one message through a producer of its own.
func publishAlone(l *load, q *ledger, id messageID) {
	t, ctx := l.c.t, bounded(l.c.t)
	t.Helper()
	p, err := l.conn.Producer(ctx, q.queue, client.ProducerOptions{ID: id.producer, Want: wire.Stored(wire.Flushed)})
	must(t, err)
	must(t, errors.Join(publishOne(ctx, p, q, id), p.Close(ctx)))
}

// groupState is what a node says of its replica of a group.
type groupState struct {
	Queue, Role    string
	First, Written uint64
}

// group returns the node's replica of a queue, or of "control".
func (n *node) group(name string) (groupState, error) {
	local, err := getJSON[struct{ Groups []groupState }](n, "/v1/local/groups")
	for _, g := range local.Groups {
		if cmp.Or(g.Queue, "control") == name {
			return g, nil
		}
	}
	return groupState{}, errors.Join(err, fmt.Errorf("%s has no replica of %s", n.name, name))
}

// lead moves the leadership of groups to a node. The request is refused until the node has caught up.
func (c *cluster) lead(n *node, groups ...string) {
	c.t.Helper()
	cli := latestRelease().binary(c.t)
	for _, name := range groups {
		eventually(c.t, n.name+" leads "+name, func() error {
			g, err := n.group(name)
			if err != nil || g.Role == "leader" {
				return err
			}
			r := c.try(cli, "quorum", "transfer-leader", name, n.name)
			time.Sleep(50 * time.Millisecond)
			return fmt.Errorf("it is %s; transfer-leader: %+v", g.Role, r)
		})
	}
}

func (n *node) clusterVersion() (int, error) {
	status, err := getJSON[struct{ ClusterVersion struct{ Current int } }](n, "/v1/cluster")
	return status.ClusterVersion.Current, err
}

func (c *cluster) expectVersion(want int, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		if got, err := n.clusterVersion(); err != nil || got != want {
			c.t.Fatalf("the cluster version on %s is %d, want %d (error: %v)", n.name, got, want, err)
		}
	}
}

// awaitVersion waits until the nodes have reached at least the given cluster version.
func (c *cluster) awaitVersion(want int, nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		eventually(c.t, n.name+" raises the cluster version", func() error {
			got, err := n.clusterVersion()
			if err == nil && got < want {
				err = fmt.Errorf("it is %d, want %d", got, want)
			}
			return err
		})
	}
}
