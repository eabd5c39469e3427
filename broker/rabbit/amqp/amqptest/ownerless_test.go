//go:build full

package amqptest

import (
	"net"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// A queue whose owner is known to be gone is no route. Until then it keeps its keys.

// hashWorker consumes its own temporary queue, which is bound to the hashing exchange "spread".
type hashWorker struct {
	*amqp091.Channel
	socket net.Conn
	jobs   <-chan amqp091.Delivery
}

func (r rig) startWorker(node int, queue string, exclusive bool) hashWorker {
	r.T.Helper()
	conn, socket := r.connectWithSocket(r.url(node), time.Minute)
	ch := r.channel(conn)
	r.Check(ch.ExchangeDeclare("spread", "x-consistent-hash", true, false, false, false, nil))
	r.Check(errorOf(ch.QueueDeclare(queue, false, !exclusive, exclusive, false, nil)))
	r.Check(ch.QueueBind(queue, "1", "spread", false, nil))
	return hashWorker{ch, socket, r.subscribe(ch, queue)}
}

const jobKeys = 20

// spread publishes the jobs from first to end-1.
func (p publisher) spread(first, end int) {
	p.r.T.Helper()
	for n := first; n < end; n++ {
		p.store("spread", strconv.Itoa(n%jobKeys), numbered(n))
	}
}

// wantJobs fails the test unless the workers get the jobs from first to end-1 once, and those of each key in order.
// One worker must get all jobs of a key.
func (r rig) wantJobs(first, end int, a, b hashWorker) {
	r.T.Helper()
	next, owner := make(map[int]int), make(map[int]*hashWorker)
	for range end - first {
		var d amqp091.Delivery
		by := &a
		select {
		case d = <-a.jobs:
		case d = <-b.jobs:
			by = &b
		case <-time.After(30 * time.Second):
			r.T.Fatalf("jobs are missing; those of the keys have come up to %v", next)
		}
		n, _ := strconv.Atoi(string(d.Body))
		key := n % jobKeys
		if n != first+key+next[key] || (owner[key] != nil && owner[key] != by) {
			r.T.Fatalf("job %d is out of order, or at another worker than the earlier ones of its key", n)
		}
		next[key] += jobKeys
		owner[key] = by
	}
}

func TestKilledWorkerWithAnAutoDeleteQueueGetsNoKeys(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(rig, hashWorker){
		"killed":         func(r rig, w hashWorker) { r.Check(w.socket.Close()) },
		"its node stops": func(r rig, _ hashWorker) { r.Stop(2) },
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t, 3)
			lives, dies := r.startWorker(1, "lives", false), r.startWorker(2, "dies", false)
			p := r.publisher(r.connect(0))
			end(r, dies)
			time.Sleep(100 * time.Millisecond)
			p.spread(0, 100)
			r.wantJobs(0, 100, lives, hashWorker{})
		})
	}
}

func TestOwnerlessQueueGetsPlainCopiesAndIsNoRoute(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		p := r.publisher(r.connect(0))
		r.MakeQueue("rest", control.QueueSpec{})
		r.MakeExchange("rest", control.ExchangeFanout, control.Binding{Queue: "rest"})
		r.Check(p.ExchangeDeclare("events", "direct", true, false, false, false, amqp091.Table{"alternate-exchange": "rest"}))
		conn, socket := r.connectWithSocket(r.url(1), time.Minute)
		ch, _ := r.subscribeAutoDelete(conn, "own")
		r.Check(errorOf(ch.QueueDeclare("results", false, true, false, false, amqp091.Table{"x-expires": 60_000})))
		r.subscribe(ch, "results")
		r.Check(socket.Close())
		time.Sleep(100 * time.Millisecond)

		if p.routes("", "own", nil) || !p.routes("", "results", nil) {
			t.Error("mandatory is wrong about the queues")
		}
		p.store("events", "own", numbered(0))
		plain, err := p.PublishWithDeferredConfirm("", "own", false, false, numbered(1))
		r.Check(err)
		p.await(plain, true)
		r.wantNumbers("rest", 1, func(int) int { return 0 })

		_, deliveries := r.subscribeAutoDelete(r.connect(2), "own")
		p.store("", "own", numbered(2))
		p.store("events", "own", numbered(3))
		r.expect(deliveries, false, 0, 1, 2, 3)
		r.wantNumbers("rest", 1, func(int) int { return 0 })
	})
}

// startExclusiveWorkers returns a worker on the second node, one on the third, and a publisher on the first.
func startExclusiveWorkers(t *testing.T, controlLeader int) (rig, *inprocess.Relayed, [2]hashWorker, publisher) {
	r, network := startRelayed(t)
	r.leadControl(controlLeader)
	workers := [2]hashWorker{r.startWorker(1, "near", true), r.startWorker(2, "far", true)}
	p := r.publisher(r.connect(0))
	p.spread(0, jobKeys)
	r.wantJobs(0, jobKeys, workers[0], workers[1])
	return r, network, workers, p
}

