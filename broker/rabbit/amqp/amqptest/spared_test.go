//go:build full

package amqptest

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// These tests end connections for causes that are not the application's.

// fragileQueues are two queues that lose what returns to them: one has a single attempt, and the other is at its
// maximum length. A worker holds ten messages of each.
type fragileQueues struct{ once, bounded string }

func (r rig) holdFragile(ch *amqp091.Channel, spec control.QueueSpec) (q fragileQueues) {
	r.T.Helper()
	spec.Delivery = control.DeliveryPolicy{MaxAttempts: 1}
	q.once = r.backlog(spec, 10)
	spec.Delivery = control.DeliveryPolicy{MaxLength: 10}
	q.bounded = r.backlog(spec, 10)
	r.Check(ch.Qos(10, 0, false))
	r.take(ch, q.once, false, 0)
	r.expect(r.subscribe(ch, q.once), false, 1, 2, 3, 4, 5, 6, 7, 8, 9)
	r.expect(r.subscribe(ch, q.bounded), false, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9)
	r.store(q.bounded, slices.Repeat([][]byte{[]byte("later")}, 10)...)
	return q
}

func (r rig) wantSpared(q fragileQueues) {
	r.T.Helper()
	r.Until("the messages have returned", func() bool { return r.Live(q.once).Unsettled+r.Live(q.bounded).Unsettled == 0 })
	if once, bounded := r.Live(q.once).Ready, r.Live(q.bounded).Ready; once != 10 || bounded != 20 {
		r.T.Fatalf("%d of 10 messages with one attempt are left, and %d of 20 at a maximum length", once, bounded)
	}
	r.expect(r.subscribe(r.channel(r.connect(0)), q.bounded), true, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9)
}

func TestChangeOfAClientSparesItsMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		former, latest := r.hashed("former"), r.hashed("latest")
		for _, change := range []func(*control.ClientSpec){
			func(spec *control.ClientSpec) { spec.Passwords = []control.Password{latest} },
			func(spec *control.ClientSpec) { spec.Consume = nil },
		} {
			name := unique("worker")
			spec := control.ClientSpec{Consume: []string{"jobs*"}, Passwords: []control.Password{former}}
			r.applyClient(name, spec)
			ch := r.channel(r.connectTo(r.loginURL(0, name, "former")))
			q, closed := r.holdFragile(ch, control.QueueSpec{}), closure(ch)
			change(&spec)
			r.applyClient(name, spec)
			_ = receive(r, closed) // each change has its own code
			r.wantSpared(q)
		}
	})
}

func TestStopSparesMessagesAtAMaximumLength(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.holdFragile(r.channel(r.connect(0)), control.QueueSpec{})
		r.Restart(0)
		r.wantSpared(q)
	})
}

// The client reads nothing, so most of its messages are assigned and not sent.
func TestStopSparesUnsentMessagesAtAMaximumLength(t *testing.T) {
	t.Parallel()
	for _, singleActive := range []bool{false, true} {
		virtual.Test(t, func(t *testing.T) {
			r := start(t, 1, func(c *broker.Config) { c.AMQP.StopWait = time.Second })
			policy := control.DeliveryPolicy{MaxLength: 2, SingleActiveConsumer: singleActive}
			queue := r.backlog(control.QueueSpec{Delivery: policy}, 0)
			r.stalledConsumer(0, queue, false)
			r.store(queue, sizedBodies(30, 60<<10)...)
			r.wantHeld(queue, 30)
			r.Restart(0)
			r.awaitCounts(queue, 30, 0)
		})
	}
}

func TestStopKeepsTheSuccessorOfASingleActiveConsumerWaiting(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, func(c *broker.Config) { c.AMQP.StopWait = 3 * time.Second })
		spec := onNode("n1")
		spec.Delivery = control.DeliveryPolicy{MaxLength: 100, SingleActiveConsumer: true}
		queue, active := r.backlog(spec, 4), r.channel(r.connect(2))
		r.Check(active.Qos(2, 0, false))
		r.expect(r.subscribe(active, queue), false, 0, 1)
		standby := r.subscribe(r.channel(r.connect(0)), queue)
		r.Stop(2)
		r.expect(standby, true, 0, 1)
		r.expect(standby, false, 2, 3)
	})
}

