//go:build full

package amqptest

import (
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// An auto-delete queue whose consumer has fallen silent hands its hashed messages over to the queues that have their
// keys now.

// killWithQueue kills the third node while it leads a queue. No other leader then hears that its consumers stop.
func (r rig) killWithQueue(network *inprocess.Relayed, queue string) {
	r.T.Helper()
	uid, node := r.Queue(queue).Metadata.UID, r.Nodes[2]
	r.Until("the third node leads "+queue, func() bool {
		_ = node.Transfer(r.Ctx, uid, node.Local().Node, false) // until it has worked
		return r.leaderOf(queue) == 2
	})
	time.Sleep(time.Second) // its consumers have resumed
	r.Check(network.Network.Kill(2))
	r.Stop(2)
}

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
			r.killWithQueue(network, "dies")
			const rounds = 30
			for n := range rounds * jobKeys {
				send(n)
				time.Sleep(time.Second / jobKeys)
			}
			r.wantJobs(0, rounds*jobKeys, lives, hashWorker{})
		})
	}
}

// stuckRig has a worker on the third node with the auto-delete queue "stuck". It takes one job, and never settles it.
type stuckRig struct {
	rig
	network *inprocess.Relayed
	stuck   hashWorker
	p       publisher
}

// startStuck publishes some jobs, which all reach that worker's queue.
func startStuck(t *testing.T, jobs int) stuckRig {
	t.Helper()
	r, network := startRelayed(t)
	conn, socket := r.connectWithSocket(r.url(2), time.Minute)
	ch := r.channel(conn)
	r.Check(errorOf(ch.QueueDeclare("stuck", false, true, false, false, nil)))
	r.Check(ch.ExchangeDeclare("spread", "x-consistent-hash", true, false, false, false, nil))
	r.Check(ch.QueueBind("stuck", "1", "spread", false, nil))
	r.Check(ch.Qos(1, 0, false))
	s := stuckRig{r, network, hashWorker{ch, socket, r.subscribe(ch, "stuck")}, r.publisher(r.connect(0))}
	s.p.spread(0, jobs)
	receive(r, s.stuck.jobs)
	return s
}

func (r stuckRig) killNode() { r.killWithQueue(r.network, "stuck") }

func TestHandOverMarksItsMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startStuck(t, 600)
		next := r.startWorker(1, "next", false) // it takes some keys before the end of the first
		r.killNode()
		r.AwaitGone("stuck")
		for n := range 600 {
			r.expect(next.jobs, true, n)
		}
	})
}

func TestWorkerThatReconnectsKeepsItsBacklog(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startStuck(t, 3)
		r.startWorker(1, "next", false)
		r.Check(r.stuck.socket.Close())
		time.Sleep(3 * time.Second)
		again := r.startWorker(0, "stuck", false)
		r.expect(again.jobs, true, 0)
		r.expect(again.jobs, false, 1, 2)
	})
}

func TestOwnerlessQueueWaitsForRoomInItsSuccessor(t *testing.T) {
	t.Parallel()
	for _, overflow := range []string{"reject-publish", "drop-head"} {
		virtual.Run(t, overflow, func(t *testing.T) {
			r := startStuck(t, jobKeys)
			r.Check(errorOf(r.p.QueueDeclare("small", true, false, false, false,
				amqp091.Table{"x-max-length": 3, "x-overflow": overflow})))
			r.Check(r.p.QueueBind("small", "1", "spread", false, nil))
			r.killNode()
			time.Sleep(time.Minute)
			backlog, err := r.Admin(0).Backlog(r.Ctx, "stuck")
			r.Check(err)
			if why := strings.Join(backlog.Reasons, "\n"); !strings.Contains(why, "hashing exchange; that waits: ") ||
				!strings.Contains(why, `"small"`) || strings.Contains(why, "dead-letter") {
				t.Errorf("the reasons are %s", why)
			}
			jobs := r.subscribe(r.p.Channel, "small")
			for n := range jobKeys {
				r.Check(r.expect(jobs, true, n).Ack(false))
			}
			r.AwaitGone("stuck")
		})
	}
}

// The successor has its own copy of a plain message. Any producer can write the header that names an exchange.
func TestHandOverLeavesWhatNoHashHasRouted(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startStuck(t, 1)
		p := r.p
		r.MakeExchange("front", control.ExchangeFanout, control.Binding{Exchange: "spread"})
		p.store("front", "", numbered(4))
		next := r.startWorker(1, "next", false)
		r.Bind("front", control.Binding{Queue: "next"}) // the hash is not its only way there now
		r.MakeExchange("all", control.ExchangeFanout, control.Binding{Queue: "stuck"}, control.Binding{Queue: "next"})
		p.store("all", "", numbered(1))
		r.expect(next.jobs, false, 1)
		forger, err := r.Client(0).Producer(t.Context(), "stuck", client.ProducerOptions{Want: wire.Stored(wire.Written)})
		r.Check(err)
		forged := wire.Headers{{Key: wire.HeaderExchange, Value: "spread"}, {Key: wire.HeaderRoutingKey, Value: "1"}}
		r.Check(errorOf(forger.Publish(t.Context(), client.Message{Headers: forged, Bytes: []byte("2")})))

		r.killNode()
		r.AwaitGone("stuck")
		p.spread(3, 4)
		r.expect(next.jobs, true, 0)
		r.expect(next.jobs, false, 3)
	})
}
