//go:build full

package amqptest

import (
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// The subscribers of these tests use the third node, and the publishers the first.

// absence is a cluster with a fanout exchange "events", and two connections with an exclusive queue each.
type absence struct {
	rig
	network   *inprocess.Relayed
	channel2  *amqp091.Channel // of the subscriber
	events    <-chan amqp091.Delivery
	closed    <-chan *amqp091.Error
	bystander *amqp091.Channel // its queue gets no messages
	p         publisher
}

func startAbsence(t *testing.T, options ...inprocess.Option) absence {
	t.Helper()
	r, network := startRelayed(t, options...)
	a := absence{rig: r, network: network, channel2: r.channel(r.connect(2)), bystander: r.channel(r.connect(2))}
	r.MakeExchange("events", control.ExchangeFanout)
	r.Check(claim(a.bystander, "unused"))
	r.Check(claim(a.channel2, "subscriber"))
	r.Check(a.channel2.QueueBind("subscriber", "", "events", false, nil))
	a.events = r.subscribe(a.channel2, "subscriber")
	a.closed = closure(a.channel2)
	a.p = r.publisher(r.connect(0))
	a.publish(0, 1)
	r.expect(a.events, false, 0)
	return a
}

// publish publishes the events from first to end-1, and waits for their confirms.
func (a absence) publish(first, end int) {
	a.T.Helper()
	var confirms []*amqp091.DeferredConfirmation
	for n := first; n < end; n++ {
		confirms = append(confirms, a.p.begin("events", "", numbered(n)))
	}
	for _, c := range confirms {
		a.p.await(c, true)
	}
}

// pause cuts the third node off for a time, and calls a function that must return within that time.
func (a absence) pause(d time.Duration, meanwhile func()) {
	a.T.Helper()
	a.cut(relay.Isolate(2, false), d, meanwhile)
}

func (a absence) cut(links func(from, to int) bool, d time.Duration, meanwhile func()) {
	a.T.Helper()
	end := time.Now().Add(d)
	a.network.Network.Set(relay.Faults{Cut: links})
	meanwhile()
	if time.Now().After(end) {
		a.T.Fatalf("the publishers have waited for the whole pause of %v", d)
	}
	time.Sleep(time.Until(end))
	a.network.Network.Set(relay.Faults{})
}

// firstAndThird separates those two nodes. A node forwards copies from a socket that the network takes for a client's.
func firstAndThird(from, to int) bool { return (from == 2 || to == 2) && from != 1 && to != 1 }

// wantOpen fails the test if a channel closes before every wait for a note has ended.
func (a absence) wantOpen(channels ...*amqp091.Channel) {
	a.T.Helper()
	time.Sleep(18 * time.Second)
	for i, ch := range append(channels, a.bystander) {
		if ch.IsClosed() {
			a.T.Fatalf("channel %d of %d is closed", i+1, len(channels)+1)
		}
	}
}

func (a absence) wantEvents(first, end int) {
	a.T.Helper()
	for n := first; n < end; n++ {
		a.expect(a.events, false, n)
	}
}

func (a absence) wantClosed() {
	a.T.Helper()
	a.wantException(receive(a.rig, a.closed), amqp091.ConnectionForced, "may have missed messages")
}

// A worker with a broadcast queue holds a job, and three callers use direct reply-to.
func TestShortPauseLosesAndClosesNothing(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{6 * time.Second, 10 * time.Second} {
		virtual.Test(t, func(t *testing.T) {
			a := startAbsence(t)
			jobs, service := a.backlog(onNode("n1"), 1), a.backlog(onNode("n1"), 0)
			deliveries := a.subscribe(a.channel2, jobs)
			job := a.expect(deliveries, false, 0)
			requests := a.subscribe(a.channel(a.connect(0)), service)
			var callers []*amqp091.Channel
			var replies []<-chan amqp091.Delivery
			var addresses []string
			for range 3 {
				ch := a.channel(a.connect(2))
				own, err := consumeReplies(ch, true)
				a.Check(err)
				a.Check(ch.Publish("", service, false, false, amqp091.Publishing{ReplyTo: replyTo}))
				callers = append(callers, ch)
				replies = append(replies, own)
				addresses = append(addresses, receive(a.rig, requests).ReplyTo)
			}
			a.pause(pause, func() {
				a.publish(1, 1200) // more than a producer's window
				a.Check(a.p.Publish("", addresses[0], false, false, numbered(0)))
				a.p.store("", addresses[1], numbered(1)) // it is mandatory
			})
			a.publish(1200, 1210)
			a.wantEvents(1, 1210)
			a.expect(replies[0], false, 0)
			a.expect(replies[1], false, 1)
			a.Check(job.Ack(false))
			a.awaitCounts(jobs, 0, 0)
			a.wantOpen(append(callers, a.channel2)...)
			select {
			case <-a.events:
			case <-replies[0]:
			case <-deliveries:
			default:
				return
			}
			t.Error("a message has come twice")
		})
	}
}

func TestCopiesOfOtherProtocolsOutlastAPause(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t, inprocess.AdminRole)
		producer, err := a.Client(0).ExchangeProducer(a.Ctx, "events", client.ProducerOptions{})
		a.Check(err)
		send := func(n int) {
			m := client.Message{Bytes: []byte(strconv.Itoa(n)), AllowUnroutable: true, IdempotencyKey: strconv.Itoa(n)}
			if res := a.Publish(producer, m); res.Outcome != client.OK {
				t.Fatalf("message %d: %+v", n, res)
			}
		}
		send(1)
		a.pause(7*time.Second, func() {
			send(2)
			send(3)
		})
		send(4)
		a.wantEvents(1, 5)
		a.wantOpen(a.channel2)
	})
}

