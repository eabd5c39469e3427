//go:build full

package amqptest

import (
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/rabbit/amqp"
	"weida/broker/testhook"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// onNode returns the spec of a queue with one replica on a node.
func onNode(name string) control.QueueSpec {
	return control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{name}}}
}

// Equal bodies show a false duplicate, which a queue would notice as a conflict if they differed.
func TestRestartOfTheNodeDropsNoMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("q", control.QueueSpec{})
		r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "q"})
		for run := range 2 {
			if run > 0 {
				r.Restart(0)
			}
			for _, exchange := range []string{"x", "", "x"} {
				r.publisher(r.connect(0)).store(exchange, "q", numbered(7))
			}
		}
		r.wantNumbers("q", 6, func(int) int { return 7 })
		if list := r.storedIn("q"); list[0].producer == "" || list[0].producer != list[5].producer {
			t.Errorf("the producer ids are %q and %q", list[0].producer, list[5].producer)
		}
	})
}

// startRelayed returns three nodes, and the network between them.
func startRelayed(t *testing.T, options ...inprocess.Option) (rig, *inprocess.Relayed) {
	t.Helper()
	listen := func(c *broker.Config) {
		c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
		testhook.Of(c).NoTunnels = true // a cut lasts as long as the test says
	}
	network := inprocess.Relay(inprocess.New(t, 3, append([]inprocess.Option{inprocess.AdminPort, listen}, options...)...))
	network.StartAll()
	r := rig{network.Cluster}
	for node := range r.Nodes {
		r.Until("the listener serves", func() bool {
			conn, err := dial(r.url(node), amqp091.Config{})
			return err == nil && conn.Close() == nil
		})
	}
	return r, network
}

// A nack would tell the client that the message is not stored.
func TestIndeterminatePublishClosesTheConnection(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		r.MakeQueue("far", onNode("n3"))
		p := r.publisher(r.connect(0))
		p.store("", "far", numbered(0))
		r.Check(network.Network.Kill(2))
		p.wantException("", "far", numbered(1), amqp091.ConnectionForced, "may or may not be stored")
	})
}

func TestLossOfTheLeaderKeepsThePublisher(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		r.MakeQueue("first", control.QueueSpec{Replicas: 3})
		r.MakeQueue("second", control.QueueSpec{Replicas: 3})
		r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "first"}, control.Binding{Queue: "second"})
		leader := network.Leader("first")
		other := (leader + 1) % 3
		p := r.publisher(r.connect(other))
		const count = 600
		var confirms []*amqp091.DeferredConfirmation
		for i := range count {
			confirms = append(confirms, p.begin([]string{"", "x"}[i%2], "first", numbered(i)))
			if i == count/2 {
				p.await(confirms[0], true)
				r.Check(network.Network.Kill(leader))
			}
		}
		for _, confirm := range confirms {
			p.await(confirm, true)
		}
		r.Stop(leader) // weida's own client would still reach it
		r.wantNumbers("first", count, func(i int) int { return i })
		r.wantNumbers("second", count/2, func(i int) int { return 2*i + 1 })
	})
}

func TestUnavailableQueueStopsNoOther(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		r.MakeQueue("near", onNode("n1"))
		r.MakeQueue("far", onNode("n3"))
		owner := control.Exclusive{Node: "n3", Connection: 1}
		r.Until("n3 has registered", func() bool {
			owner.Incarnation = r.Any().Registry().Nodes[2].Status.Incarnation
			return owner.Incarnation > 0
		})
		r.MakeQueue("listener", control.QueueSpec{Lifetime: control.Lifetime{Exclusive: owner}})
		r.MakeExchange("x", control.ExchangeFanout, control.Binding{Queue: "near"}, control.Binding{Queue: "listener"})
		r.Stop(2)

		flooding := r.connect(0)
		blocked := flooding.NotifyBlocked(make(chan amqp091.Blocking, 16))
		large := r.publisher(flooding)
		held := []*amqp091.DeferredConfirmation{
			large.begin("", "far", amqp091.Publishing{Body: make([]byte, amqp.ConnectionUnansweredBytesMax)}),
			large.begin("", "far", numbered(0)),
		}
		if b := receive(r, blocked); !b.Active {
			t.Errorf("got %+v", b)
		}

		p := r.publisher(r.connect(0))
		waiting := p.begin("", "far", numbered(1))
		p.store("", "near", numbered(0))
		p.store("x", "", numbered(1))
		r.wantNumbers("near", 2, func(i int) int { return i })

		r.Start(2)
		if b := receive(r, blocked); b.Active {
			t.Errorf("got %+v", b)
		}
		// On a slow machine, the queue may have been away for long enough that it gets fewer.
		confirmed := slices.DeleteFunc(append(held, waiting), func(c *amqp091.DeferredConfirmation) bool { return !c.Wait() })
		if got := len(r.storedIn("far")); got < len(confirmed) || got > len(held)+1 {
			t.Errorf("%d messages were confirmed, and %d are stored", len(confirmed), got)
		}
	})
}
