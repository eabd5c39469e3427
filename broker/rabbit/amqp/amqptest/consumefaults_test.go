//go:build full

package amqptest

import (
	"bytes"
	"errors"
	"fmt"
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
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/slowlock"
)

// stallingLink is a socket whose reads wait while stalled is locked.
type stallingLink struct {
	net.Conn
	stalled slowlock.Mutex
}

func (l *stallingLink) Read(p []byte) (int, error) {
	l.stalled.Lock()
	l.stalled.Unlock() //nolint:staticcheck // only the wait matters
	return l.Conn.Read(p)
}

func (r rig) connectStalling(node int) (*amqp091.Connection, *stallingLink) {
	r.T.Helper()
	socket, err := virtual.Dial("tcp", r.addr(node))
	r.Check(err)
	r.T.Cleanup(func() { socket.Close() })
	r.Check(socket.(virtual.TCPConn).SetReadBuffer(128 << 10))
	link := &stallingLink{Conn: socket}
	conn, err := amqp091.DialConfig(r.url(node), amqp091.Config{
		Heartbeat: inprocess.Timeout, Dial: func(string, string) (net.Conn, error) { return link, nil },
	})
	r.Check(err)
	return conn, link
}

// leaderOf returns the node that leads a queue.
func (r rig) leaderOf(queue string) (node int) {
	r.T.Helper()
	r.Until(queue+" has a leader", func() bool {
		for node = range r.Nodes {
			if n := r.Nodes[node]; n != nil {
				if _, serves := n.Live(r.Queue(queue).Metadata.UID); serves {
					return true
				}
			}
		}
		return false
	})
	return node
}

// A consumer that does not read takes only a part of the backlog, even without a prefetch count. Another connection of
// the same client, whose streams are forwarded over the same link, gets the rest.
func TestConsumerThatDoesNotRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		const n = 32
		q := r.backlog(control.QueueSpec{Replicas: 1, Durability: control.Written}, 0)
		node := (r.leaderOf(q) + 1) % len(r.Nodes)
		conn, link := r.connectStalling(node)
		stalled := r.subscribe(r.channel(conn), q)
		link.stalled.Lock()
		resume := sync.OnceFunc(link.stalled.Unlock)
		defer resume()
		r.store(q, slices.Repeat([][]byte{make([]byte, 400<<10)}, n)...)
		other := r.subscribe(r.channel(r.connect(node)), q)
		for range n / 4 {
			r.Check(receive(r, other).Ack(false))
		}
		resume()
		for got := n / 4; got < n; got++ {
			select {
			case d := <-stalled:
				r.Check(d.Ack(false))
			case d := <-other:
				r.Check(d.Ack(false))
			case <-r.Ctx.Done():
				t.Fatalf("%d of %d messages have arrived", got, n)
			}
		}
		r.awaitCounts(q, 0, 0)
	})
}

// One consumer stays while the leader stops: it keeps its open deliveries. Another is on the node that stops: it may
// still ack, and what it leaves returns marked and without using the queue's only attempt.
func TestConsumersWhileANodeStops(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxAttempts: 1}}, 6)
		leader := r.leaderOf(q)
		stays := r.channel(r.connect((leader + 1) % 3))
		r.Check(stays.Qos(2, 0, false))
		kept := r.subscribe(stays, q)
		r.expect(kept, false, 0, 1)
		conn := r.connect(leader)
		leaves, probe := r.channel(conn), r.channel(conn)
		r.Check(leaves.Qos(2, 0, false))
		r.expect(r.subscribe(leaves, q), false, 2, 3)
		waiting := r.channel(r.connect(leader))
		idle := closure(waiting)
		r.subscribe(waiting, r.backlog(control.QueueSpec{Replicas: 3}, 0))
		probed := r.backlog(control.QueueSpec{Replicas: 3}, 1)

		node := r.Nodes[leader]
		r.Nodes[leader] = nil
		stopped := make(chan error, 1)
		go func() { stopped <- node.Close() }()
		r.wantException(receive(r, idle), amqp091.ConnectionForced, "stopping")
		r.Until("the connection gets no more messages", func() bool {
			d, ok, err := probe.Get(probed, false)
			if r.Check(err); ok {
				r.Check(d.Reject(true))
			}
			return !ok
		})
		r.Check(leaves.Ack(1, false))
		r.awaitCounts(q, 2, 3)
		r.Check(leaves.Close()) // as the node does after 30 s
		r.Check(receive(r, stopped))

		r.Check(stays.Ack(2, true))
		if d := r.expect(kept, true, 3); d.Headers["x-delivery-count"] != nil {
			t.Errorf("the returned message has the headers %v", d.Headers)
		}
		r.Check(r.expect(kept, false, 4).Ack(true))
		r.Check(r.expect(kept, false, 5).Ack(false))
		r.Until("all are accepted", func() bool { return r.Live(q).Accepted == 6 })
	})
}