func TestDeadLettersOutlastAPauseOrCloseTheSubscriber(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.MakeQueue("lasting", onNode("n1"))
		a.Bind("events", control.Binding{Queue: "lasting"})
		spec := onNode("n1")
		spec.Delivery.DeadLetterExchange = "events"
		source, ch := a.backlog(spec, 12), a.channel(a.connect(0))
		reject := func(first, end int) {
			for n := first; n < end; n++ {
				a.Check(a.take(ch, source, false, n).Reject(false))
			}
		}
		reject(0, 1)
		a.wantEvents(0, 1)
		a.pause(6*time.Second, func() { reject(1, 11) })
		a.wantEvents(1, 11)
		a.pause(26*time.Second, func() {
			reject(11, 12)
			a.Until("the source is empty", func() bool { return a.Live(source).Dead == 0 && a.Live("lasting").Ready == 12 })
		})
		a.wantClosed()
	})
}

func TestDeadLettersKeepTheirOrderThroughAChangeOfLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.leadControl(0)
		spec := control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{DeadLetterExchange: "events"}}
		source, ch := a.backlog(spec, 10), a.channel(a.connect(0))
		uid := a.Queue(source).Metadata.UID
		reject := func(leader, first, end int) {
			a.Until("the node leads the source", func() bool {
				_ = a.Nodes[leader].Transfer(a.Ctx, uid, a.Nodes[leader].Local().Node, false) // until it has worked
				_, serves := a.Nodes[leader].Live(uid)
				return serves
			})
			for n := first; n < end; n++ {
				a.Check(a.take(ch, source, false, n).Reject(false))
			}
			time.Sleep(time.Second)
		}
		reject(0, 0, 1)
		a.pause(10*time.Second, func() {
			reject(0, 1, 5)
			reject(1, 5, 10)
		})
		a.wantEvents(0, 10)
		a.wantOpen(a.channel2)
	})
}

func TestCutLinkClosesTheSubscriberThatMissesCopies(t *testing.T) {
	t.Parallel()
	for leader := range 3 {
		virtual.Test(t, func(t *testing.T) {
			a := startAbsence(t)
			a.leadControl(leader)
			a.cut(firstAndThird, 6*time.Second, func() { a.publish(1, 11) })
			a.wantEvents(1, 11)
			a.wantOpen(a.channel2)
			a.leadControl(leader)
			a.cut(firstAndThird, 22*time.Second, func() {
				a.publish(11, 21)
				a.wantClosed()
			})
			if leader != 0 { // otherwise the subscriber's node has been cut off from the notes
				a.wantOpen()
			}
		})
	}
}

