//go:build full

package amqptest

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// leaderLink is the link between the first node, which leads the control group, and the third.
func leaderLink(from, to int) bool { return min(from, to) == 0 && max(from, to) == 2 }

// The publisher uses the third node. The binding is made before or after that node has noticed the cut.
func TestNodeWithoutALinkToTheControlLeaderRoutesByNewBindings(t *testing.T) {
	t.Parallel()
	for binder := range 2 {
		for _, after := range []time.Duration{0, 5 * time.Second} {
			virtual.Test(t, func(t *testing.T) {
				r, network := startRelayed(t)
				r.MakeExchange("events", control.ExchangeFanout)
				r.MakeQueue("lasting", onNode("n2"))
				p, ch := r.publisher(r.connect(2)), r.channel(r.connect(binder))
				r.leadControl(0)
				time.Sleep(time.Second)
				network.Network.Set(relay.Faults{Cut: leaderLink})
				time.Sleep(after)
				p.routes("events", "", nil) // the node has just compared its registry
				r.Check(ch.QueueBind("lasting", "", "events", false, nil))
				p.store("events", "", numbered(0))
				r.expect(r.subscribe(r.channel(r.connect(1)), "lasting"), false, 0)
			})
		}
	}
}

// The source is on the third node. The second target is newer than the cut, so its copy waits for the link.
func TestDeadLettersOfANodeThatIsCutOffFollowNewBindings(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		r.MakeQueue("first", onNode("n3"))
		r.MakeQueue("second", onNode("n2"))
		r.MakeExchange("dead", control.ExchangeFanout, control.Binding{Queue: "first"})
		spec := onNode("n3")
		spec.Delivery.DeadLetterExchange = "dead"
		source, worker, ch := r.backlog(spec, 1), r.channel(r.connect(2)), r.channel(r.connect(1))
		job := r.take(worker, source, false, 0)
		r.leadControl(0)
		time.Sleep(time.Second)
		network.Network.Set(relay.Faults{Cut: leaderLink})
		time.Sleep(4 * time.Second)
		r.Check(claim(ch, "subscriber"))
		r.Check(ch.QueueBind("subscriber", "", "dead", false, nil))
		r.Check(ch.QueueBind("second", "", "dead", false, nil))
		events := r.subscribe(ch, "subscriber")
		r.Check(job.Reject(false))
		time.Sleep(4 * time.Second)
		network.Network.Set(relay.Faults{})
		r.expect(events, false, 0)
		r.awaitCounts("first", 1, 0)
		r.awaitCounts("second", 1, 0)
	})
}

// The third node cannot open a queue that its own registry lacks.
func TestCopyForAnExclusiveQueueThatIsNewerThanACutIsKept(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		r.MakeExchange("events", control.ExchangeFanout)
		r.MakeQueue("lasting", onNode("n2"))
		p, ch := r.publisher(r.connect(2)), r.channel(r.connect(1))
		r.leadControl(0)
		time.Sleep(time.Second)
		network.Network.Set(relay.Faults{Cut: leaderLink})
		time.Sleep(4 * time.Second)
		r.Check(claim(ch, "subscriber"))
		r.Check(ch.QueueBind("subscriber", "", "events", false, nil))
		events := r.subscribe(ch, "subscriber")
		p.store("events", "", numbered(0))
		p.store("", "lasting", numbered(0))
		time.Sleep(3 * time.Second)
		network.Network.Set(relay.Faults{})
		r.expect(events, false, 0)
		closed := closure(ch)
		r.leadControl(0)
		network.Network.Set(relay.Faults{Cut: leaderLink})
		time.Sleep(4 * time.Second)
		r.Check(claim(ch, "later"))
		r.Check(ch.QueueBind("later", "", "events", false, nil))
		p.store("events", "", numbered(1))
		time.Sleep(10 * time.Second)
		r.wantException(receive(r, closed), amqp091.ConnectionForced, "may have missed messages")
	})
}

// The copies that the first node has kept pass through the second, and before those of the subscriber's own node.
func TestSubscriberBehindATunnelMissesNothing(t *testing.T) {
	t.Parallel()
	for leader := range 3 {
		virtual.Test(t, func(t *testing.T) {
			a := startAbsence(t, func(c *broker.Config) { testhook.Of(c).NoTunnels = false })
			a.leadControl(leader)
			own := a.publisher(a.connect(2))
			a.cut(firstAndThird, 25*time.Second, func() {
				a.publish(1, 2)
				time.Sleep(5 * time.Millisecond) // longer than a reply through the tunnel, as a new connection would take
				for n := 2; n < 20; n++ {
					own.store("events", "", numbered(n))
				}
				a.wantEvents(1, 20)
				a.publish(20, 30)
				a.wantEvents(20, 30)
			})
			time.Sleep(10 * time.Second) // the direct link replaces the tunnel
			a.publish(30, 40)
			a.wantEvents(30, 40)
			a.wantOpen(a.channel2)
		})
	}
}

// The publisher's node keeps 4 MiB, and the copies of a large message share its body.
func TestKeptCopiesCountALargeBodyOnce(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t, func(c *broker.Config) { c.Memory = 128 << 20 })
		ch := a.channel(a.connect(2))
		var subscribers []<-chan amqp091.Delivery
		for i := range 6 {
			name := fmt.Sprint("wide", i)
			a.Check(claim(ch, name))
			a.Check(ch.QueueBind(name, "", "events", false, nil))
			subscribers = append(subscribers, a.subscribe(ch, name))
		}
		a.pause(8*time.Second, func() { a.p.store("events", "", amqp091.Publishing{Body: make([]byte, 1<<20)}) })
		a.wantOpen(ch, a.channel2)
		for _, deliveries := range subscribers {
			if d := receive(a.rig, deliveries); len(d.Body) != 1<<20 {
				t.Errorf("the body has %d bytes", len(d.Body))
			}
		}
	})
}

// The queue "short" takes one dead letter. It misses the second only when the original leaves.
func TestExclusiveQueueThatRefusesADeadLetterIsClosed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		short := a.channel(a.connect(1))
		closed := closure(short)
		_, err := short.QueueDeclare("short", false, false, true, false,
			amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		a.Check(err)
		a.Check(short.QueueBind("short", "", "events", false, nil))
		spec := onNode("n1")
		spec.Delivery.DeadLetterExchange = "events"
		source, ch := a.backlog(spec, 2), a.channel(a.connect(0))
		for n := range 2 {
			a.Check(a.take(ch, source, false, n).Reject(false))
		}
		a.wantEvents(0, 2)
		a.wantOpen(short)
		a.MakeQueue("lasting", onNode("n1"))
		a.Bind("events", control.Binding{Queue: "lasting"})
		a.wantException(receive(a.rig, closed), amqp091.ConnectionForced, "may have missed messages")
		a.Until("the source is empty", func() bool { return a.Live(source).Dead == 0 && a.Live("lasting").Ready == 2 })
		a.wantOpen(a.channel2)
	})
}