func TestStopKeepsAnExclusiveConsumerExclusive(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, func(c *broker.Config) { c.AMQP.StopWait = 3 * time.Second })
		queue, active := r.backlog(onNode("n1"), 4), r.channel(r.connect(2))
		r.Check(active.Qos(2, 0, false))
		deliveries, err := active.Consume(queue, "", false, true, false, false, nil)
		r.Check(err)
		r.expect(deliveries, false, 0, 1)
		var stopping sync.WaitGroup
		stopping.Go(func() { r.Stop(2) })
		time.Sleep(time.Second)
		_, err = r.channel(r.connect(0)).Consume(queue, "", false, true, false, false, nil)
		stopping.Wait()
		r.wantException(err, amqp091.AccessRefused, "exclusive use")
		deliveries, err = r.channel(r.connect(0)).Consume(queue, "", false, true, false, false, nil)
		r.Check(err)
		r.expect(deliveries, true, 0, 1)
	})
}

func TestCommitToAnUnavailableQueueSparesItsJobs(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		results, ch := r.backlog(onNode("n3"), 0), r.channel(r.connect(0))
		q := r.holdFragile(ch, onNode("n1"))
		r.Stop(2)
		r.Check(ch.Tx())
		r.Check(ch.Publish("", results, false, false, numbered(1)))
		r.wantException(ch.TxCommit(), amqp091.PreconditionFailed, "partial tx completion")
		r.wantSpared(q)
	})
}

// The job would otherwise store its other results again and again.
func TestCommitToAFullQueueUsesAnAttempt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		full := r.backlog(control.QueueSpec{Limits: control.QueueLimits{Messages: 1}}, 1)
		queue := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}}, 1)
		ch := r.channel(r.connect(0))
		r.take(ch, queue, false, 0)
		r.Check(ch.Tx())
		r.Check(ch.Publish("", full, false, false, numbered(1)))
		r.wantException(ch.TxCommit(), amqp091.PreconditionFailed, "partial tx completion")
		r.awaitCounts(queue, 0, 0)
	})
}

func TestOwnErrorUsesAnAttempt(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}}, 1)
		ch := r.channel(r.connect(0))
		r.take(ch, queue, false, 0)
		_, err := ch.QueueDeclarePassive("missing", false, false, false, false, nil)
		r.wantException(err, amqp091.NotFound, "missing")
		r.awaitCounts(queue, 0, 0)
	})
}

func TestLossOfOneQueueSparesTheOthersOfItsChannel(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		spec := control.ClientSpec{Consume: []string{"jobs*", "other"}}
		r.MakeQueue("other", control.QueueSpec{})
		conn := r.connectTo(r.addClient(0, "worker", spec))
		ch, second := r.channel(conn), r.channel(conn)
		q, closed := r.holdFragile(ch, control.QueueSpec{}), closure(ch)
		r.subscribe(ch, "other")
		kept, _, err := second.Get(q.bounded, false)
		r.Check(err)
		r.store(q.bounded, []byte("later"))
		r.addClient(0, "worker", control.ClientSpec{Consume: []string{"jobs*"}})
		r.wantException(receive(r, closed), amqp091.AccessRefused, "other")
		r.awaitCounts(q.bounded, 20, 1)
		r.Check(kept.Ack(false))
		r.wantSpared(q)
	})
}

// The client reads nothing, so most messages of its first channel are assigned and not sent.
func TestCloseOfAChannelSparesItsUnsentMessages(t *testing.T) {
	t.Parallel()
	for name, shared := range map[string]bool{"alone": false, "shared": true} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t, 1)
			queue := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 2}}, 0)
			other, c, held := r.backlog(control.QueueSpec{}, 0), r.stalledConsumer(0, queue, false), uint64(0)
			c.write(methodFrames(1, &frame.BasicConsume{Queue: other}))
			awaitMethod[*frame.BasicConsumeOk](c)
			r.store(queue, sizedBodies(30, 60<<10)...)
			r.wantHeld(queue, 30)
			if shared {
				c.write(methodFrames(2, &frame.ChannelOpen{}, &frame.BasicQos{PrefetchCount: 1},
					&frame.BasicConsume{Queue: queue}))
				time.Sleep(time.Second)
				held = 1
			}
			r.Change(control.Mutation{
				Verb: control.Delete, Kind: control.KindQueue, Name: other, Drain: new(control.Duration),
			}) // the client takes no basic.cancel, so its channel is closed
			time.Sleep(3 * time.Second)
			if live := r.Live(queue); live.Ready != 30-held || live.Unsettled != held {
				t.Fatalf("of 30 messages, %d are ready and %d are held", live.Ready, live.Unsettled)
			}
			d, _, err := r.channel(r.connect(0)).Get(queue, false)
			r.Check(err)
			if !bytes.Equal(d.Body, sizedBodies(2, 60<<10)[held]) {
				t.Errorf("the first ready message is %.8q", d.Body)
			}
		})
	}
}