func TestPausedWorkerKeepsItsKeys(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network, workers, p := startExclusiveWorkers(t, 0)
		network.Network.Set(relay.Faults{Cut: relay.Isolate(2, false)})
		time.AfterFunc(6*time.Second, func() { network.Network.Set(relay.Faults{}) })
		for round := 1; round < 10; round++ {
			p.spread(round*jobKeys, (round+1)*jobKeys)
			time.Sleep(time.Second)
		}
		r.wantJobs(jobKeys, 10*jobKeys, workers[0], workers[1])
	})
}

// The jobs that were kept for the dead worker reach the other one before the later jobs of their keys.
func TestKeysOfADeadNodeMoveWithTheirKeptCopies(t *testing.T) {
	t.Parallel()
	for _, controlLeader := range []int{0, 2} {
		virtual.Run(t, strconv.Itoa(controlLeader), func(t *testing.T) {
			r, network, workers, p := startExclusiveWorkers(t, controlLeader)
			network.Network.Set(relay.Faults{Cut: relay.Isolate(2, false)})
			began, end := time.Now(), jobKeys
			for time.Sleep(6 * time.Second); time.Since(began) < 15*time.Second; end += jobKeys {
				p.spread(end, end+jobKeys)
				time.Sleep(20 * time.Millisecond)
			}
			if p.routes("", "far", nil) {
				t.Errorf("after %v, a mandatory message does not come back", time.Since(began))
			}
			r.wantJobs(jobKeys, end, workers[0], hashWorker{})
		})
	}
}

func TestUnroutableMessageIsNotConfirmedByOldBindings(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.MakeExchange("events", control.ExchangeFanout)
		r.Stop(0)
		r.Bind("events", control.Binding{Queue: "q"})
		r.Stop(1, 2)
		r.Start(0)
		conn := r.connect(0)
		p, unconfirmed := r.publisher(conn), r.channel(conn)
		r.Check(unconfirmed.Publish("events", "", false, false, numbered(0)))
		confirm, err := p.PublishWithDeferredConfirm("events", "", false, false, numbered(1))
		r.Check(err)
		p.await(confirm, false)
		time.Sleep(time.Second)
		if n := r.Nodes[0].Counters().AMQP; conn.IsClosed() || n.UnconfirmedRefused != 1 {
			t.Errorf("the connection is closed: %t; the counts are %+v", conn.IsClosed(), n)
		}
	})
}

func TestSuccessorThatDeclaresKeepsTheQueueUntilItConsumes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		r.MakeExchange("events", control.ExchangeDirect)
		conn, socket := r.connectWithSocket(r.url(1), time.Minute)
		r.subscribeAutoDelete(conn, "own")
		r.Check(socket.Close())
		time.Sleep(time.Second)
		p := r.publisher(r.connect(0))
		r.Check(errorOf(p.QueueDeclare("own", false, true, false, false, nil)))
		p.store("", "own", numbered(0))
		time.Sleep(30 * time.Second)

		conn, socket = r.connectWithSocket(r.url(1), time.Minute)
		_, deliveries := r.subscribeAutoDelete(conn, "own")
		receive(r, deliveries)
		r.Check(socket.Close())
		r.AwaitGone("own")
	})
}

// Only a queue like Celery's for results, with an expiry of its own and no binding, stays a route.
func TestExpiryKeepsNoOwnerlessQueueARoute(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		policy := &control.DefinitionSpec{
			Type: "policy", VirtualHost: "/", Name: "p",
			Value: `{"pattern":"^(byPolicy|results)$","definition":{"expires":600000}}`,
		}
		r.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindDefinition, Name: policy.RecordName(), Definition: policy,
		})
		r.MakeExchange("events", control.ExchangeDirect)
		conn, socket := r.connectWithSocket(r.url(1), time.Minute)
		ch, expires := r.channel(conn), amqp091.Table{"x-expires": 60_000}
		for name, arguments := range map[string]amqp091.Table{"byPolicy": nil, "results": expires, "bound": expires} {
			r.Check(errorOf(ch.QueueDeclare(name, false, true, false, false, arguments)))
			r.subscribe(ch, name)
		}
		r.Check(ch.QueueBind("bound", "k", "events", false, nil))
		r.Check(socket.Close())
		time.Sleep(100 * time.Millisecond)
		p := r.publisher(r.connect(0))
		if p.routes("", "byPolicy", nil) || p.routes("events", "k", nil) || !p.routes("", "results", nil) {
			t.Error("mandatory is wrong about the queues")
		}

		r.Check(errorOf(p.QueueDeclare("bound", false, true, false, false, expires)))
		p.store("events", "k", numbered(0))
		time.Sleep(50 * time.Second)
		r.wantNumbers("bound", 1, func(int) int { return 0 })
		time.Sleep(time.Minute)
		r.AwaitGone("bound")
	})
}
