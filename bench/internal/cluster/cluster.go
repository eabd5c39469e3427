// Package cluster starts the nodes of weida and of its rivals, runs `weida bench` on them, and measures their resource
// use.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"weida/bench/internal/runner"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/usage"
	"weida/internal/lists"
	"weida/workload/load"
)

// Spec describes a cluster of weida. It has a node for each replica.
type Spec struct {
	Queues, Replicas int
	Deduplication    control.Deduplication
	Pooled           bool           // all queues are in the pool PoolName
	Balanced         bool           // wait until the leaderships are spread evenly
	AMQP             bool           // each node has an AMQP listener
	Relayed          bool           // the nodes, and the clients of connect, reach the nodes through a relay
	Settings         map[string]any // further keys of the node files

	// Data is the test bed's optional Data.
	Data func(node int, name string) string
}

// Cluster is a running cluster of the test bed.
type Cluster struct {
	*testbed.Cluster
	Spec    Spec
	Admins  []*adminclient.Client // by node
	URLs    []string              // by node: where an AMQP client logs in, if the spec has AMQP
	clients []*client.Client      // of connect
	Seeds   relayedSeeds
	forget  func() // takes the cluster out of runner.Children
}

// PoolName is the name of the pool of Spec.Pooled.
const PoolName = "pool"

func QueueName(i int) string { return fmt.Sprintf("q%04d", i+1) }

// start starts nodes of the binary bin in a new directory below parent, and creates the queues.
func start(ctx context.Context, bin, parent string, spec Spec) (n *Cluster, err error) {
	n = &Cluster{Spec: spec}
	o := testbed.Options{Bin: bin, Nodes: spec.Replicas, Standalone: spec.Replicas == 1, Data: spec.Data, AMQP: spec.AMQP}
	if o.Dir, err = os.MkdirTemp(parent, "nodes-"); err != nil {
		return nil, err
	}
	o.Configure = func(_ *testbed.Node, file testbed.NodeFile) {
		maps.Copy(file, spec.Settings)
		if spec.Relayed {
			n.Seeds.configure(file)
		}
	}
	if n.Cluster, err = testbed.New(o); err != nil {
		return nil, errors.Join(err, n.Seeds.close())
	}
	n.forget = runner.Children.Add(n.End)
	for _, x := range n.Nodes {
		n.Admins = append(n.Admins, adminclient.New(x.Admin))
	}
	t := &Trial{Ctx: ctx, Cluster: n, Err: n.Seeds.err}
	t.Do(func() error { return n.Start(n.Nodes...) })
	t.Do(func() error { return n.AwaitHealthy(ctx) })
	if spec.Pooled {
		pool := adminclient.NewManifest(control.KindPool, PoolName, control.PoolSpec{Replicas: spec.Replicas})
		Get(t, func() (*adminclient.Resource, error) {
			return n.Admins[0].Apply(ctx, pool, adminclient.ChangeOptions{})
		})
	}
	t.Do(func() error { return n.AddQueues(ctx, 0, spec.Queues) })
	t.AwaitLeaders()
	if spec.AMQP {
		n.URLs = Get(t, func() ([]string, error) { return n.amqpURLs(ctx) })
	}
	if t.Err != nil {
		return nil, errors.Join(t.Err, n.remove())
	}
	return n, nil
}

// connect connects a client that tries a given node first, and that ends with the cluster.
func (n *Cluster) connect(ctx context.Context, first int) (*client.Client, error) {
	o := n.ClientOptions()
	if n.Spec.Relayed {
		o.Addrs = []string{n.Seeds.Network.Addr(0), n.Seeds.Network.Addr(1), n.Seeds.Network.Addr(2)}
	}
	o.Addrs = slices.Concat(o.Addrs[first:], o.Addrs[:first])
	c, err := client.Dial(ctx, o)
	if err == nil {
		n.clients = append(n.clients, c)
	}
	return c, err
}

// remove kills the nodes and removes their files. It returns the last output of each node that had exited by itself.
func (n *Cluster) remove() (err error) {
	defer n.forget()
	for _, c := range n.clients {
		c.Close()
	}
	for i, x := range n.Nodes {
		n.Admins[i].Close()
		if !x.Alive() {
			err = errors.Join(err, fmt.Errorf("node %s is not running: %s", x.Name, x.Output(4000)))
		}
	}
	return errors.Join(err, n.End(), n.Seeds.close(), runner.RemoveAll(n.Dir))
}

// Await calls check until it returns nil. It gives up after the timeout, or when a node has exited.
func (n *Cluster) Await(ctx context.Context, timeout time.Duration, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return load.Await(ctx, func() error {
		if len(n.Running()) < len(n.Nodes) {
			cancel()
		}
		began := time.Now()
		err := check()
		if err != nil { // with many queues, a check takes much CPU time from the nodes
			_ = load.Pause(ctx, time.Since(began)) // Await notices the end of ctx
		}
		return err
	})
}

// AddQueues creates the queues from present up to the given count, as `weida apply --wait` does. It applies 64 at a
// time, and then waits until none is pending.
func (n *Cluster) AddQueues(ctx context.Context, present, queues int) error {
	api := n.Admins[0]
	spec := control.QueueSpec{Replicas: n.Spec.Replicas, Deduplication: n.Spec.Deduplication}
	if n.Spec.Pooled {
		spec.Pool = PoolName
	}
	defer api.Close() // its connections would count towards the node's memory
	const batch = adminclient.ParallelMax
	for from := present; from < queues; from += batch {
		err := load.ForEach(min(batch, queues-from), batch, func(i int) error {
			_, err := api.ApplyQueue(ctx, QueueName(from+i), spec)
			return err
		})
		if err != nil {
			return err
		}
	}
	return n.Await(ctx, 30*time.Minute, func() error {
		s, err := api.Status(ctx)
		if err == nil && (s.Queues.Count < queues || s.Queues.Phases[control.Pending] > 0) {
			err = fmt.Errorf("%d queues were created, and their phases are %v", queues, s.Queues.Phases)
		}
		return err
	})
}

