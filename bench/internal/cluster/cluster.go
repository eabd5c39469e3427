package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/status"
	"weida/internal/lists"
	"weida/internal/testbed"
	"weida/internal/testbed/relay"
	"weida/internal/testbed/usage"
)

// clusterSpec describes a cluster.
type clusterSpec struct {
	queues, replicas int
	nodes            int                // 0 for as many as replicas
	durability       control.Durability // empty for the default
	compression      control.Compression
	deduplication    control.Deduplication
	stream           *control.HistoryLimits // makes the first queue a stream
	bin              string                 // a weida binary for the nodes; the default is this program
	balanced         bool                   // wait until the leaderships are spread evenly
	amqp             bool                   // each node has an AMQP listener
	relayed          bool                   // the nodes, and the clients of dial, reach the nodes through a relay
	parent           string                 // withTrial puts the cluster there; the default is the directory of the run

	// configure and data are the test bed's optional Configure and Data.
	configure func(*testbed.Node, testbed.NodeFile)
	data      func(node int, name string) string
}

// setting returns a configure function that sets one key of the node files.
func setting[T any](key string, value T) func(*testbed.Node, testbed.NodeFile) {
	return func(_ *testbed.Node, file testbed.NodeFile) { file[key] = value }
}

// cluster is a running cluster of the test bed.
type cluster struct {
	*testbed.Cluster
	spec    clusterSpec
	admins  []*adminclient.Client // by node
	urls    []string              // by node: where an AMQP client logs in, if the spec has amqp
	clients []*client.Client      // of dial
	seeds   relayedSeeds
	forget  func() // takes the cluster out of children
}

func queueName(i int) string { return fmt.Sprintf("q%04d", i+1) }

// startCluster starts the nodes in a new directory below parent, and creates the queues.
func startCluster(ctx context.Context, parent string, spec clusterSpec) (n *cluster, err error) {
	n = &cluster{spec: spec}
	o := testbed.Options{
		Bin: cmp.Or(spec.bin, self), Nodes: cmp.Or(spec.nodes, spec.replicas), Standalone: spec.replicas == 1,
		Configure: spec.configure, Data: spec.data, AMQP: spec.amqp,
	}
	if o.Dir, err = os.MkdirTemp(parent, "nodes-"); err != nil {
		return nil, err
	}
	if o.Data == nil {
		o.Data = func(node int, name string) string { return load.DataDir(parent, node, filepath.Join(o.Dir, name)) }
	}
	if spec.relayed {
		o.Configure = n.seeds.configure
	}
	if n.Cluster, err = testbed.New(o); err != nil {
		return nil, errors.Join(err, n.seeds.close())
	}
	n.forget = children.add(n.End)
	for _, x := range n.Nodes {
		if spec.bin == "" {
			x.ReadyText = " is ready at " // serveCommand prints only this line
		}
		n.admins = append(n.admins, adminclient.New(x.Admin))
	}
	t := &trial{ctx: ctx, n: n, err: n.seeds.err}
	t.do(func() error { return n.Start(n.Nodes...) })
	t.do(func() error { return n.createQueues(ctx, spec.queues) })
	t.awaitLeaders()
	if spec.amqp {
		n.urls = get(t, func() ([]string, error) { return n.amqpURLs(ctx) })
	}
	if t.err != nil {
		return nil, errors.Join(t.err, n.end())
	}
	return n, nil
}

// dial connects a client that tries a given node first, and that ends with the cluster.
func (n *cluster) dial(ctx context.Context, first int) (*client.Client, error) {
	o := n.ClientOptions()
	if n.spec.relayed {
		o.Addrs = []string{n.seeds.network.Addr(0), n.seeds.network.Addr(1), n.seeds.network.Addr(2)}
	}
	o.Addrs = slices.Concat(o.Addrs[first:], o.Addrs[:first])
	c, err := client.Dial(ctx, o)
	if err == nil {
		n.clients = append(n.clients, c)
	}
	return c, err
}

// end kills the nodes and removes their files. It returns the last output of each node that had exited by itself.
func (n *cluster) end() (err error) {
	defer n.forget()
	for _, c := range n.clients {
		c.Close()
	}
	for i, x := range n.Nodes {
		n.admins[i].Close()
		if !x.Alive() {
			err = errors.Join(err, fmt.Errorf("node %s is not running: %s", x.Name, x.Output(4000)))
		}
	}
	return errors.Join(err, n.End(), n.seeds.close(), removeAll(n.Dir))
}

