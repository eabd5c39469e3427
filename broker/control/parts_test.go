package control

import (
	"fmt"
	"reflect"
	"testing"
)

// These tests run each part of the registry without a State.

// memberNodes returns registered members with the numbers 1 to n.
func memberNodes(n uint64) *nodeTable {
	var nodes nodeTable
	for i := uint64(1); i <= n; i++ {
		name := fmt.Sprint("n", i)
		nodes.put(&Node{
			Metadata: Metadata{Name: name, UID: i}, Spec: NodeSpec{Fingerprint: "key-" + name},
			Status: NodeStatus{State: NodeMember, Disk: "disk-" + name},
		})
	}
	return &nodes
}

func TestClusterPart(t *testing.T) {
	nodes, h := memberNodes(3), &history{index: 100}
	g := Cluster{Replicas: []Replica{{Replica: 1, Number: 1, Node: "key-n1", Disk: "disk-n1", Made: true}}}
	grow := Command{Place: &Place{Kind: KindCluster, Want: []Spot{{Number: 1}, {Number: 2}, {Number: 3}}}}
	if res, _ := g.apply(grow, nodes, h); res.Err != nil || g.Step != Adding || nodes.get(2).Status.Voter {
		t.Fatalf("%v, %+v", res.Err, g)
	}
	if res, _ := g.apply(grow, nodes, h); res.Err == nil || res.Err.Reason != Conflict {
		t.Errorf("a decision of an old epoch gives %v", res.Err)
	}
	for range 2 {
		g.apply(Command{Reached: &Reached{Kind: KindCluster, Epoch: g.Epoch}}, nodes, h)
	}
	if n := nodes.get(2); g.Step != Steady || !n.Status.Voter || n.Metadata.ResourceVersion != h.index {
		t.Errorf("%+v, %+v", g, n)
	}
	if _, ok := g.apply(Command{Place: &Place{Kind: KindQueue}}, nodes, h); ok {
		t.Error("the control group takes a queue's command")
	}
}

func TestPlacementPart(t *testing.T) {
	var table placementTable
	nodes, h := memberNodes(2), &history{index: 100}
	o := (&Connector{Metadata: Metadata{Name: "c", UID: 7}}).object()
	for number := range uint64(2) {
		h.index++
		c := &Place{Kind: KindConnector, UID: 7, Epoch: number, Want: []Spot{{Number: number + 1}}}
		if res := table.place(c, o, nodes, h, false); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	if !reflect.DeepEqual(table.loads, loadTable{2: {Connectors: 1}}) || !table.retired.onNode(1) {
		t.Errorf("after a move: %+v", table)
	}
	var back retiredSet
	d := newDecoder(table.retired.append(nil))
	if back.read(&d, nodes); d.End() != nil || !reflect.DeepEqual(back, table.retired) {
		t.Errorf("the snapshot has %+v: %v", back, d.Err)
	}
}

func TestClientPart(t *testing.T) {
	var table ClientTable
	nodes, h := memberNodes(1), &history{index: 100}
	if res := table.mutate(clientChange("key-n1", &ClientSpec{}).Mutation, MaxClusterVersion, nodes, h); res.Err == nil {
		t.Error("a client has the key of a node")
	}
	for _, changes := range []bool{true, false} {
		res := table.mutate(clientChange("app", &ClientSpec{}).Mutation, MaxClusterVersion, nodes, h)
		if res.Err != nil || res.Changed != changes || len(h.fresh) != 1 || table.withKey("app").Metadata.UID != h.index {
			t.Errorf("%+v, with %d changes", res, len(h.fresh))
		}
	}
}

func TestExchangePart(t *testing.T) {
	var table exchangeTable
	clients, h := new(ClientTable), &history{index: 100}
	queues := queueTable{"q": {Metadata: Metadata{Name: "q", UID: 7}}}
	m := exchangeChange(Apply, "x", ExchangeFanout).Mutation
	m.Exchange.AutoDelete = true
	table.mutate(m, ExchangesMax, clients, h)
	both := bindAs("", "x", Binding{Queue: "q"}, Binding{Queue: "missing"})
	if res := table.bind(both.Bind, BindingsMax, queues, clients, h); res.Err == nil {
		t.Error("a missing queue is bound")
	}
	if res := table.bind(bindAs("", "x", Binding{Queue: "q"}).Bind, BindingsMax, queues, clients, h); res.Bindings != 1 {
		t.Errorf("%+v", res)
	}
	if table.drop(table.dropBindings(7, h), h); len(table.byName) != 0 || table.routes.Len() != 0 {
		t.Errorf("after its last queue, the table has %+v", inOrder(table.byName))
	}
}
