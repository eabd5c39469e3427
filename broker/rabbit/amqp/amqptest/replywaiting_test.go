//go:build full

package amqptest

import (
	"bytes"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// requester is a consumer of direct reply-to whose client can stop reading.
type requester struct {
	address string
	replies <-chan amqp091.Delivery
	closed  <-chan *amqp091.Error
	resume  func()
}

func (r rig) pausedRequester(node int) requester {
	r.T.Helper()
	conn, link := r.connectStalling(node)
	ch, service := r.channel(conn), r.queueForPublishing(control.QueueSpec{})
	replies, err := consumeReplies(ch, true)
	r.Check(err)
	r.Check(ch.Publish("", service, false, false, amqp091.Publishing{ReplyTo: replyTo}))
	address := receive(r, r.subscribe(ch, service)).ReplyTo
	link.stalled.Lock()
	resume := sync.OnceFunc(link.stalled.Unlock)
	r.T.Cleanup(resume)
	return requester{address, replies, conn.NotifyClose(make(chan *amqp091.Error, 1)), resume}
}

func TestRepliesToPausedRequestersStayInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		requesters, answers := []requester{r.pausedRequester(0), r.pausedRequester(0)}, r.publisher(r.connect(0))
		bodies := sizedBodies(150, 64<<10)
		for i := range bodies {
			bodies[i] = append(bodies[i][:len(bodies[i])>>(i%3)], make([]byte, i%2)...)
			for _, k := range requesters {
				answers.store("", k.address, amqp091.Publishing{Body: bodies[i]})
			}
		}
		time.Sleep(time.Second)
		for _, k := range requesters {
			k.resume()
			answers.store("", k.address, amqp091.Publishing{Body: []byte("last")})
			for i, want := range append(bodies, []byte("last")) {
				if d := receive(r, k.replies); !bytes.Equal(d.Body, want) {
					t.Fatalf("reply %d is %.4q", i, d.Body)
				}
			}
		}
		r.awaitCounts(r.Any().Registry().Queues[0].Metadata.Name, 0, 0)
		r.awaitEmptyPools()
	})
}

// Every confirmed reply arrives. The replies beyond the bound are refused, except in a transaction, and other
// requesters get theirs.
func TestRepliesBeyondTheBoundAreRefused(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const size = 1 << 20
		r := start(t, 3)
		stalled, other, answers := r.pausedRequester(0), r.pausedRequester(0), r.publisher(r.connect(1))
		other.resume()
		confirmed := 0
		for body := make([]byte, size); ; confirmed++ {
			confirm, err := answers.PublishWithDeferredConfirm("", stalled.address, false, false,
				amqp091.Publishing{MessageId: strconv.Itoa(confirmed), Body: body})
			if r.Check(err); !confirm.Wait() {
				break
			}
			if confirmed*size > 2*amqp.WaitingRepliesMax {
				t.Fatalf("%d replies are confirmed", confirmed)
			}
		}
		if confirmed*size < amqp.WaitingRepliesMax {
			t.Errorf("only %d replies are confirmed", confirmed)
		}
		answers.store("", other.address, amqp091.Publishing{})
		receive(r, other.replies)
		tx := r.transacted(r.connect(1))
		r.Check(tx.Publish("", stalled.address, false, false, amqp091.Publishing{MessageId: strconv.Itoa(confirmed)}))
		r.Check(tx.TxCommit())
		stalled.resume()
		for i := range confirmed + 1 {
			if id := receive(r, stalled.replies).MessageId; id != strconv.Itoa(i) {
				t.Fatalf("reply %d is %s", i, id)
			}
		}
		answers.store("", stalled.address, amqp091.Publishing{})
		receive(r, stalled.replies)
	})
}

// A node of an earlier release does not ask whether the requester is full. weida's own client stands in for it.
func TestRequesterFarBeyondTheBoundIsClosed(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		const replies = 17_000 // four times the bound of a small node, and more than its sockets take
		r := startWithPools(t, 1<<20)
		k, answers := r.pausedRequester(0), r.publisher(r.connect(0))
		for range 4 {
			answers.store("", k.address, amqp091.Publishing{Body: make([]byte, 200<<10)})
		}
		answers.store("", k.address, amqp091.Publishing{})
		queue := r.Any().Registry().Queues[0].Metadata.Name
		r.addClient(0, "operator", control.ClientSpec{Role: control.AdminRole})
		o := r.ClientOptions()
		o.Identity = r.Identity("operator")
		admin := r.Dial(o)
		var reply client.Message
		for d := range r.Each(admin.Peek(r.Ctx, queue, client.PeekOptions{})) {
			reply.Headers = d.Headers
		}
		p := r.Producer(admin, queue, client.ProducerOptions{Want: wire.Stored(wire.Written)})
		for range replies {
			r.Check(p.Send(r.Ctx, reply, func(client.Result) {}))
		}
		r.Until("the replies are dropped and counted", func() bool {
			return r.Nodes[0].Counters().AMQP.UnroutableDropped >= replies
		})
		k.resume()
		r.wantException(receive(r, k.closed), amqp091.ResourceError, "does not read")
	})
}

func TestReplyQueueBelongsToNoClient(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		viewer := r.connectTo(r.addClient(0, unique("viewer"), control.ClientSpec{Role: control.ViewerRole}))
		r.Check(errorOf(consumeReplies(r.channel(viewer), true)))
		if queues := r.Any().Registry().Queues; len(queues) != 0 {
			t.Fatalf("a viewer has caused the queues %+v", queues)
		}
		r.Check(errorOf(consumeReplies(r.channel(r.connect(0)), true)))
		queue := r.Any().Registry().Queues[0].Metadata.Name
		for _, pattern := range []string{"amq.*", "a*", "*", queue} {
			all := []string{pattern}
			conn := r.connectTo(r.addClient(0, unique("app"), control.ClientSpec{Admin: all, Consume: all, Publish: all}))
			r.wantException(errorOf(r.channel(conn).QueueDelete(queue, false, false, false)), 403, "")
			r.wantException(errorOf(r.channel(conn).QueuePurge(queue, false)), 403, "")
			r.wantException(errorOf(r.channel(conn).Consume(queue, "", true, false, false, false, nil)), 403, "")
			r.publisher(conn).wantException("", queue, amqp091.Publishing{}, 403, "")
		}
	})
}