// The node waits for the ack that never comes, and the mark outlives its restart.
func TestStoppingNodeGivesUpOnAcks(t *testing.T) {
	virtual.Run(t, "short wait", func(t *testing.T) { restartWithoutAck(t, time.Millisecond) })
	virtual.Run(t, "default wait", func(t *testing.T) {
		restartWithoutAck(t, 0)
	})
}

func restartWithoutAck(t *testing.T, stopWait time.Duration) {
	r := start(t, 1, func(c *broker.Config) { c.AMQP.StopWait = stopWait })
	q := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}}, 1)
	ch := r.channel(r.connect(0))
	closed := closure(ch)
	r.expect(r.subscribe(ch, q), false, 0)
	r.Restart(0)
	r.wantException(receive(r, closed), amqp091.ConnectionForced, "stopping")
	r.expect(r.subscribe(r.channel(r.connect(0)), q), true, 0)
}

// The body is larger than the sockets' buffers, so it is under way when the channel closes and when the leader changes.
func TestLargeBodyOutlastsItsChannelAndItsLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		spec := control.QueueSpec{Replicas: 3, Durability: control.Written}
		q := r.backlog(spec, 0)
		body := bytes.Repeat([]byte("0123456"), 1<<20)
		r.store(q, body)
		c := r.openRaw(0, frame.ConnectionTuneOk{})
		r.Check(c.socket.SetReadBuffer(128 << 10))
		c.write(methodFrames(1, &frame.BasicConsume{Queue: q}))
		awaitMethod[*frame.BasicDeliver](c)
		c.write(methodFrames(1, &frame.ChannelClose{}))
		awaitMethod[*frame.ChannelCloseOk](c)
		r.awaitCounts(q, 1, 0)

		c.write(methodFrames(1, &frame.ChannelOpen{}, &frame.BasicConsume{Queue: q}))
		tag := awaitMethod[*frame.BasicDeliver](c).DeliveryTag
		term := r.Live(q).Term
		spec.Placement.PreferredLeader = r.Configs[(r.leaderOf(q)+1)%3].Name
		r.ApplyQueue(q, spec)
		r.Until("the leader changes", func() bool { return r.Live(q).Term > term })
		var got []byte
		for len(got) < len(body) {
			f, err := c.in.Next()
			if r.Check(err); f.Type == frame.TypeBody {
				got = append(got, f.Payload...)
			}
		}
		if !bytes.Equal(got, body) {
			t.Error("the body has changed")
		}
		c.write(methodFrames(1, &frame.BasicAck{DeliveryTag: tag}))
		r.awaitCounts(q, 0, 0)
	})
}

// A damaged message stays in its queue, and does not keep the consumer from those behind it.
func TestDamagedBodyIsPutOff(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 0)
		small, large := []byte("the small body"), []byte("the end of the large body")
		r.store(q, small, append(make([]byte, 3<<20), large...), []byte("0"))
		files, err := filepath.Glob(filepath.Join(r.GroupDir(0, q), "*"))
		r.Check(err)
		for _, path := range files {
			content, _ := os.ReadFile(path) // a temporary file may be gone
			for _, part := range [][]byte{small, large} {
				if at := bytes.Index(content, part); at >= 0 {
					f, err := os.OpenFile(path, os.O_WRONLY, 0)
					r.Check(err)
					_, err = f.WriteAt([]byte("T"), int64(at))
					r.Check(errors.Join(err, f.Close()))
				}
			}
		}
		ch := r.channel(r.connect(0))
		if d, ok, err := ch.Get(q, false); err == nil {
			t.Fatalf("a get of damaged messages gives %v, %.20q", ok, d.Body)
		}
		r.Until("both are put off", func() bool { return r.Live(q).Delayed == 2 })
		r.take(r.channel(r.connect(0)), q, false, 0)
	})
}

// The throttle of their client would let 1,667 consumers resume in a second, so a larger fleet would miss its grace.
func TestManyConsumersResumeAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const consumers, throttled = 600, 360 * time.Millisecond
		r := start(t, 3)
		q := r.backlog(control.QueueSpec{Replicas: 3}, consumers)
		time.Sleep(10 * time.Second) // the queue gets its planned leader
		next := (r.leaderOf(q) + 1) % 3
		ch := r.channel(r.connect(next))
		r.Check(ch.Qos(1, 0, false))
		for range consumers {
			deliveries, err := ch.Consume(q, "", false, false, false, false, nil)
			r.Check(err)
			receive(r, deliveries)
		}
		r.Check(errorOf(r.Admin(0).TransferLeader(r.Ctx, "queue/"+q, fmt.Sprint("n", next+1), false)))
		r.Until("the leader has moved", func() bool { return r.leaderOf(q) == next })
		r.Check(ch.Ack(0, true))
		time.Sleep(throttled / 3)
		if left := r.Live(q).Unsettled; left > 0 {
			t.Errorf("%d consumers have not resumed", left)
		}
		r.awaitCounts(q, 0, 0)
	})
}
