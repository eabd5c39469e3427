//go:build full

package amqptest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// subscribeAutoDelete declares an auto-delete queue that is bound to the exchange "events", and consumes from it.
func (r rig) subscribeAutoDelete(conn *amqp091.Connection, name string) (*amqp091.Channel, <-chan amqp091.Delivery) {
	r.T.Helper()
	ch := r.channel(conn)
	r.Check(errorOf(ch.QueueDeclare(name, false, true, false, false, nil)))
	r.Check(ch.QueueBind(name, name, "events", false, nil))
	return ch, r.subscribe(ch, name)
}

func TestAutoDeleteQueueEndsWithAnOrderlyConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		p := r.publisher(r.connect(2))
		r.MakeQueue("rest", control.QueueSpec{})
		r.MakeExchange("rest", control.ExchangeFanout, control.Binding{Queue: "rest"})
		r.Check(p.ExchangeDeclare("events", "direct", true, false, false, false, amqp091.Table{"alternate-exchange": "rest"}))
		for i, leave := range []func(*amqp091.Connection, *amqp091.Channel) error{
			func(_ *amqp091.Connection, ch *amqp091.Channel) error { return ch.Cancel("q", false) },
			func(_ *amqp091.Connection, ch *amqp091.Channel) error { return ch.Close() },
			func(conn *amqp091.Connection, _ *amqp091.Channel) error { return conn.Close() },
		} {
			conn := r.connect(i % 2)
			first, _ := r.subscribeAutoDelete(conn, "q")
			ch, deliveries := r.subscribeAutoDelete(conn, "q")
			uid := r.Queue("q").Metadata.UID
			r.Check(first.Cancel("q", false))
			r.wantNoneReady(first, "q")
			p.store("events", "q", amqp091.Publishing{})
			r.Check(receive(r, deliveries).Ack(false))
			r.Check(leave(conn, ch))

			p.store("events", "q", amqp091.Publishing{})
			if n := r.Live("rest").In; n != uint64(i+1) {
				t.Fatalf("way %d: the alternate exchange has got %d messages", i, n)
			}
			p.await(p.begin("", "q", amqp091.Publishing{}), true)
			receive(r, p.returns)
			if r.Check(errorOf(p.QueueDeclare("q", false, true, false, false, nil))); r.Queue("q").Metadata.UID == uid {
				t.Fatalf("way %d: the declare has found the old queue", i)
			}
		}
	})
}

func TestAutoDeleteQueueEndsWithItsLastSettle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		r.MakeExchange("events", control.ExchangeDirect)
		r.MakeQueue("dead", control.QueueSpec{Replicas: 3})
		p, conn := r.publisher(r.connect(2)), r.connect(0)
		arguments := amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
		for _, c := range []struct {
			steps []string
			dead  uint64 // of all cases so far
		}{
			{[]string{"cancel", "ack", "close"}, 0},
			{[]string{"reject", "cancel"}, 1},
			{[]string{"cancel", "reject", "close"}, 2},
			{[]string{"select", "cancel", "ack", "commit", "close"}, 2},
		} {
			ch := r.channel(conn)
			r.Check(errorOf(ch.QueueDeclare("q", false, true, false, false, arguments)))
			r.Check(ch.QueueBind("q", "q", "events", false, nil))
			p.store("events", "q", amqp091.Publishing{})
			d := receive(r, r.subscribe(ch, "q"))
			for _, step := range c.steps {
				r.Check(map[string]func() error{
					"cancel": func() error { return ch.Cancel("q", false) },
					"ack":    func() error { return d.Ack(false) },
					"reject": func() error { return d.Reject(false) },
					"select": ch.Tx, "commit": ch.TxCommit, "close": ch.Close,
				}[step]())
			}
			p.await(p.begin("events", "q", amqp091.Publishing{}), true)
			receive(r, p.returns)
			if n := r.Live("dead").In; n != c.dead {
				t.Fatalf("%v: %d dead letters, want %d", c.steps, n, c.dead)
			}
		}
	})
}