// The worker has a broadcast queue, which misses a message. After the longer pause, the leader has given the worker up.
func TestPauseOfItsNodeSparesAWorkersMessages(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{7 * time.Second, 25 * time.Second} {
		virtual.Run(t, pause.String(), func(t *testing.T) {
			r, network := startRelayed(t, func(c *broker.Config) { c.Memory = 128 << 20 })
			ch, p := r.channel(r.connect(2)), r.publisher(r.connect(0))
			r.MakeExchange("events", control.ExchangeFanout, control.Binding{Queue: r.backlog(onNode("n1"), 0)})
			r.Check(claim(ch, "broadcasts"))
			r.Check(ch.QueueBind("broadcasts", "", "events", false, nil))
			q, closed := r.holdFragile(ch, onNode("n1")), closure(ch)
			end := time.Now().Add(pause)
			network.Network.Set(relay.Faults{Cut: func(from, to int) bool {
				return from == 2 || to == 2 || from == relay.Client || to == relay.Client // also its forwarded streams
			}})
			p.store("events", "", amqp091.Publishing{Body: make([]byte, 5<<20)}) // more than a node keeps
			time.Sleep(time.Until(end))
			network.Network.Set(relay.Faults{})
			r.wantException(receive(r, closed), amqp091.ConnectionForced, "may have missed messages")
			r.wantSpared(q)
		})
	}
}

func TestDeathOfTheLeaderSparesItsWorkersMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t, func(c *broker.Config) { c.AMQP.StopWait = time.Millisecond })
		queue := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxAttempts: 1}}, 1)
		leader := network.Leader(queue)
		r.expect(r.subscribe(r.channel(r.connect(leader)), queue), false, 0)
		next := r.subscribe(r.channel(r.connect((leader+1)%3)), queue)
		r.Check(network.Network.Kill(leader))
		time.Sleep(10 * time.Second)
		r.expect(next, true, 0)
	})
}

func TestMessagesOfAKilledNodeComeFirst(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, func(c *broker.Config) { c.AMQP.StopWait = time.Millisecond })
		queue := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}}, 10)
		ch := r.channel(r.connect(0))
		r.take(ch, queue, false, 0)
		r.Check(ch.Qos(2, 0, false))
		r.expect(r.subscribe(ch, queue), false, 1, 2)
		time.Sleep(time.Second)
		atKill := filepath.Join(t.TempDir(), "data")
		r.Check(os.CopyFS(atKill, os.DirFS(r.Configs[0].Dir)))
		r.Stop(0)
		r.Check(os.RemoveAll(r.Configs[0].Dir))
		r.Check(os.Rename(atKill, r.Configs[0].Dir))
		r.Start(0)
		deliveries := r.subscribe(r.channel(r.connect(0)), queue)
		r.expect(deliveries, true, 0, 1, 2)
		r.expect(deliveries, false, 3, 4)
	})
}

// stopAll begins to stop every node at once, and returns a function that waits for their end.
func (r rig) stopAll() (wait func()) {
	var stopping sync.WaitGroup
	for i, node := range r.Nodes {
		r.Nodes[i] = nil
		stopping.Go(func() {
			if err := node.Close(); err != nil {
				r.T.Error(err)
			}
		})
		time.Sleep(50 * time.Millisecond)
	}
	return stopping.Wait
}

// The worker's node is the last to be told.
func TestStopOfAllNodesFinishesRunningJobs(t *testing.T) {
	t.Parallel()
	for name, spec := range map[string]control.QueueSpec{"replicated": {Replicas: 3}, "on the first node": onNode("n1")} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t, 3)
			queue := r.backlog(spec, 6)
			ch := r.channel(r.connect(2))
			r.Check(ch.Qos(5, 0, false))
			deliveries := r.subscribe(ch, queue)
			r.awaitCounts(queue, 1, 5)
			time.Sleep(time.Second)
			wait := r.stopAll()
			for n := range 5 {
				job := r.expect(deliveries, false, n)
				time.Sleep(2 * time.Second)
				r.Check(job.Ack(false))
			}
			wait()
			r.StartAll()
			r.expect(r.subscribe(r.channel(r.connect(0)), queue), false, 5)
			r.awaitCounts(queue, 0, 1)
		})
	}
}

