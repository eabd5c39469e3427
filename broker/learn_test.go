package broker_test

import (
	"context"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/raftstore"
)

// join adds a node with a new key at addr, and starts it.
func (r *clusterRig) join(name, addr string) {
	r.t.Helper()
	id := r.identity(name)
	res := r.change(control.Mutation{
		Verb: control.NodeAdd, Kind: control.KindNode, Name: name,
		Node: &control.NodeSpec{Fingerprint: id.Fingerprint().String(), Address: addr},
	})
	c := r.configs[0]
	c.Dir, c.Listen, c.Identity, c.Name = filepath.Join(r.dir, "data-"+name), addr, id, name
	c.Number, c.Wait, c.Log, c.Advertise = raftstore.NodeID(res.Node.Number()), r.ctx, logger(r.t, name), addr
	r.configs, r.nodes = append(r.configs, c), append(r.nodes, nil)
	r.start(len(r.nodes) - 1)
}

// Clients whose context names only n1 keep working after n1 has left: an idle one, a worker, and a new process.
func TestClientsOutliveTheNodeOfTheirContext(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	path := filepath.Join(r.dir, "context.yaml")
	first := r.configs[0]
	file := client.ContextFile{
		Addresses: []string{first.Listen}, Nodes: []string{first.Identity.Fingerprint().String()}, Name: "client",
	}
	if err := file.Write(path); err != nil {
		t.Fatal(err)
	}
	connect := func(members *client.Members) *client.Client {
		o, err := file.Options(path)
		if err != nil {
			t.Fatal(err)
		}
		if members != nil {
			o.Members = members
		}
		c, err := client.Dial(r.ctx, o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	known := new(client.Members) // only in memory
	idle, worker := connect(known), connect(nil)
	r.until("the clients know the seeds", func() bool {
		return len(known.List()) == 3 && len(file.Members(path).List()) == 3
	})

	// n4 joins while n1 is down, so the clients must hear of it from a node that their context does not name.
	r.stop(0)
	r.join("n4", freeAddr(t))
	n4 := client.Member{Key: r.configs[3].Identity.Fingerprint(), Address: r.configs[3].Listen}
	r.until("the clients know n4", func() bool {
		return slices.Contains(known.List(), n4) && slices.Contains(file.Members(path).List(), n4)
	})
	r.make("q", control.QueueSpec{Placement: control.PlacementSpec{Nodes: []string{"n4"}}})
	publish := func(c *client.Client, body string) {
		t.Helper()
		if _, err := c.Publish(r.ctx, "q", []byte(body)); err != nil {
			t.Fatal(err)
		}
	}
	publish(connect(nil), "first")

	// Only n4 remains, and a node with an unknown key has n1's address.
	r.stop(1)
	r.stop(2)
	stranger := first
	stranger.Dir, stranger.Identity, stranger.Seeds = filepath.Join(r.dir, "data-x"), r.identity("x"), nil
	r.configs[0] = stranger
	r.start(0)
	publish(idle, "second")
	publish(connect(nil), "third")

	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	var got []string
	err := worker.Work(ctx, "q", func(_ context.Context, job client.Job) error {
		if got = append(got, string(job.Body)); len(got) == 3 {
			cancel()
		}
		return nil
	})
	if !slices.Equal(got, []string{"first", "second", "third"}) {
		t.Errorf("the worker got %q, %v", got, err)
	}
}