func TestLastSettleLeavesTheQueueToASuccessor(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		r.MakeExchange("events", control.ExchangeDirect)
		p := r.publisher(r.connect(2))
		for _, consumesFirst := range []bool{false, true} {
			ch, deliveries := r.subscribeAutoDelete(r.connect(0), "q")
			p.store("events", "q", amqp091.Publishing{})
			d := receive(r, deliveries)
			r.Check(ch.Cancel("q", false))
			successor := r.channel(r.connect(1))
			if consumesFirst {
				deliveries = r.subscribe(successor, "q")
			} else {
				r.Check(errorOf(successor.QueueDeclare("q", false, true, false, false, nil)))
			}
			r.Check(d.Ack(false))
			r.Check(ch.Close())
			p.store("events", "q", amqp091.Publishing{})
			if !consumesFirst {
				deliveries = r.subscribe(successor, "q")
			}
			r.Check(receive(r, deliveries).Ack(false))
			r.Check(successor.Close())
			p.await(p.begin("events", "q", amqp091.Publishing{}), true)
			receive(r, p.returns)
		}
	})
}

func TestNodeThatOnlyChecksDeletesNoQueueAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, func(c *broker.Config) { c.AMQP.Declare = "check" })
		r.MakeQueue("q", control.QueueSpec{Lifetime: control.Lifetime{AutoDelete: true}, DeleteOnCancel: true})
		ch := r.channel(r.connect(0))
		for range 2 {
			r.subscribe(ch, "q")
			r.Check(ch.Cancel("q", false))
		}
		r.AwaitGone("q")
	})
}

func TestAutoDeleteQueueWaitsAfterAnyOtherEnd(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeExchange("events", control.ExchangeDirect)
		p := r.publisher(r.connect(0))
		waits := func(name string) {
			t.Helper()
			time.Sleep(time.Second)
			before := r.Live(name).In
			confirm, err := p.PublishWithDeferredConfirm("events", name, false, false, amqp091.Publishing{})
			r.Check(err)
			if p.await(confirm, true); r.Live(name).In != before+1 {
				t.Errorf("%s gets no copy", name)
			}
		}
		ch, deliveries := r.subscribeAutoDelete(r.connect(0), "unsettled")
		p.store("events", "unsettled", amqp091.Publishing{})
		receive(r, deliveries)
		r.Check(ch.Close())
		waits("unsettled")

		ch, _ = r.subscribeAutoDelete(r.connect(0), "failed")
		r.wantException(errorOf(ch.QueueDeclarePassive("missing", false, false, false, false, nil)), 404, "missing")
		waits("failed")

		socket, err := virtual.Dial("tcp", r.addr(0))
		r.Check(err)
		lost, err := amqp091.Open(socket, amqp091.Config{
			SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}, Vhost: "/",
		})
		r.Check(err)
		r.subscribeAutoDelete(lost, "lost")
		r.Check(socket.Close())
		waits("lost")

		r.MakeQueue("manifest", control.QueueSpec{Durability: control.Written, Lifetime: control.Lifetime{AutoDelete: true}})
		ch, _ = r.subscribeAutoDelete(r.connect(0), "manifest")
		r.Check(ch.Cancel("manifest", false))
		waits("manifest")
		for _, name := range []string{"unsettled", "failed", "lost", "manifest"} {
			r.AwaitGone(name)
		}
	})
}

// The leadership moves at each step of the deletion in turn.
func TestAutoDeleteQueueEndsThroughAChangeOfLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		conn := r.connect(0)
		for delay := time.Duration(0); delay < 16*time.Millisecond; delay += time.Millisecond {
			q, ch := unique("brief"), r.channel(conn)
			r.Check(errorOf(ch.QueueDeclare(q, true, true, false, false, nil)))
			r.subscribe(ch, q)
			time.Sleep(time.Second)
			leader, uid := network.Leader(q), r.Queue(q).Metadata.UID
			from, to := r.Nodes[leader], r.Nodes[(leader+1)%3].Local().Node
			transfer := time.AfterFunc(delay, func() { _ = from.Transfer(r.Ctx, uid, to, false) }) // the queue may be gone
			r.Check(ch.Close())
			transfer.Stop()
			_, err := r.channel(conn).QueueDeclarePassive(q, true, true, false, false, nil)
			r.wantException(err, amqp091.NotFound, q)
		}
	})
}
