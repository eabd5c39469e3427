//go:build system

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// The majority of the control group is killed: a connector that runs goes on with what it was told last, and so it does
// after its node was killed and started again with nobody to ask.
func TestConnectorGoesOnWithoutControl(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 5)
	r.apply("lines", pinned("n1", "n2", "n3"))
	r.voters(5)
	source := adminclient.NewManifest(control.KindConnector, "c", control.ConnectorSpec{
		Protocol: "file", Direction: "source", Address: "in", Queue: "lines", Evidence: "stored:flushed", Loss: "none",
	})
	r.change(func(api *adminclient.Client) error {
		return errorOf(api.Apply(r.ctx, source, adminclient.ChangeOptions{}))
	})
	written := uint64(0)
	more := func(when string) {
		t.Helper()
		f, err := os.OpenFile(filepath.Join(r.Dir, "files", "in"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		r.must(err)
		for range 50 {
			written++
			if _, err := fmt.Fprintf(f, "line %d\n", written); err != nil {
				t.Fatal(err)
			}
		}
		r.must(f.Close())
		r.within(hang, fmt.Sprintf("%d lines are in the queue %s", written, when), func() error {
			return r.holds("lines", written)
		})
	}
	more("at first")
	r.within(hang, "the connector is ready on n1", func() error {
		c, err := r.nodes[0].API.Connector(r.ctx, "c")
		if err == nil && (c.Status.Phase != control.Ready || len(c.Status.Placement) != 1 ||
			c.Status.Placement[0].Number != 1) {
			err = fmt.Errorf("%+v", c.Status)
		}
		return err
	})
	r.kill(r.nodes[2:]...)
	more("without the control group's majority")
	r.kill(r.nodes[0])
	r.start(r.nodes[0])
	more("after a start without it")
	r.start(r.nodes[2:]...)
	more("when all are back")
}

// holds says whether as many messages came into a queue as given, as its leader counts.
func (r *rig) holds(name string, n uint64) error {
	for _, x := range r.Running() {
		q, err := x.API.Queue(r.ctx, name)
		if err == nil && q.Live != nil && q.Live.In == n {
			return nil
		}
		if err == nil && q.Live != nil && q.Live.In > n {
			r.t.Fatalf("queue %s took %d messages, and %d were there to be sent", name, q.Live.In, n)
		}
	}
	return fmt.Errorf("nobody counts %d messages", n)
}
