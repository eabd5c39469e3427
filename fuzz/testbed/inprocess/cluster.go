// Package inprocess runs nodes inside a test's process, on real directories and over QUIC. Inside virtual.Test, the
// nodes run in virtual time on a network in memory. Elsewhere they use loopback.
//
// A method that returns no error fails the test instead. Node indexes start at 0, and node names at n1.
package inprocess

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/testhook"
	"weida/fsync"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// Timeout only ends a test that hangs.
const Timeout = 8 * time.Minute

// Cluster is the nodes of one test. They stop when the test ends.
type Cluster struct {
	T       testing.TB
	Ctx     context.Context    // is cancelled after Timeout, or when the test ends
	Dir     string             // holds the keys and the data directories
	Configs []broker.Config    // a change takes effect at the node's next start
	Nodes   []*broker.Node     // Nodes[i] is nil while node i is stopped
	Key     *endpoint.Identity // every node trusts it as a client; its name is "client"
	Trust   *endpoint.Trust    // the keys of the nodes, for clients
}

// An Option changes the configuration of each node before its first start.
type Option = func(*broker.Config)

// Seedless makes a node a cluster of its own, which needs no election.
func Seedless(c *broker.Config) { c.Seeds = nil }

// AdminPort opens the loopback admin port.
func AdminPort(c *broker.Config) { c.Admin = "127.0.0.1:0" }

// AdminRole gives the role admin to the keys that a node trusts.
func AdminRole(c *broker.Config) {
	for key := range c.Trust.All() {
		c.Trust = c.Trust.With(map[endpoint.Fingerprint]endpoint.Role{key: endpoint.RoleAdmin})
	}
}

// Start starts a cluster of n seeds, and waits until each knows the cluster version.
func Start(t testing.TB, n int, options ...Option) *Cluster {
	t.Helper()
	c := New(t, n, options...)
	c.StartAll()
	for _, node := range c.Nodes { // one that stops before that cannot serve alone afterwards
		c.Until("the cluster is founded", func() bool { return node.Registry().ClusterVersion >= control.MinClusterVersion })
	}
	return c
}

// New configures a cluster of n seeds, and starts none of them. A node keeps its address across restarts.
func New(t testing.TB, n int, options ...Option) *Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	t.Cleanup(cancel)
	c := &Cluster{T: t, Ctx: ctx, Dir: t.TempDir(), Nodes: make([]*broker.Node, n), Trust: endpoint.NewTrust(nil)}
	t.Cleanup(c.StopAll)
	c.Key = c.Identity("client")
	var seeds []control.Seed
	for i := range n {
		config := c.Config(fmt.Sprint("n", i+1), c.FreeAddr())
		c.Configs = append(c.Configs, config)
		seeds = append(seeds, control.Seed{
			Name: config.Name, Fingerprint: config.Identity.Fingerprint().String(), Address: config.Listen,
		})
	}
	for i := range c.Configs {
		c.Configs[i].Seeds = seeds
		for _, option := range options {
			option(&c.Configs[i])
		}
		c.placePorts(&c.Configs[i])
	}
	return c
}

// placePorts moves the TCP ports with the address 127.0.0.1:0 to the test's host.
func (c *Cluster) placePorts(o *broker.Config) {
	for _, addr := range []*string{&o.Admin, &o.API, &o.Monitor, &o.HTTPS.Listen, &o.Kafka.Listen, &o.AMQP.Listen} {
		if *addr == "127.0.0.1:0" {
			*addr = virtual.AnyPort(c.T)
		}
	}
}

// Config returns the configuration of a node without seeds, and adds the node's key to Trust. With WEIDA_LOG set, the
// node logs to the test's output.
func (c *Cluster) Config(name, addr string) broker.Config {
	c.T.Helper()
	config := broker.Config{
		Name: name, Listen: addr, Dir: filepath.Join(c.Dir, "data-"+name), Identity: c.Identity(name),
		Trust: endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{c.Key.Fingerprint(): endpoint.RoleClient}),

		AllowVolatileData: true,
	}
	if virtual.Runs(c.T) && !RealFlushes {
		testhook.Of(&config).Files = unflushedFS{fsync.OS()}
	}
	if os.Getenv("WEIDA_LOG") != "" {
		config.Log = slog.New(slog.NewTextHandler(c.T.Output(), nil)).With("at", name)
	}
	c.Trust = c.Trust.With(map[endpoint.Fingerprint]endpoint.Role{config.Identity.Fingerprint(): endpoint.RoleNode})
	return config
}

