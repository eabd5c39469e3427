package scenario

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/cluster"
	"weida/bench/internal/runner"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/relay"
	"weida/workload/load"
)

// The faults of a leader's node.
const (
	faultKill      = "kill"      // kill -9
	faultPartition = "partition" // it reaches nobody
	faultSplit     = "split"     // it reaches only the clients
	faultOutbound  = "outbound"  // its packets to the other nodes are lost
	faultInbound   = "inbound"   // their packets to it are lost
	faultPause     = "pause"     // SIGSTOP
	faultStall     = "stall"     // its disk does not answer; only this fault needs root
)

var failoverFaults = []string{
	faultKill, faultPartition, faultSplit, faultOutbound, faultInbound, faultPause, faultStall,
}

// cutOf returns the packets that a fault of a node drops, or nil if it is no fault of the network.
func cutOf(fault string, node int) func(from, to int) bool {
	switch fault {
	case faultPartition, faultSplit:
		return relay.Isolate(node, fault == faultSplit)
	case faultOutbound:
		return func(from, to int) bool { return from == node && to != relay.Client }
	case faultInbound:
		return func(from, to int) bool { return to == node && from != relay.Client }
	}
	return nil
}

// switchesOf returns the functions that begin and end a fault of a node. Only a stall needs disks.
func switchesOf(fault string, n *cluster.Cluster, disks runner.EmulatedDisks, node int) (begin, end func() error) {
	x := n.Nodes[node]
	infallible := func(f func()) func() error {
		return func() error {
			f()
			return nil
		}
	}
	switch fault {
	case faultKill:
		return x.Kill, x.Launch
	case faultPause:
		return x.Freeze, x.Thaw
	case faultStall:
		return infallible(disks.List[node].Stall), infallible(disks.List[node].Heal)
	}
	set := func(f relay.Faults) func() error { return infallible(func() { n.Seeds.Network.Set(f) }) }
	return set(relay.Faults{Cut: cutOf(fault, node)}), set(relay.Faults{})
}

func measureFailover(ctx context.Context, r *run) error {
	for _, fault := range r.parts {
		if err := r.measureFault(ctx, fault); err != nil {
			return runner.Within(fault, err)
		}
	}
	return nil
}

// measureFault starts a cluster, and applies the fault to the leader of the first queue.
func (r *run) measureFault(ctx context.Context, fault string) (err error) {
	spec := cluster.Spec{Queues: r.queues, Replicas: runner.Nodes, Balanced: true, Relayed: cutOf(fault, 0) != nil}
	spec.Pooled = r.pooled
	var disks runner.EmulatedDisks
	if fault == faultStall {
		if disks, err = runner.NewEmulatedDisks(spec.Replicas, powercut.Options{Size: 4 << 30}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, disks.Close()) }()
		spec.Data = func(node int, name string) string { return filepath.Join(disks.List[node].Mount(), name) }
	}
	return r.withTrial(ctx, spec, func(t trial) {
		leader := t.Leader().Node
		c := t.Dial(leader)
		t.startConsumers(t.Dial(leader), min(r.busy, r.queues))
		begin, end := switchesOf(fault, t.Cluster, disks, leader)
		pause := cluster.Get(t.Trial, func() (time.Duration, error) {
			pause, err := t.longestPause(c, begin)
			return pause, errors.Join(err, end()) // the end of a cluster checks that all nodes run
		})
		t.figure("pause after "+fault, pause.Seconds(), "s")
	})
}

// startConsumers gives the first queues consumers that accept each message, until their client closes.
func (t trial) startConsumers(c *client.Client, queues int) {
	t.Do(func() error {
		return load.ForEach(queues, 16, func(i int) error {
			k, err := c.Consumer(t.Ctx, cluster.QueueName(i), client.ConsumerOptions{})
			if err != nil {
				return err
			}
			go func() {
				for d, err := range k.Deliveries(t.Ctx) {
					if err == nil {
						_ = d.Accept(t.Ctx) // the fault may make it stale
					}
				}
			}()
			return nil
		})
	})
}

// longestPause returns the time from the fault until every producer has the confirm of a message that it sent after it.
func (t trial) longestPause(c *client.Client, strike func() error) (time.Duration, error) {
	queues, want := t.run.queues, t.Cluster.Want()
	if t.run.busy > 0 {
		queues = 1
	}
	producers := make([]*client.Producer, queues)
	err := load.ForEach(queues, 16, func(i int) (err error) {
		producers[i], err = c.Producer(t.Ctx, cluster.QueueName(i), client.ProducerOptions{ID: "failover", Want: want})
		return err
	})
	if err != nil {
		return 0, err
	}
	publish := func(p *client.Producer) error {
		result, err := p.Publish(t.Ctx, client.Message{Bytes: smallBody()})
		if err != nil {
			return err
		}
		return testbed.CheckResult(result, want)
	}
	healthy, struck := context.WithCancel(t.Ctx)
	every := max(10*time.Millisecond, time.Duration(queues)*time.Millisecond)
	var all errgroup.Group
	for i, p := range producers {
		all.Go(func() error {
			for wait := every * time.Duration(i) / time.Duration(queues); load.Pause(healthy, wait) == nil; wait = every {
				if err := publish(p); err != nil {
					return err
				}
			}
			return publish(p)
		})
	}
	err = load.Pause(t.Ctx, t.run.warm)
	began := time.Now()
	err = errors.Join(err, strike())
	struck()
	err = errors.Join(err, all.Wait())
	return time.Since(began), err
}

func measureCatchUp(ctx context.Context, r *run) error {
	const least, most = 100, 900 // bytes of a body
	return r.withTrial(ctx, cluster.Spec{Queues: 1, Replicas: runner.Nodes}, func(t trial) {
		absent := (t.Leader().Node + 1) % runner.Nodes
		t.Kill(absent)
		body, rng := new(load.Bodies).Next(most), rand.New(rand.NewPCG(1, 1))
		t.fill(0, r.count, func(int) client.Message { return client.Message{Bytes: body[:least+rng.IntN(most-least+1)]} })
		committed := t.Leader().Committed
		lags := func(f status.Follower) bool { return f.Match < committed }
		seconds := t.Elapsed(t.Cluster.Nodes[absent].Start)
		seconds += t.Elapsed(func() error {
			return t.Cluster.Await(ctx, cluster.RecoveryTimeout, func() error {
				q, err := t.Cluster.Leader(ctx)
				if err != nil {
					return err
				}
				replicas := slices.DeleteFunc(q.Replication.Followers, lags)
				return runner.FailIf(len(replicas) < runner.Nodes, "only %d replicas have caught up", len(replicas))
			})
		})
		t.figure("the follower has caught up", seconds, "s")
	})
}