// AwaitLeaders waits until every queue has its planned leader. Some leaderships move just after many queues are
// created, and that would end a producer without an id. The plan itself changes if it is not balanced, because queues
// that are created while a node is not yet known to be up get their leaders on the other nodes.
func (n *Cluster) AwaitLeaders(ctx context.Context) error {
	if n.Spec.Pooled {
		return n.AwaitHealthy(ctx)
	}
	return n.Await(ctx, 5*time.Minute, func() error {
		leads := make([]int, len(n.Nodes))
		for i, x := range n.Nodes {
			queues, err := n.Admins[i].Queues(ctx, adminclient.ListOptions{Local: true})
			if err != nil {
				return err
			}
			planned := func(r control.Replica) bool { return (r.Lead || r.Owner) && r.Node == x.Key.String() }
			for _, q := range queues {
				if q.Live != nil {
					leads[i]++
				} else if slices.ContainsFunc(q.Status.Placement, planned) {
					return fmt.Errorf("queue %s is not on its planned leader", q.Metadata.Name)
				}
			}
		}
		if n.Spec.Balanced && slices.Max(leads)-slices.Min(leads) > max(1, n.Spec.Queues/len(leads)/10) {
			return fmt.Errorf("the nodes lead %v queues", leads)
		}
		return nil
	})
}

// Replica is a node's view of one of its groups.
type Replica struct {
	status.Group
	Node int
}

// Leader returns the replica that leads or owns the first queue, or the pool. Its Live is set.
func (n *Cluster) Leader(ctx context.Context) (Replica, error) {
	for i, api := range n.Admins {
		if !n.Nodes[i].Alive() {
			continue
		}
		facts, err := api.LocalGroups(ctx)
		if err != nil {
			return Replica{}, err
		}
		for _, g := range facts.Groups {
			if (g.Queue == QueueName(0) || g.Queue == control.PoolRecord(PoolName)) && g.Live != nil {
				return Replica{g, i}, nil
			}
		}
	}
	return Replica{}, fmt.Errorf("queue %s has no leader", QueueName(0))
}

// FirstRunning returns the index of a node that runs, or 0.
func (n *Cluster) FirstRunning() int { return max(slices.IndexFunc(n.Nodes, (*testbed.Node).Alive), 0) }

// AwaitState asks a running node for the cluster's state until ok accepts it. With many queues the answer is costly, so
// it pauses for three times as long as the last one took. The end is seen late by up to that much.
func (n *Cluster) AwaitState(ctx context.Context, ok func(*adminclient.Cluster) bool) error {
	ctx, cancel := context.WithTimeout(ctx, RecoveryTimeout)
	defer cancel()
	api := n.Admins[n.FirstRunning()]
	for {
		began := time.Now()
		s, err := api.BriefCluster(ctx)
		if err == nil && ok(s) {
			return nil
		} else if err == nil {
			err = fmt.Errorf("the groups are %v", s.Counts)
		}
		if load.Pause(ctx, max(3*time.Since(began), 50*time.Millisecond)) != nil {
			return err
		}
	}
}

// AwaitHealthy waits until `weida status` would call the cluster healthy.
func (n *Cluster) AwaitHealthy(ctx context.Context) error {
	return n.AwaitState(ctx, func(s *adminclient.Cluster) bool { return s.Healthy })
}

// Want returns the evidence that a message is flushed, on a majority if there are several replicas.
func (n *Cluster) Want() wire.Want {
	if n.Spec.Replicas > 1 {
		return wire.Replicated(2, wire.Flushed)
	}
	return wire.Stored(wire.Flushed)
}

// pids returns the process ids of the nodes.
func (n *Cluster) pids() []int {
	return lists.Map(n.Nodes, func(x *testbed.Node) int { return x.Pid() })
}

// Usage returns the CPU time of all running nodes, and the largest RSS and the largest peak RSS among them.
func (n *Cluster) Usage() (all usage.Process, _ error) {
	for _, x := range n.Running() {
		p, err := usage.Of(x.Pid())
		if err != nil {
			return all, err
		}
		all = usage.Process{CPU: all.CPU + p.CPU, RSS: max(all.RSS, p.RSS), PeakRSS: max(all.PeakRSS, p.PeakRSS)}
	}
	return all, nil
}

// relayedSeeds makes the nodes of a cluster reach each other through a relay.
type relayedSeeds struct {
	Network *relay.Network // opened for the first node file
	err     error
}

func (s *relayedSeeds) configure(file testbed.NodeFile) {
	seeds, _ := file["seeds"].([]map[string]string)
	if s.Network == nil && s.err == nil {
		own := lists.Map(seeds, func(seed map[string]string) string { return seed["address"] })
		s.Network, s.err = relay.New(own)
	}
	for i := 0; i < len(seeds) && s.err == nil; i++ {
		seeds[i]["address"] = s.Network.Addr(i)
	}
}

func (s *relayedSeeds) close() error {
	if s.Network == nil {
		return nil
	}
	return s.Network.Close()
}

// RecoveryTimeout ends a run whose cluster does not recover.
const RecoveryTimeout = 10 * time.Minute

// amqpURLs registers a client, and returns the URL with which it logs in at each node.
func (n *Cluster) amqpURLs(ctx context.Context) (urls []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	login, err := n.AddAMQPClient(ctx)
	if err != nil {
		return nil, err
	}
	for _, x := range n.Nodes {
		urls = append(urls, x.AMQPURL(login))
	}
	return urls, nil
}
