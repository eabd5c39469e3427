//go:build full

package storage_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// cutCluster has queues on n1 and n2, between which the link is cut. Its clients use one node each.
type cutCluster struct {
	idleCluster
	network *inprocess.Relayed
}

// ledBy returns the spec of a queue with three replicas.
func ledBy(node string) control.QueueSpec {
	spec := rig.On("n1", "n2", "n3")
	spec.Placement.PreferredLeader = node
	return spec
}

func newCutCluster(t *testing.T, nodes int) cutCluster {
	network := inprocess.Relay(inprocess.New(t, nodes, inprocess.AdminPort, inprocess.AdminRole, closesSoon))
	network.StartAll()
	c := cutCluster{idleCluster{&rig.Cluster{Cluster: network.Cluster}}, network}
	c.AwaitNewestVersion()
	for _, pair := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
		own, other := pair[0], pair[1]
		c.MakeQueue("single-"+own, rig.On(own))
		c.MakeQueue("dormant-"+own, ledBy(own))
		c.MakeQueue("dead-of-"+own, ledBy(other))
		c.MakeQueue("dying-"+own, rig.DyingTo("dead-of-"+own, ledBy(own)))
	}
	c.MakeQueue("due", ledBy("n2"))
	c.Change(control.Mutation{
		Verb: control.Create, Kind: control.KindExchange, Name: "later",
		Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true},
	})
	c.Bind("later", control.Binding{Queue: "due"})
	groups := []string{"control"}
	if nodes == 3 { // otherwise n1 may have no replica of it
		groups = append(groups, "queue/amq.delayed:later")
	}
	for _, group := range groups {
		c.Until("n1 leads "+group, func() bool {
			res, err := c.Admin(0).TransferLeader(c.Ctx, group, "n1", false)
			return err == nil && !res.Begun
		})
	}
	for _, n := range c.Nodes {
		for _, q := range rig.PartsOf(n).Cluster.Queues.All() {
			if !strings.HasPrefix(q.Name(), "dormant") {
				q.BeginCall() // it stays open
			}
		}
	}
	return c
}

// terms returns the highest term of each group, except of the queues that close and open.
func (c cutCluster) terms() map[string]uint64 {
	terms := make(map[string]uint64)
	for _, n := range c.Nodes {
		for _, g := range n.Local().Groups {
			if !strings.HasPrefix(g.Queue, "dormant") {
				terms[g.Queue] = max(terms[g.Queue], g.Term)
			}
		}
	}
	return terms
}

// useThrough passes messages through all queues of n1 and n2, and changes the registry.
func (c cutCluster) useThrough(node int, round string) {
	c.T.Helper()
	o := c.network.OptionsFrom(node)
	o.Addrs = o.Addrs[:1]
	o.Single = true
	conn, err := client.Dial(c.Ctx, o)
	c.Check(err)
	defer conn.Close()
	began := time.Now()
	pass := func(from, to string, m client.Message) {
		c.Store(conn, from, m)
		if got := c.Consume(conn, to, 1); got[0] != string(m.Bytes) {
			c.T.Fatalf("%s has another message, of %d bytes", to, len(got[0]))
		}
	}
	body := fmt.Append(nil, round, node)
	for _, own := range []string{"n1", "n2"} {
		pass("single-"+own, "single-"+own, client.Message{Bytes: bytes.Repeat(body, 5000)})
		pass("dormant-"+own, "dormant-"+own, client.Message{Bytes: body})
		pass("dying-"+own, "dead-of-"+own, client.Message{Bytes: body, TTL: time.Millisecond})
	}
	delayed := client.Message{Bytes: body, Headers: wire.Headers{{Key: "x-delay", Value: "100"}}}
	_, err = conn.PublishToExchange(c.Ctx, "later", delayed)
	c.Check(err)
	if got := c.Consume(conn, "due", 1); got[0] != string(body) {
		c.T.Fatalf("the due message is %q", got)
	}
	quota := &control.QuotaSpec{Match: string(body), Bytes: 1 << 20}
	res, err := c.Nodes[node].Mutate(c.Ctx, control.Mutation{
		Verb: control.Apply, Kind: control.KindQuota, Name: string(body), Quota: quota,
	})
	if took := time.Since(began); err != nil || res.Err != nil || took > 5*time.Second {
		c.T.Fatalf("through node %d, the work has taken %v, and a change gives %v, %v", node+1, took, res.Err, err)
	}
}

func cutBothWays(from, to int) bool { return min(from, to) == 0 && max(from, to) == 1 }

func TestEverythingWorksWhileOneLinkIsCut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) { workWithCut(t, 3, cutBothWays) })
}

func TestEverythingWorksUnderOtherCuts(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Run(t, "five nodes", func(t *testing.T) { workWithCut(t, 5, cutBothWays) })
	virtual.Run(t, "one direction", func(t *testing.T) {
		workWithCut(t, 3, func(from, to int) bool { return from == 0 && to == 1 })
	})
}

// workWithCut uses everything through each node during five minutes of a cut.
func workWithCut(t *testing.T, nodes int, cut func(from, to int) bool) {
	c := newCutCluster(t, nodes)
	time.Sleep(15 * time.Second)
	c.network.Network.Set(relay.Faults{Cut: cut})
	heals := time.Now().Add(5 * time.Minute)
	time.Sleep(30 * time.Second)
	before := c.terms()
	for round := range 3 {
		for node := range c.Nodes {
			c.useThrough(node, fmt.Sprint("round", round, "-"))
		}
		time.Sleep(time.Until(heals) / time.Duration(3-round))
	}
	if after := c.terms(); !maps.Equal(before, after) {
		t.Errorf("the terms were %v, and are %v", before, after)
	}
	namesCut := func(n status.Notice) bool { return n.Reason == status.ReasonLinkCut && n.Object == "node/n1" }
	if s := c.StatusOf(2); s.Healthy || !slices.ContainsFunc(s.Notices, namesCut) {
		t.Errorf("the status has the notices %+v", s.Notices)
	}

	var refused bool
	for node := range c.Nodes {
		v, err := c.Admin(0).Check(c.Ctx, status.CheckCanStop, fmt.Sprint("n", node+1))
		c.Check(err)
		refused = refused || (node >= 2 && !v.OK)
	}
	if !refused {
		t.Error("the node that passes the link on may stop")
	}

	c.network.Network.Set(relay.Faults{})
	c.awaitHealthy()
	c.useThrough(0, "healed")
}
