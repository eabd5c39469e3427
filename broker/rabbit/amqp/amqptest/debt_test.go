//go:build full

package amqptest

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// underEachLimit runs a test with a full quota on the queues shop.*, and with a slow rate in the spec of a client.
func underEachLimit(t *testing.T, test func(*testing.T, rig, control.ClientSpec)) {
	for _, name := range []string{"quota", "rate"} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				all := []string{"*"}
				r, spec := start(t, 1), control.ClientSpec{Publish: all, Consume: all}
				r.MakeQueue("shop.jobs", control.QueueSpec{})
				if name == "quota" {
					r.overfill()
				} else {
					spec.Limits = &control.ClientLimits{MessagesPerSecond: 2}
				}
				test(t, r, spec)
			})
		})
	}
}

// overfill gives the queues shop.* a quota that has no room for the smallest message.
func (r rig) overfill() {
	r.MakeQueue("shop.full", control.QueueSpec{})
	r.store("shop.full", make([]byte, 2<<10))
	r.limitBytes(1 << 10)
}

// publishNumbers sends the messages with the ids from first to below end.
func (r rig) publishNumbers(ch *amqp091.Channel, queue string, first, end, size int) {
	r.T.Helper()
	for i := first; i < end; i++ {
		r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{MessageId: strconv.Itoa(i), Body: make([]byte, size)}))
	}
}

// takeNumbers takes the messages with the ids from 0 to below end, which must be all.
func (r rig) takeNumbers(queue string, end int) {
	r.T.Helper()
	deliveries := r.subscribe(r.channel(r.connect(0)), queue)
	for i := range end {
		d := receive(r, deliveries)
		r.Check(d.Ack(false))
		if d.MessageId != strconv.Itoa(i) {
			r.T.Fatalf("message %s came in the place of %d", d.MessageId, i)
		}
	}
	r.awaitCounts(queue, 0, 0)
}

// awaitOverrun waits for a notice whose message has a part.
func (r rig) awaitOverrun(object, state, part string) {
	r.T.Helper()
	r.Until(fmt.Sprintf("the status says that %s is %s", object, state), func() bool {
		c, err := r.Admin(0).Cluster(r.Ctx)
		r.Check(err)
		return slices.ContainsFunc(c.Notices, func(n status.Notice) bool {
			return n.Object == object && n.State == state && strings.Contains(n.Message, part)
		})
	})
}

// impatientConn fails a write that takes a second, as the socket of py-amqp does.
type impatientConn struct{ net.Conn }

func (c impatientConn) Write(p []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(time.Second))
	return c.Conn.Write(p)
}

func TestBurstWithoutConfirmsFindsTheWindowOpen(t *testing.T) {
	underEachLimit(t, func(t *testing.T, r rig, spec control.ClientSpec) {
		const messages, size = 110, 100 << 10
		socket, err := virtual.Dial("tcp", r.addr(0))
		r.Check(err)
		conn, err := amqp091.DialConfig(r.addClient(0, "celery", spec), amqp091.Config{
			Dial: func(string, string) (net.Conn, error) { return impatientConn{socket}, nil },
		})
		r.Check(err)
		r.publishNumbers(r.channel(conn), "shop.jobs", 0, messages, size)
		r.Check(socket.Close())
		r.takeNumbers("shop.jobs", messages)
	})
}

func TestLargeMessageWithConfirmsFindsTheWindowOpen(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const messages, size = 3, 8 << 20
		r := start(t, 1)
		queue := r.backlog(control.QueueSpec{}, 0)
		spec := control.ClientSpec{Publish: []string{"*"}, Limits: &control.ClientLimits{BytesPerSecond: size / 4}}
		socket, err := virtual.Dial("tcp", r.addr(0))
		r.Check(err)
		conn, err := amqp091.DialConfig(r.addClient(0, "celery", spec), amqp091.Config{
			Dial: func(string, string) (net.Conn, error) { return impatientConn{socket}, nil },
		})
		r.Check(err)
		defer conn.Close()
		p, began := r.publisher(conn), time.Now()
		for range messages {
			p.store("", queue, amqp091.Publishing{Body: make([]byte, size)})
		}
		if took := time.Since(began); took < 4*time.Second {
			t.Errorf("the rate has let the messages pass in %v", took)
		}
	})
}