// await calls check until it returns nil. It gives up after the timeout, or when a node has exited.
func (n *cluster) await(ctx context.Context, timeout time.Duration, check func() error) error {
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

// createQueues creates queues up to the given count as `weida apply --wait` does: it applies 64 at a time, and then
// waits until none is pending.
func (n *cluster) createQueues(ctx context.Context, queues int) error {
	api := n.admins[0]
	spec := control.QueueSpec{
		Replicas: n.spec.replicas, Durability: n.spec.durability, Compression: n.spec.compression,
		Deduplication: n.spec.deduplication,
	}
	defer api.Close() // its connections would count towards the node's memory
	const batch = adminclient.ParallelMax
	for from := 0; from < queues; from += batch {
		err := forEach(min(batch, queues-from), batch, func(i int) error {
			spec := spec
			if from+i == 0 && n.spec.stream != nil {
				spec.Stream, spec.History = true, *n.spec.stream
			}
			_, err := api.ApplyQueue(ctx, queueName(from+i), spec)
			return err
		})
		if err != nil {
			return err
		}
	}
	return n.await(ctx, 30*time.Minute, func() error {
		s, err := api.Status(ctx)
		if err == nil && (s.Queues.Count < queues || s.Queues.Phases[control.Pending] > 0) {
			err = fmt.Errorf("%d queues were created, and their phases are %v", queues, s.Queues.Phases)
		}
		return err
	})
}

// awaitLeaders waits until every queue has its planned leader. Some leaderships move just after many queues are
// created, and that would end a producer without an id. The plan itself changes if it is not balanced, because queues
// that are created while a node is not yet known to be up get their leaders on the other nodes.
func (n *cluster) awaitLeaders(ctx context.Context) error {
	return n.await(ctx, 5*time.Minute, func() error {
		leads := make([]int, len(n.Nodes))
		for i, x := range n.Nodes {
			queues, err := n.admins[i].Queues(ctx, adminclient.ListOptions{Local: true})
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
		if n.spec.balanced && slices.Max(leads)-slices.Min(leads) > max(1, n.spec.queues/len(leads)/10) {
			return fmt.Errorf("the nodes lead %v queues", leads)
		}
		return nil
	})
}

// replica is a node's view of one of its groups.
type replica struct {
	status.Group
	node int
}

// replicas asks every running node for its groups.
func (n *cluster) replicas(ctx context.Context) (list []replica, err error) {
	for i, api := range n.admins {
		if !n.Nodes[i].Alive() {
			continue
		}
		facts, err := api.LocalGroups(ctx)
		if err != nil {
			return nil, err
		}
		for _, g := range facts.Groups {
			list = append(list, replica{g, i})
		}
	}
	return list, nil
}

// leader returns the replica that leads or owns a queue. Its Live is set.
func (n *cluster) leader(ctx context.Context, queue string) (replica, error) {
	list, err := n.replicas(ctx)
	if i := slices.IndexFunc(list, func(r replica) bool { return r.Queue == queue && r.Live != nil }); i >= 0 {
		return list[i], nil
	}
	return replica{}, cmp.Or(err, fmt.Errorf("queue %s has no leader", queue))
}

// counters are sums over all nodes since their start.
type counters struct{ flushRounds, damageFound, damageRepaired int64 }

func (n *cluster) counters(ctx context.Context) (sum counters, err error) {
	for _, api := range n.admins {
		s, err := api.Status(ctx)
		if err != nil {
			return sum, err
		}
		sum.flushRounds += int64(s.Counters.FlushRounds)
		sum.damageFound += int64(s.Counters.Scrub.Found)
		sum.damageRepaired += int64(s.Counters.Scrub.Mended)
	}
	return sum, nil
}

// Pids implements load.Cluster.
func (n *cluster) Pids() []int {
	return lists.Map(n.Nodes, func(x *testbed.Node) int { return x.Pid() })
}

// usage returns the CPU time of all running nodes, and the largest RSS and the largest peak RSS among them.
func (n *cluster) usage() (all usage.Process, _ error) {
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
	network *relay.Network // opened for the first node file
	err     error
}

func (s *relayedSeeds) configure(_ *testbed.Node, file testbed.NodeFile) {
	seeds, _ := file["seeds"].([]map[string]string)
	if s.network == nil && s.err == nil {
		own := lists.Map(seeds, func(seed map[string]string) string { return seed["address"] })
		s.network, s.err = relay.New(own)
	}
	for i := 0; i < len(seeds) && s.err == nil; i++ {
		seeds[i]["address"] = s.network.Addr(i)
	}
}

func (s *relayedSeeds) close() error {
	if s.network == nil {
		return nil
	}
	return s.network.Close()
}

// recoveryTimeout ends a run whose cluster does not recover.
const recoveryTimeout = 10 * time.Minute

// unscrubbed returns the spec of one node without a scrubber. That reads all stored messages from time to time, whether
// they are delayed or not, and would disturb another node that is measured.
func unscrubbed() clusterSpec {
	return clusterSpec{queues: 1, replicas: 1, configure: setting("scrub", scrubSettings{BytesPerSecond: -1})}
}

// scrubSettings are the section scrub of a node file. Zero values select the defaults.
type scrubSettings struct {
	BytesPerSecond int64         `yaml:"bytesPerSecond"` // a negative value turns scrubbing off
	Every          time.Duration `yaml:"every"`
}

// amqpURLs registers a client, and returns the URL with which it logs in at each node.
func (n *cluster) amqpURLs(ctx context.Context) (urls []string, _ error) {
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

// countDevice returns the counts of the device that holds the cluster's directory.
func (n *cluster) countDevice() deviceCounts { return countDevice(n.Dir) }

// bodyMax is the largest message that the nodes of `bench body` and `bench backup` accept.
const bodyMax = 1 << 40
