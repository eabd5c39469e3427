//go:build full

package connectors_test

import (
	"context"
	"testing"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/connector/driver"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// fakeQueue is a fakeBroker whose messages have no positions.
type fakeQueue struct {
	*fakeBroker
	*fakeConn
}

func (q fakeQueue) Parse(driver.Spec) (driver.Remote, error) { return q, nil }

func (q fakeQueue) OpenSource(context.Context, driver.Options) (driver.Source, error) { return q, nil }

func (q fakeQueue) Receive(ctx context.Context) ([]driver.Received, error) {
	list, err := q.fakeConn.Receive(ctx)
	for i := range list {
		list[i].Partition = ""
	}
	return list, err
}

func TestSourceKeepsAPriority(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		other := &fakeBroker{headers: driver.WithPriority(nil, 200), offered: 2}
		queue := fakeQueue{other, &fakeConn{fakeRemote: fakeRemote{other, true}}}
		r := bridgeRig{rig.NewCluster(t, 1, inprocess.AdminPort, func(c *broker.Config) {
			c.Drivers = []driver.Driver{queue}
		}), other}
		r.MakeQueue("q", rig.On("n1"))
		spec := fakeSpec("source", "n1")
		spec.Loss = "duplicates"
		r.Connect("in", spec)
		r.Until("both are stored", func() bool { return r.Live("q").Present() == 2 })
		for d := range r.Each(r.Client().Peek(r.Ctx, "q", client.PeekOptions{})) {
			if d.Priority() != 200 {
				t.Errorf("the priority is %d", d.Priority())
			}
		}
	})
}

func TestSourceKeepsAUserID(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		other := &fakeBroker{headers: wire.Headers{{Key: "amqp-user-id", Value: "treasurer"}}, offered: 1}
		queue := fakeQueue{other, &fakeConn{fakeRemote: fakeRemote{other, true}}}
		r := bridgeRig{rig.NewCluster(t, 3, inprocess.AdminPort, func(c *broker.Config) {
			c.Drivers = []driver.Driver{queue}
		}), other}
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.On("n1"))
		spec := fakeSpec("source", "n2")
		spec.Loss = "duplicates"
		r.Connect("in", spec)
		r.Until("it is stored", func() bool { return r.Live("q").Present() == 1 })
		for d := range r.Each(r.Client().Peek(r.Ctx, "q", client.PeekOptions{})) {
			if got := d.Headers.Get("amqp-user-id"); got != "treasurer" {
				t.Errorf("the user-id is %q", got)
			}
		}
	})
}