// The queue refuses a kept copy while the link is still down, so the gap cannot be reported. After the deletion, each
// probe of the queue fails at once. A loop without a pause would stop the virtual time.
func TestUnreportedGapLeavesThePublishersNodeIdle(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.leadControl(0)
		_, err := a.channel2.QueueDeclare("short", false, false, true, false,
			amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
		a.Check(err)
		time.Sleep(time.Second) // the first node learns of the queue
		a.cut(firstAndThird, 6*time.Second, func() {
			a.p.store("", "short", numbered(0))
			a.p.store("", "short", numbered(1))
		})
		link := func(from, to int) bool { return min(from, to) == 0 && max(from, to) == 2 }
		a.cut(link, 7*time.Second, func() {
			a.Until("the first copy has arrived", func() bool { return a.Live("short").Ready == 1 })
			time.Sleep(time.Second)
			a.Change(control.Mutation{
				Verb: control.Delete, Kind: control.KindQueue, Name: "short", Drain: new(control.Duration),
			})
		})
		a.publish(1, 2)
	})
}

// A responder without confirms answers a caller that has gone. Only the control leader can say that its queue is gone.
func TestUnknownQueueDuringAPauseClosesNoPublisher(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.leadControl(0)
		responder := a.channel(a.connect(2))
		a.pause(6*time.Second, func() {
			a.Check(responder.Publish("", "gone", false, false, numbered(0)))
			a.Check(responder.Publish("", "subscriber", false, false, numbered(1)))
		})
		a.wantEvents(1, 2)
		a.wantOpen(responder)
	})
}

// The link of the two nodes is down, and the connection that carries the copies is not.
func TestCopiesThatArriveCloseNobody(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.leadControl(1)
		link := func(from, to int) bool { return min(from, to) == 0 && max(from, to) == 2 }
		a.cut(link, 25*time.Second, func() {
			for n := 1; n < 200; n++ {
				a.publish(n, n+1)
				a.wantEvents(n, n+1)
				time.Sleep(100 * time.Millisecond)
			}
		})
		a.wantOpen(a.channel2)
	})
}

func (r rig) leadControl(node int) {
	r.T.Helper()
	r.Until("the node leads the control group", func() bool {
		_ = r.Nodes[node].Transfer(r.Ctx, status.ControlID, r.Nodes[node].Local().Node, false) // until it has worked
		return r.controlLeader() == node
	})
}

func TestRestartOfThePublishersNodeDuringAPause(t *testing.T) {
	t.Parallel()
	for _, killed := range []bool{false, true} {
		virtual.Test(t, func(t *testing.T) {
			a := startAbsence(t)
			a.pause(9*time.Second, func() {
				a.publish(1, 11)
				if killed {
					a.crash(a.network, 0)
				} else {
					a.Restart(0)
				}
			})
			a.wantClosed()
			a.wantOpen()
		})
	}
}

// crash restarts a node so that the others and its clients get nothing from its stop.
func (r rig) crash(network *inprocess.Relayed, node int) {
	r.T.Helper()
	r.Check(network.Network.Kill(node))
	r.Stop(node)
	r.Check(network.Network.Revive(node))
	r.Start(node)
}

func TestAbsenceOfAnotherNodeClosesNoSubscriber(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.Check(a.network.Network.Kill(0))
		a.wantOpen(a.channel2)
	})
}

// The publisher's node keeps 4 MiB. A quiet subscriber does not pay for the busy one.
func TestCopiesBeyondTheBoundCloseTheSubscriber(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t, func(c *broker.Config) { c.Memory = 128 << 20 })
		a.pause(7*time.Second, func() { a.publish(1, 11) })
		a.wantEvents(1, 11)
		large := amqp091.Publishing{Body: make([]byte, 1<<20)}
		quiet := a.subscribe(a.bystander, "unused")
		time.Sleep(5 * time.Second) // until the links are back, the two pauses would count as one
		a.pause(7*time.Second, func() {
			for n := range 10 {
				confirm, err := a.p.PublishWithDeferredConfirm("events", "", false, false, large)
				a.Check(err)
				a.p.await(confirm, true)
				a.p.store("", "unused", numbered(n))
			}
		})
		a.wantClosed()
		for n := range 10 {
			a.expect(quiet, false, n)
		}
		a.wantOpen()
	})
}

// A node that is cut off from all others cannot learn what it misses.
func TestLongIsolationClosesSubscribersAndRequesters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		requester, plain := a.channel(a.connect(2)), a.channel(a.connect(2))
		_, err := consumeReplies(requester, true)
		a.Check(err)
		closed := closure(requester)
		a.pause(24*time.Second, func() {
			a.wantClosed()
			a.wantException(receive(a.rig, closed), amqp091.ConnectionForced, "may have missed messages")
		})
		if plain.IsClosed() {
			t.Error("a connection without an exclusive queue is closed")
		}
	})
}