func TestCloseForAnUnavailableQueueStoresWhatWasHeld(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		down, healthy := r.backlog(onNode("n3"), 0), r.backlog(onNode("n1"), 0)
		spec := control.ClientSpec{Publish: []string{"*"}, Limits: &control.ClientLimits{MessagesPerSecond: 2}}
		ch := r.channel(r.connectTo(r.addClient(0, "app", spec)))
		closed := closure(ch)
		r.Stop(2)
		r.publishNumbers(ch, down, 0, 1, 10)
		r.publishNumbers(ch, healthy, 0, 150, 10)
		time.Sleep(30 * time.Second)
		r.wantException(receive(r, closed), amqp091.ResourceError, "not stored")
		r.awaitCounts(healthy, 150, 0)
	})
}

func TestAcksOfAHeldWorkerCountAfterItsExit(t *testing.T) {
	underEachLimit(t, func(t *testing.T, r rig, spec control.ClientSpec) {
		const jobs = 100
		queue := r.backlog(control.QueueSpec{}, jobs)
		conn, socket := r.connectWithSocket(r.addClient(0, "worker", spec), 0)
		ch := r.channel(conn)
		deliveries := r.subscribe(ch, queue)
		for i := range jobs {
			d := receive(r, deliveries)
			r.publishNumbers(ch, "shop.jobs", i, i+1, 10)
			r.Check(d.Ack(false))
		}
		time.Sleep(2 * time.Second)
		r.Check(socket.Close())
		r.awaitCounts(queue, 0, 0)
		r.awaitCounts("shop.jobs", jobs, 0)
	})
}

func TestLaterRunOfAProducerKeepsTheOrderInEveryQueue(t *testing.T) {
	underEachLimit(t, func(t *testing.T, r rig, spec control.ClientSpec) {
		const each = 300
		r.MakeQueue("other", control.QueueSpec{})
		url := r.addClient(0, "script", spec)
		for run := range 2 {
			conn, socket := r.connectWithSocket(url, 0)
			ch := r.channel(conn)
			r.publishNumbers(ch, "shop.jobs", run, 1, 10) // only the first run
			r.publishNumbers(ch, "other", run*each, (run+1)*each, 10)
			r.Check(socket.Close())
			time.Sleep(100 * time.Millisecond)
		}
		r.takeNumbers("other", 2*each)
	})
}

func TestRenewalBehindHeldMessagesCounts(t *testing.T) {
	underEachLimit(t, func(t *testing.T, r rig, spec control.ClientSpec) {
		const messages = 200
		spec.Tokens = []control.Token{
			{Name: "ends", Hash: control.HashToken("ends"), Expires: time.Now().Add(10 * time.Second).Format(time.RFC3339)},
			{Name: "next", Hash: control.HashToken("next")},
		}
		r.applyClient("app", spec)
		conn := r.connectTo(r.loginURL(0, "app", "ends"))
		ch := r.channel(conn)
		if spec.Limits != nil { // a full quota would refuse the messages
			r.Check(ch.Confirm(false))
		}
		r.publishNumbers(ch, "shop.jobs", 0, messages, 1<<10)
		r.Check(conn.UpdateSecret("next", "renewal"))
		time.Sleep(15 * time.Second)
		r.channel(conn)
		r.takeNumbers("shop.jobs", messages)
	})
}

func TestOperatorsCloseStoresWhatWasHeld(t *testing.T) {
	underEachLimit(t, func(t *testing.T, r rig, spec control.ClientSpec) {
		conn, err := dial(r.addClient(0, "app", spec), amqp091.Config{Properties: amqp091.Table{"connection_name": "held"}})
		r.Check(err)
		defer conn.Close()
		r.publishNumbers(r.channel(conn), "shop.jobs", 0, 20, 10)
		time.Sleep(time.Second)
		_, err = r.Admin(0).CloseConnection(r.Ctx, status.CloseConnectionRequest{Name: "held"}, false)
		r.Check(err)
		r.awaitCounts("shop.jobs", 20, 0)
	})
}

