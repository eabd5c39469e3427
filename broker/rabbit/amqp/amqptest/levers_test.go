//go:build full

package amqptest

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// connectAs connects with a connection name.
func (r rig) connectAs(node int, name string) *amqp091.Connection {
	conn, err := dial(r.url(node), amqp091.Config{Properties: amqp091.Table{"connection_name": name}})
	r.Check(err)
	r.T.Cleanup(func() { _ = conn.Close() })
	for i := range r.Nodes { // a new cluster serves before its two followers have a link
		r.Until("every node lists the connection", func() bool {
			list, err := r.Admin(i).AMQPConnections(r.Ctx, "", "")
			return err == nil && slices.ContainsFunc(list.Items, func(c status.AMQPConnection) bool { return c.Name == name })
		})
	}
	return conn
}

var oneAttempt = control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxAttempts: 1}}

func TestPauseKeepsConsumersAndTheirQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		ch := r.channel(r.connect(0))
		_, err := ch.QueueDeclare("q", true, true, false, false, nil)
		r.Check(err)
		r.store("q", []byte("0"), []byte("1"))
		r.Check(ch.Qos(1, 0, false))
		deliveries := r.subscribe(ch, "q")
		first := r.expect(deliveries, false, 0)
		_, err = r.Admin(0).Pause(r.Ctx, "q", 0)
		r.Check(err)
		r.Check(first.Ack(false))
		r.wantNoneReady(ch, "q")
		r.Check(ch.Cancel("q", false))
		time.Sleep(2 * control.AutoDeleteAfter)
		r.awaitCounts("q", 1, 0)
		deliveries = r.subscribe(ch, "q")
		_, err = r.Admin(0).Resume(r.Ctx, "q")
		r.Check(err)
		r.expect(deliveries, false, 1)
	})
}

func TestCloseConsumerByItsNames(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		q, a := r.backlog(oneAttempt, 2), r.Admin(0)
		var channels []*amqp091.Channel
		var held []amqp091.Delivery
		for i, name := range []string{"hung", "well"} {
			ch := r.channel(r.connectAs(i+1, name))
			r.Check(ch.Qos(1, 0, false))
			channels, held = append(channels, ch), append(held, r.expect(r.subscribe(ch, q), false, i))
		}
		cancelled := channels[0].NotifyCancel(make(chan string, 1))
		b, err := a.Backlog(r.Ctx, q)
		if r.Check(err); !slices.ContainsFunc(b.Holders, func(h status.Holder) bool {
			return h.Connection == "hung" && h.Tag == q
		}) {
			t.Errorf("the holders are %+v", b.Holders)
		}
		_, err = a.CloseConsumer(r.Ctx, q, status.CloseConsumerRequest{Holder: q}, false)
		if !adminclient.HasCode(err, wire.BadRequest) || !strings.Contains(err.Error(), "2 consumers are named") {
			t.Errorf("a shared tag gave %v", err)
		}
		closed, err := a.CloseConsumer(r.Ctx, q, status.CloseConsumerRequest{Holder: "hung"}, false)
		if r.Check(err); closed.Returned != 1 || receive(r, cancelled) != q {
			t.Errorf("the close gave %+v", closed)
		}
		r.Check(held[0].Ack(false))
		r.take(channels[0], q, true, 0) // the channel is open, the late ack was void, and the one attempt is left
		r.Check(held[1].Ack(false))
		r.awaitCounts(q, 0, 1)
	})
}

// A client that works on through the messages of a closed consumer would repeat them all.
func TestClosedConsumerStopsAtItsFirstSettle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		q, ch := r.backlog(oneAttempt, 3), r.channel(r.connectAs(1, "busy"))
		r.MakeQueue("other", oneAttempt)
		r.store("other", []byte("0"))
		r.expect(r.subscribe(ch, "other"), false, 0)
		deliveries := r.subscribe(ch, q)
		first := r.expect(deliveries, false, 0)
		r.expect(deliveries, false, 1, 2)
		cancelled, ended := ch.NotifyCancel(make(chan string, 1)), ch.NotifyClose(make(chan *amqp091.Error, 1))
		_, err := r.Admin(0).CloseConsumer(r.Ctx, q, status.CloseConsumerRequest{Holder: "busy"}, false)
		r.Check(err)
		receive(r, cancelled)
		r.Check(first.Ack(false))
		r.wantException(receive(r, ended), amqp091.PreconditionFailed, "an operator has closed the consumer")
		next := r.channel(r.connect(2))
		r.expect(r.subscribe(next, q), true, 0, 1, 2)
		r.expect(r.subscribe(next, "other"), true, 0) // it has kept its one attempt
	})
}

func TestCloseFailsATransactionAndDropsNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("q", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 1}})
		r.MakeQueue("results", control.QueueSpec{})
		ch := r.channel(r.connectAs(0, "busy"))
		deliveries, cancelled := r.subscribe(ch, "q"), ch.NotifyCancel(make(chan string, 1))
		r.Check(ch.Tx())
		for i := range 3 {
			r.store("q", []byte(strconv.Itoa(i)))
			r.Check(r.expect(deliveries, false, i).Ack(false))
			r.Check(ch.Publish("", "results", false, false, amqp091.Publishing{}))
		}
		r.Check(ch.Qos(0, 0, false)) // the node has read the acks
		_, err := r.Admin(0).CloseConsumer(r.Ctx, "q", status.CloseConsumerRequest{Holder: "busy"}, false)
		r.Check(err)
		receive(r, cancelled)
		r.wantException(ch.TxCommit(), amqp091.PreconditionFailed, "an operator has closed the consumer")
		time.Sleep(time.Second)
		if n := r.Live("results").In; n != 0 {
			t.Errorf("the transaction has stored %d results", n)
		}
		r.awaitCounts("q", 3, 0)
	})
}