// Identity returns the key pair with a name, and creates it in Dir if it is missing.
func (c *Cluster) Identity(name string) *endpoint.Identity {
	c.T.Helper()
	id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), c.Dir, name)
	c.Check(err)
	return id
}

// FreeAddr returns a loopback address on which nobody listens, and which the system gives to no other program.
func (c *Cluster) FreeAddr() string {
	c.T.Helper()
	if addr := virtual.FreeAddr(c.T); addr != "" {
		return addr
	}
	ports, err := endpoint.FreePorts(1)
	c.Check(err)
	return fmt.Sprint("127.0.0.1:", ports[0])
}

// Start starts stopped nodes, one after the other.
func (c *Cluster) Start(nodes ...int) {
	c.T.Helper()
	for _, i := range nodes {
		c.placePorts(&c.Configs[i])
		node, err := broker.Open(c.Configs[i])
		c.Check(err)
		c.Nodes[i] = node
	}
}

// Stop stops nodes, one after the other. It skips those that are stopped.
func (c *Cluster) Stop(nodes ...int) {
	c.T.Helper()
	for _, i := range nodes {
		if c.Nodes[i] == nil {
			continue
		}
		if err := c.Nodes[i].Close(); err != nil {
			c.T.Error(err)
		}
		c.Nodes[i] = nil
	}
}

// StartAll starts every node.
func (c *Cluster) StartAll() {
	c.T.Helper()
	for i := range c.Nodes {
		c.Start(i)
	}
}

// StopAll stops every node.
func (c *Cluster) StopAll() {
	c.T.Helper()
	for i := range c.Nodes {
		c.Stop(i)
	}
}

// Restart stops a node and starts it again.
func (c *Cluster) Restart(node int) {
	c.T.Helper()
	c.Stop(node)
	c.Start(node)
}

// Join adds a node with the first node's seeds to the running cluster, and starts it.
func (c *Cluster) Join(name string) {
	c.T.Helper()
	config := c.Config(name, c.FreeAddr())
	added := c.Change(control.Mutation{
		Verb: control.NodeAdd, Kind: control.KindNode, Name: name,
		Node: &control.NodeSpec{Fingerprint: config.Identity.Fingerprint().String(), Address: config.Listen},
	})
	config.Seeds = c.Configs[0].Seeds
	config.Number = raftstore.NodeID(added.Node.Number())
	config.Advertise = config.Listen
	config.Wait = c.Ctx
	c.Configs = append(c.Configs, config)
	c.Nodes = append(c.Nodes, nil)
	c.Start(len(c.Nodes) - 1)
}

// Any returns the first node that runs.
func (c *Cluster) Any() *broker.Node {
	c.T.Helper()
	i := slices.IndexFunc(c.Nodes, func(n *broker.Node) bool { return n != nil })
	if i < 0 {
		c.T.Fatal("no node runs")
	}
	return c.Nodes[i]
}

// Check fails the test if there is an error.
func (c *Cluster) Check(err error) {
	if err != nil {
		c.T.Helper() // only here, because benchmarks call Check in their loops
		c.T.Fatal(err)
	}
}

// Until polls until a condition holds.
func (c *Cluster) Until(what string, holds func() bool) {
	c.T.Helper()
	for pause := time.Millisecond; !holds(); pause = min(2*pause, 10*time.Millisecond) {
		if c.Ctx.Err() != nil {
			c.T.Errorf("timeout while waiting until %s", what)
			c.T.Fatalf("the queues are %+v", c.Any().Registry().Queues)
		}
		time.Sleep(pause)
	}
}