// Nameko's handlers get their replies through an expiring queue, and Spring's can through a lasting one.
func TestStoppingNodeDeliversReplies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		jobs, lasting := r.backlog(control.QueueSpec{}, 1), r.backlog(control.QueueSpec{}, 0)
		worker, caller, responder := r.channel(r.connect(0)), r.channel(r.connect(0)), r.publisher(r.connect(0))
		_, err := worker.QueueDeclare("expiring", true, false, false, false, amqp091.Table{"x-expires": 300_000})
		r.Check(err)
		replies := map[string]<-chan amqp091.Delivery{
			"expiring": r.subscribe(worker, "expiring"), lasting: r.subscribe(caller, lasting),
		}
		call := func(queue string) {
			responder.store("", queue, amqp091.Publishing{CorrelationId: "call"})
			r.Check(receive(r, replies[queue]).Ack(false))
		}
		r.Check(caller.Publish("", "service", false, false, amqp091.Publishing{ReplyTo: lasting}))
		call(lasting)
		job := r.expect(r.subscribe(worker, jobs), false, 0)
		began := time.Now()
		wait := r.stopAll()
		call("expiring")
		call(lasting)
		r.Check(job.Ack(false))
		wait()
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the stop has waited %v for acks", took)
		}
	})
}

// Another consumer keeps the node waiting, and the worker's jobs have correlation ids.
func TestStoppingNodeGivesNoFurtherJob(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		held, traced, p := r.backlog(control.QueueSpec{}, 1), r.backlog(control.QueueSpec{}, 0), r.publisher(r.connect(0))
		r.expect(r.subscribe(r.channel(r.connect(0)), held), false, 0)
		for range 2 {
			p.store("", traced, amqp091.Publishing{CorrelationId: "trace"})
		}
		worker := r.channel(r.connect(0))
		r.Check(worker.Qos(1, 0, false))
		jobs := r.subscribe(worker, traced)
		job := receive(r, jobs)
		wait := r.stopAll()
		time.Sleep(time.Second)
		r.Check(job.Ack(false))
		if _, more := <-jobs; more {
			t.Error("a job has begun during the stop")
		}
		wait()
	})
}

func TestStoppingNodeFinishesAJobOfAnExclusiveQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		results, p := r.backlog(control.QueueSpec{}, 0), r.publisher(r.connect(0))
		r.Check(claim(p.Channel, "requests"))
		p.store("", "requests", numbered(0))
		job := r.expect(r.subscribe(p.Channel, "requests"), false, 0)
		wait := r.stopAll()
		time.Sleep(5 * time.Second)
		p.store("", results, numbered(1))
		r.Check(job.Ack(false))
		wait()
	})
}

// deafConn delays what the node sends, so that the client publishes after the node's connection.close.
type deafConn struct{ net.Conn }

func (c deafConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(200 * time.Millisecond)
	return n, err
}

func TestStoppingNodeStoresPublishesUntilTheCloseIsAnswered(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.backlog(control.QueueSpec{}, 0)
		conn, err := amqp091.DialConfig(r.url(0), amqp091.Config{Dial: func(network, address string) (net.Conn, error) {
			socket, err := virtual.Dial(network, address)
			return deafConn{socket}, err
		}})
		r.Check(err)
		ch, sent := r.channel(conn), make(chan int)
		go func() {
			n := 0
			for ; ch.Publish("", queue, false, false, numbered(n)) == nil; n++ {
				time.Sleep(7 * time.Millisecond)
			}
			sent <- n
		}()
		time.Sleep(time.Second)
		r.Restart(0)
		r.wantNumbers(queue, <-sent, func(i int) int { return i })
	})
}

func TestLaterConsumerLeavesAnEarlierOneItsPrefetch(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		batches, other := r.backlog(control.QueueSpec{}, 0), r.backlog(control.QueueSpec{}, 0)
		ch := r.channel(r.connect(0))
		r.Check(ch.Qos(100, 0, false))
		deliveries := r.subscribe(ch, batches)
		r.Check(ch.Qos(1, 0, false))
		time.Sleep(6 * time.Second)
		r.subscribe(ch, other)
		r.store(batches, make([][]byte, 200)...)
		for n := 1; n <= 200; n++ {
			if d := receive(r, deliveries); n%50 == 0 {
				r.Check(d.Ack(true))
			}
		}
	})
}

func TestManyOpenDeliveriesOutlastAChangeOfLeader(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const count = 70_000
		r, network := startRelayed(t)
		r.MakeQueue("many", control.QueueSpec{Replicas: 3, Durability: control.Written})
		r.store("many", make([][]byte, count)...)
		leader := network.Leader("many")
		deliveries := r.subscribe(r.channel(r.connect((leader+1)%3)), "many")
		var last amqp091.Delivery
		for range count {
			last = receive(r, deliveries)
		}
		r.Stop(leader)
		r.store("many", []byte("0"))
		r.expect(deliveries, false, 0)
		r.Check(last.Ack(true))
		r.awaitCounts("many", 0, 1)
	})
}
