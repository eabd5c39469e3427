package amqptest

import (
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed/virtual"
)

// An auto-delete queue that has lost its consumer hands its hashed messages over to the queues that have their keys now.

func TestJobsOfADeadNodeReachTheOtherWorker(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"spread", "later", "deadLetters"} {
		virtual.Run(t, way, func(t *testing.T) {
			r, network := startRelayed(t)
			lives := r.startWorker(1, "lives", false)
			r.startWorker(2, "dies", false)
			p := r.publisher(r.connect(0))
			send := func(n int) { p.store(way, strconv.Itoa(n%jobKeys), numbered(n)) }
			switch way {
			case "later":
				r.Check(p.ExchangeDeclare(way, "x-delayed-message", true, false, false, false,
					amqp091.Table{"x-delayed-type": "fanout"}))
				r.Check(p.ExchangeBind("spread", "", way, false, nil))
				send = func(n int) {
					m := numbered(n)
					m.Headers = amqp091.Table{"x-delay": 500}
					p.store(way, strconv.Itoa(n%jobKeys), m)
				}
			case "deadLetters":
				r.Check(p.ExchangeDeclare(way, "fanout", true, false, false, false, nil))
				r.Check(errorOf(p.QueueDeclare("waits", true, false, false, false,
					amqp091.Table{"x-message-ttl": 500, "x-dead-letter-exchange": "spread"})))
				r.Check(p.QueueBind("waits", "", way, false, nil))
			}
			r.Check(network.Network.Kill(2))
			r.Stop(2)
			const rounds = 30
			for n := range rounds * jobKeys {
				send(n)
				time.Sleep(time.Second / jobKeys)
			}
			r.wantJobs(0, rounds*jobKeys, lives, hashWorker{})
		})
	}
}

// startStuckWorker returns a worker with an auto-delete queue that takes one job, and never settles it.
func (r rig) startStuckWorker(queue string) hashWorker {
	r.T.Helper()
	conn, socket := r.connectWithSocket(r.url(2), time.Minute)
	ch := r.channel(conn)
	r.Check(errorOf(ch.QueueDeclare(queue, false, true, false, false, nil)))
	r.Check(ch.ExchangeDeclare("spread", "x-consistent-hash", true, false, false, false, nil))
	r.Check(ch.QueueBind(queue, "1", "spread", false, nil))
	r.Check(ch.Qos(1, 0, false))
	jobs, err := ch.Consume(queue, "stuck", false, false, false, false, nil)
	r.Check(err)
	return hashWorker{ch, socket, jobs}
}

func TestHandOverMarksWhatWasDelivered(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		stuck, p := r.startStuckWorker("stuck"), r.publisher(r.connect(0))
		p.spread(0, 600)
		receive(r, stuck.jobs)
		next := r.startWorker(1, "next", false) // it has taken some keys before the end of the first
		r.Check(stuck.socket.Close())
		r.expect(next.jobs, true, 0)
		for n := 1; n < 600; n++ {
			r.expect(next.jobs, false, n)
		}
		r.AwaitGone("stuck")
	})
}

func TestCancelHandsTheBacklogOver(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		stuck, p := r.startStuckWorker("stuck"), r.publisher(r.connect(0))
		p.spread(0, 3)
		first := receive(r, stuck.jobs)
		next := r.startWorker(1, "next", false)
		r.Check(stuck.Cancel("stuck", false))
		r.Check(first.Ack(false))
		r.Check(stuck.Close())
		r.expect(next.jobs, false, 1, 2)
		r.AwaitGone("stuck")
	})
}

func TestOwnerlessQueueWaitsForRoomInItsSuccessor(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		stuck, p := r.startStuckWorker("stuck"), r.publisher(r.connect(0))
		p.spread(0, 10)
		r.Check(errorOf(p.QueueDeclare("small", true, false, false, false,
			amqp091.Table{"x-max-length": 3, "x-overflow": "reject-publish"})))
		r.Check(p.QueueBind("small", "1", "spread", false, nil))
		receive(r, stuck.jobs)
		r.Check(stuck.socket.Close())
		time.Sleep(time.Minute)
		r.Stop(2) // which may lead the queue
		jobs := r.subscribe(p.Channel, "small")
		r.expect(jobs, true, 0)
		r.expect(jobs, false, 1, 2, 3, 4, 5, 6, 7, 8, 9)
		r.AwaitGone("stuck")
	})
}

// The successor has its own copy of a plain message. Any producer can write the header that names an exchange.
func TestHandOverLeavesWhatNoHashHasRouted(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		stuck, p := r.startStuckWorker("stuck"), r.publisher(r.connect(0))
		p.spread(0, 1)
		receive(r, stuck.jobs)
		next := r.startWorker(1, "next", false)
		r.MakeExchange("all", control.ExchangeFanout, control.Binding{Queue: "stuck"}, control.Binding{Queue: "next"})
		p.store("all", "", numbered(1))
		r.expect(next.jobs, false, 1)
		forger, err := r.Client(0).Producer(t.Context(), "stuck", client.ProducerOptions{Want: wire.Stored(wire.Written)})
		r.Check(err)
		forged := wire.Headers{{Key: wire.HeaderExchange, Value: "spread"}, {Key: wire.HeaderRoutingKey, Value: "1"}}
		r.Check(errorOf(forger.Publish(t.Context(), client.Message{Headers: forged, Bytes: []byte("2")})))

		r.Check(stuck.socket.Close())
		r.AwaitGone("stuck")
		p.spread(3, 4)
		r.expect(next.jobs, true, 0)
		r.expect(next.jobs, false, 3)
	})
}