func TestCloseConnectionDropsNothing(t *testing.T) {
	// Each function stores the message i, and leaves it unacked on the channel.
	consume := func(r rig, ch *amqp091.Channel, i int) {
		r.Check(ch.Qos(1, 0, false))
		deliveries, err := ch.Consume("q", "tag", false, false, false, false, nil)
		r.Check(err)
		r.store("q", []byte(strconv.Itoa(i)))
		r.expect(deliveries, false, i)
	}
	for name, hold := range map[string]func(rig, *amqp091.Channel, int){
		"consumers": consume,
		"cancelled consumers": func(r rig, ch *amqp091.Channel, i int) {
			consume(r, ch, i)
			r.Check(ch.Cancel("tag", false))
		},
		"gets": func(r rig, ch *amqp091.Channel, i int) {
			r.store("q", []byte(strconv.Itoa(i)))
			if _, ok, err := ch.Get("q", false); !ok {
				r.T.Fatalf("the get has no message: %v", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				r := start(t, 3)
				r.MakeQueue("q", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxLength: 1}})
				hold(r, r.channel(r.connectAs(1, "other")), 0)
				conn, cancelled := r.connectAs(1, "hung"), make([]chan string, 3)
				for i := range cancelled {
					ch := r.channel(conn)
					cancelled[i] = ch.NotifyCancel(make(chan string, 1))
					hold(r, ch, i+1)
				}
				ended := conn.NotifyClose(make(chan *amqp091.Error, 1))
				closed, err := r.Admin(0).CloseConnection(r.Ctx, status.CloseConnectionRequest{Name: "hung"}, false)
				if r.Check(err); closed.Returned != 3 || closed.UnreachedQueues != nil {
					t.Errorf("the close gave %+v", closed)
				}
				r.wantException(receive(r, ended), amqp091.ConnectionForced, "an operator has closed the connection")
				for _, tags := range cancelled {
					if <-tags != "" {
						t.Error("the client got basic.cancel, which invites it to consume again")
					}
				}
				time.Sleep(time.Second)
				r.awaitCounts("q", 3, 1)
			})
		})
	}
}

func TestCloseConnectionNamesUnreachedQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		bounded := control.DeliveryPolicy{MaxLength: 1}
		r.MakeQueue("away", control.QueueSpec{Replicas: 1, Delivery: bounded})
		r.MakeQueue("here", control.QueueSpec{Replicas: 3, Delivery: bounded})
		leader := r.leaderOf("away")
		other := (leader + 1) % 3
		ch := r.channel(r.connectAs(other, "hung"))
		for _, q := range []string{"away", "here"} {
			r.store(q, []byte("0"))
			r.expect(r.subscribe(ch, q), false, 0)
		}
		r.Stop(leader)
		for _, dry := range []bool{true, false} {
			closed, err := r.Admin(other).CloseConnection(adminclient.WithConsent(r.Ctx),
				status.CloseConnectionRequest{Name: "hung"}, dry)
			if r.Check(err); !slices.Equal(closed.UnreachedQueues, []string{"away"}) {
				t.Errorf("the close gave %+v", closed)
			}
		}
	})
}

func TestCloseConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		q, a, conn := r.backlog(oneAttempt, 3), r.Admin(0), r.connectAs(1, "hung")
		ch, ended := r.channel(conn), conn.NotifyClose(make(chan *amqp091.Error, 1))
		r.take(ch, q, false, 0)
		r.expect(r.subscribe(ch, q), false, 1, 2)
		for _, name := range []string{"auto", "private", "shared"} {
			_, err := ch.QueueDeclare(name, false, name != "private", name == "private", false, nil)
			r.Check(err)
			r.subscribe(ch, name)
		}
		other := r.channel(r.connect(2))
		r.subscribe(other, "shared")
		request := status.CloseConnectionRequest{Name: "hung", Reason: "it hangs"}
		if _, err := a.CloseConnection(r.Ctx, request, false); len(adminclient.HarmsOf(err)) != 2 {
			t.Fatalf("without the consent to delete its temporary queues, the close gets %v", err)
		}
		for _, dry := range []bool{true, false} {
			closed, err := a.CloseConnection(adminclient.WithConsent(r.Ctx), request, dry)
			if r.Check(err); closed.Returned != 3 || !slices.Equal(closed.TemporaryQueues, []string{"auto", "private"}) {
				t.Errorf("the close gave %+v", closed)
			}
			request.Name = closed.Name
		}
		r.wantException(receive(r, ended), amqp091.ConnectionForced, "an operator has closed the connection: it hangs")
		r.expect(r.subscribe(other, q), true, 0, 1, 2)
		r.AwaitGone("private")
		r.AwaitGone("auto")
		if _, err := a.CloseConnection(r.Ctx, request, false); !adminclient.HasCode(err, wire.NoSuchResource) {
			t.Errorf("a second close gave %v", err)
		}
	})
}