// The worker has all jobs at once, and settles none before its result is confirmed, as aio-pika's default is.
func TestWorkerWithConfirmsTurnsAFullQuotaIntoResults(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, withSmallDebt)
		r.MakeQueue("shop.jobs", control.QueueSpec{})
		r.MakeQueue("shop.results", control.QueueSpec{})
		r.limitBytes(quotaBytes)
		jobs := r.fill("shop.jobs")
		p := r.publisher(r.connectTo(r.addClient(0, "worker", worker)))
		deliveries := r.subscribe(p.Channel, "shop.jobs")
		var last amqp091.Delivery
		for range jobs {
			last = receive(r, deliveries)
			p.store("", "shop.results", amqp091.Publishing{Body: last.Body})
		}
		r.Check(last.Ack(true))
		r.awaitCounts("shop.jobs", 0, 0)
	})
}

func TestAcksBehindPublishesMakeRoom(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const messages = 200 // three times the quota
		r := start(t, 1)
		r.MakeQueue("shop.jobs", control.QueueSpec{})
		r.limitBytes(quotaBytes)
		conn := r.connectTo(r.addClient(0, "spring", worker))
		in := r.channel(conn)
		r.Check(in.Qos(10, 0, false))
		deliveries := r.subscribe(in, "shop.jobs")
		r.publishNumbers(r.channel(conn), "shop.jobs", 0, messages, len(quotaBody))
		for range messages {
			r.Check(receive(r, deliveries).Ack(false))
		}
		r.awaitCounts("shop.jobs", 0, 0)
	})
}

// The client waits for the answer to its consume, so it sends too little to fill the look-ahead.
func TestConsumeBehindHeldMessagesIsAnswered(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("shop.jobs", control.QueueSpec{})
		r.overfill()
		ch := r.channel(r.connectTo(r.addClient(0, "worker", worker)))
		for n := range 3 {
			r.Check(ch.Publish("", "shop.jobs", false, false, numbered(n)))
		}
		time.Sleep(3 * time.Second)
		if stored := r.Live("shop.jobs").In; stored > 0 {
			t.Errorf("%d messages are on debt before the consume", stored)
		}
		deliveries := r.subscribe(ch, "shop.jobs")
		for n := range 3 {
			r.expect(deliveries, false, n)
		}
	})
}

// A service answers two teams, and sends too little to fill the look-ahead.
func TestMessageBehindAHeldOneReachesAnotherQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeQueue("shop.replies", control.QueueSpec{})
		r.MakeQueue("bank.replies", control.QueueSpec{})
		r.overfill()
		ch := r.channel(r.connect(0))
		r.publishNumbers(ch, "shop.replies", 0, 2, 10)
		time.Sleep(time.Second)
		r.publishNumbers(ch, "bank.replies", 0, 2, 10)
		r.takeNumbers("bank.replies", 2)
		r.takeNumbers("shop.replies", 2)
	})
}

func TestLossOfAPermissionStoresWhatWasHeld(t *testing.T) {
	underEachLimit(t, func(t *testing.T, r rig, spec control.ClientSpec) {
		ch := r.channel(r.connectTo(r.addClient(0, "app", spec)))
		r.subscribe(ch, r.backlog(control.QueueSpec{}, 0))
		r.publishNumbers(ch, "shop.jobs", 0, 20, 10)
		time.Sleep(time.Second)
		closed := closure(ch)
		spec.Consume = nil
		r.addClient(0, "app", spec)
		r.wantException(receive(r, closed), amqp091.AccessRefused, "consume")
		r.awaitCounts("shop.jobs", 20, 0)
	})
}

func TestCloseForAMissedCopyStoresWhatWasHeld(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := startAbsence(t)
		a.leadControl(1)
		a.MakeQueue("shop.jobs", onNode("n3"))
		a.overfill()
		time.Sleep(time.Second) // the third node learns of the use
		a.publishNumbers(a.channel2, "shop.jobs", 0, 20, 10)
		a.cut(firstAndThird, 22*time.Second, func() {
			a.publish(1, 2)
			a.wantClosed()
		})
		a.awaitCounts("shop.jobs", 20, 0)
	})
}

