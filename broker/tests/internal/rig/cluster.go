package rig

import (
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
)

func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Cluster adds to a cluster the steps that many tests share.
type Cluster struct{ *inprocess.Cluster }

func NewCluster(t *testing.T, nodes int, options ...inprocess.Option) *Cluster {
	t.Helper()
	return &Cluster{inprocess.Start(t, nodes, options...)}
}

// Only applies an option to the node with that name.
func Only(name string, option inprocess.Option) inprocess.Option {
	return func(c *broker.Config) {
		if c.Name == name {
			option(c)
		}
	}
}

// AtVersion makes a node act as a build that supports at most that cluster version.
func AtVersion(version uint32) inprocess.Option {
	return func(c *broker.Config) { SupportVersion(c, version) }
}

// Holding makes a node hold the cluster version at that of the previous release.
func Holding(c *broker.Config) { c.HoldVersion = control.MinClusterVersion }

// On is the spec of a queue with a replica on each of the nodes.
func On(nodes ...string) control.QueueSpec {
	return control.QueueSpec{Replicas: len(nodes), Placement: control.PlacementSpec{Nodes: nodes}}
}

const Newest = control.MaxClusterVersion

// Registered waits until a node knows the disks of all.
func (r *Cluster) Registered(i int) {
	r.T.Helper()
	r.Until("all disks are registered", func() bool {
		nodes := r.Nodes[i].Registry().Nodes
		return len(nodes) == len(r.Nodes) &&
			!slices.ContainsFunc(nodes, func(n control.Node) bool { return n.Status.Disk == "" })
	})
}

// Placed returns a queue's placement when it is as wanted.
func (r *Cluster) Placed(queue string, ok func([]control.Replica) bool) []control.Replica {
	r.T.Helper()
	var q control.Queue
	r.Until("the placement of "+queue+" is as wanted", func() bool {
		q = r.Queue(queue)
		return q.Metadata.UID != 0 && ok(q.Status.Placement)
	})
	return q.Status.Placement
}

// AllMade reports whether every replica of a placement was created.
func AllMade(rows []control.Replica) bool {
	return !slices.ContainsFunc(rows, func(p control.Replica) bool { return !p.Made })
}

// LedBy makes a queue of three replicas that a node leads, and waits until it does.
func (r *Cluster) LedBy(queue string, i int) {
	r.T.Helper()
	name := r.Configs[i].Name
	r.MakeQueue(queue, control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: name}})
	r.Until(name+" leads "+queue, func() bool {
		live, ok := r.Nodes[i].Live(r.Queue(queue).Metadata.UID)
		return ok && live.Leader == name
	})
}

// NonLeader returns the address of a node that redirects requests for the queue.
func (r *Cluster) NonLeader(queue string) string {
	r.T.Helper()
	for i := 0; ; i++ {
		addr := r.Configs[i%len(r.Configs)].Listen
		conn, err := endpoint.Dial(r.Ctx, addr, endpoint.DialOptions{Identity: r.Key, Trust: r.Trust})
		r.Check(err)
		stream, err := conn.OpenStreamSync(r.Ctx)
		if err == nil {
			_, err = stream.Write(wire.Append(nil, &wire.OpenPeek{Queue: queue, Count: 1}))
		}
		var f wire.Frame
		if err == nil {
			f, err = wire.NewReader(stream).Next()
		}
		conn.Close()
		r.Check(err)
		if _, ok := f.(*wire.Redirect); ok {
			return addr
		}
	}
}

func DyingTo(target string, spec control.QueueSpec) control.QueueSpec {
	spec.Delivery.DeadLetterQueue = target
	return spec
}

// Levers is a cluster with a client, and the admin API of its last node.
type Levers struct {
	*inprocess.Cluster
	Conn *client.Client
	API  *adminclient.Client
}

func StartLevers(t *testing.T, nodes int, options ...inprocess.Option) Levers {
	messages := func(c *broker.Config) { c.AdminMessages = true }
	c := inprocess.Start(t, nodes, append(options, inprocess.AdminPort, messages)...)
	return Levers{c, c.Client(), c.Admin(nodes - 1)}
}

func ReplicatedAs(id string) client.ProducerOptions {
	return client.ProducerOptions{ID: id, Want: wire.Replicated(2, wire.Flushed), Patience: inprocess.Timeout}
}

func Remove(name string, drain time.Duration) control.Mutation {
	d := control.Duration(drain)
	return control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: name, Drain: &d}
}
