//go:build full

package cluster_test

import (
	"context"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
)

// Clients whose context names only n1 keep working after n1 has left: an idle one, a worker, and a new process.
func TestClientsOutliveTheNodeOfTheirContext(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		path := filepath.Join(r.Dir, "context.yaml")
		first := r.Configs[0]
		file := client.ContextFile{
			Addresses: []string{first.Listen}, Nodes: []string{first.Identity.Fingerprint().String()}, Name: "client",
		}
		r.Check(file.Write(path))
		connect := func(members *client.Members) *client.Client {
			o, err := file.Options(path)
			r.Check(err)
			if members != nil {
				o.Members = members
			}
			return r.Dial(o)
		}
		known := new(client.Members) // only in memory
		idle, worker := connect(known), connect(nil)
		r.Until("the clients know the seeds", func() bool {
			return len(known.List()) == 3 && len(file.Members(path).List()) == 3
		})

		// n4 joins while n1 is down, so the clients must hear of it from a node that their context does not name.
		r.Stop(0)
		r.Join("n4")
		n4 := client.Member{Key: r.Configs[3].Identity.Fingerprint(), Address: r.Configs[3].Listen}
		r.Until("the clients know n4", func() bool {
			return slices.Contains(known.List(), n4) && slices.Contains(file.Members(path).List(), n4)
		})
		r.MakeQueue("q", rig.On("n4"))
		publish := func(c *client.Client, body string) {
			t.Helper()
			if _, err := c.Publish(r.Ctx, "q", []byte(body)); err != nil {
				t.Fatal(err)
			}
		}
		publish(connect(nil), "first")

		// Only n4 remains, and a node with an unknown key has n1's address.
		r.Stop(1, 2)
		stranger := first
		stranger.Dir, stranger.Identity, stranger.Seeds = filepath.Join(r.Dir, "data-x"), r.Identity("x"), nil
		r.Configs[0] = stranger
		r.Start(0)
		publish(idle, "second")
		publish(connect(nil), "third")

		ctx, cancel := context.WithCancel(r.Ctx)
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
	})
}