func TestFullQuotaOfASubscriberStopsNoPublisher(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const events = 20
		r := start(t, 1)
		r.overfill()
		r.MakeQueue("shop.events", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 100}})
		r.MakeQueue("own", control.QueueSpec{})
		r.MakeExchange("events", control.ExchangeFanout, control.Binding{Queue: "shop.events"}, control.Binding{Queue: "own"})
		stranger := control.ClientSpec{Exchanges: control.ExchangePermissions{Publish: []string{"events"}}}
		for i, url := range []string{r.addClient(0, "stranger", stranger), r.url(0)} {
			ch := r.channel(r.connectTo(url))
			for range events {
				r.Check(ch.Publish("events", "", false, false, amqp091.Publishing{}))
			}
			r.awaitCounts("own", uint64((i+1)*events), 0)
		}
		r.awaitOverrun("quota/shop", "overrun", "20 copies")
		r.awaitCounts("shop.events", events, 0) // the admin's copies are on debt
	})
}

func TestPublisherToAStreamThatAwaitsItsRestoreIsBlocked(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		spec := control.QueueSpec{Stream: true, Restoring: true}
		r.Change(control.Mutation{Verb: control.Create, Kind: control.KindQueue, Name: "events", Queue: &spec})
		conn := r.connect(0)
		blocked, p := conn.NotifyBlocked(make(chan amqp091.Blocking, 2)), r.publisher(conn)
		confirm := p.begin("", "events", amqp091.Publishing{})
		if b := receive(r, blocked); !b.Active || !strings.Contains(b.Reason, "restored") {
			t.Fatalf("got %+v", b)
		}
		spec.Restoring = false
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "events", Queue: &spec})
		p.await(confirm, true)
		if receive(r, blocked).Active {
			t.Error("the connection was not unblocked")
		}
	})
}

// flood publishes without confirms until the socket is closed.
func (r rig) flood(url, queue string) net.Conn {
	conn, socket := r.connectWithSocket(url, 0)
	ch := r.channel(conn)
	go func() {
		for ch.Publish("", queue, false, false, amqp091.Publishing{Body: quotaBody}) == nil {
			continue
		}
	}()
	return socket
}

func TestFloodStaysWithinTheDebtAndIsNamed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const connections = 10
		r := start(t, 1, withSmallDebt)
		r.MakeQueue("shop.jobs", control.QueueSpec{})
		r.limitBytes(quotaBytes)
		spec := control.ClientSpec{Publish: producer.Publish, Limits: &control.ClientLimits{Connections: connections}}
		url := r.addClient(0, "flood", spec)
		var sockets []net.Conn
		for range connections {
			sockets = append(sockets, r.flood(url, "shop.jobs"))
		}
		r.awaitOverrun("client/flood", "stalled", "10 of its")
		wantAtMost := func(debt uint64) {
			t.Helper()
			if used := r.usedBytes(0); used > quotaBytes+debt+2*uint64(len(quotaBody)) {
				t.Errorf("the quota has %d bytes", used)
			}
		}
		wantAtMost(smallDebt)
		r.publisher(r.connect(0)).store("", r.queueForPublishing(control.QueueSpec{}), amqp091.Publishing{})

		for _, socket := range sockets {
			r.Check(socket.Close())
		}
		time.Sleep(5 * time.Second)
		if open := r.Nodes[0].Counters().AMQP.Connections; open != 1 {
			t.Errorf("%d connections are open", open)
		}
		r.connectTo(url)
		r.awaitOverrun("client/flood", "overrun", "10 of its")
		wantAtMost(2 * smallDebt)
	})
}

// The worker has a node and a connection of its own for its results, so it has only its part of the reserve.
func TestDebtOfAFloodLeavesTheReserveToWorkers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, withSmallDebt)
		r.MakeQueue("shop.jobs", r.onNode(0))
		r.MakeQueue("shop.results", r.onNode(0))
		r.limitBytes(quotaBytes)
		r.flood(r.addClient(1, "flood", producer), "shop.jobs")
		r.awaitOverrun("client/flood", "stalled", "")
		url := r.addClient(2, "worker", worker)
		in := r.channel(r.connectTo(url))
		r.Check(in.Qos(1, 0, false))
		deliveries, out := r.subscribe(in, "shop.jobs"), r.publisher(r.connectTo(url))
		for range 20 {
			d := receive(r, deliveries)
			time.Sleep(time.Second)
			out.store("", "shop.results", amqp091.Publishing{Body: []byte("done")})
			r.Check(d.Ack(false))
		}
	})
}
