//go:build full

package amqptest

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

func TestExclusiveQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		owner := r.connect(1)
		q, err := declareExclusive(r, owner, "")
		if err != nil || !strings.HasPrefix(q.Name, "amq.gen-") {
			t.Fatalf("the queue is %+v, %v", q, err)
		}
		r.Check(errorOf(declareExclusive(r, owner, q.Name)))
		r.Check(errorOf(declarePassive(r, owner, q.Name)))
		for _, node := range []int{1, 0} {
			other := r.connect(node)
			for _, err := range []error{
				errorOf(declareExclusive(r, other, q.Name)),
				errorOf(declarePassive(r, other, q.Name)),
				r.channel(other).QueueBind(q.Name, "", "amq.fanout", false, nil),
				errorOf(r.channel(other).QueuePurge(q.Name, false)),
				errorOf(r.channel(other).QueueDelete(q.Name, false, false, false)),
			} {
				r.wantException(err, 405, "exclusive to another connection")
			}
		}
		if on := r.Queue(q.Name).Status.Placement; len(on) != 1 || on[0].Node != r.Nodes[1].Fingerprint().String() {
			t.Errorf("the queue is on %+v", on)
		}
		r.Check(owner.Close())
		r.AwaitGone(q.Name)
	})
}

func TestNumberOfTemporaryQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, func(c *broker.Config) { c.AMQP.TemporaryQueues = 2 })
		url := r.addClient(0, "app", control.ClientSpec{Admin: []string{"*"}})
		first, second := r.connectTo(url), r.connectTo(url)
		r.Check(errorOf(declareExclusive(r, first, "")))
		for range 2 { // a declare that matches does not count
			r.Check(errorOf(r.channel(second).QueueDeclare("auto", false, true, false, false, nil)))
		}
		r.wantException(errorOf(declareExclusive(r, second, "mine")), 506, "has 2 temporary queues")
		r.wantException(errorOf(declareDurable(r, second, "", nil)), 506, "amqp.temporaryQueues")
		r.Check(errorOf(declareDurable(r, second, "lasting", nil)))
		r.Check(errorOf(declareExclusive(r, r.connect(0), ""))) // another client
		r.Check(first.Close())
		r.Until("the closed connection's queue does not count", func() bool {
			return errorOf(declareExclusive(r, second, "mine")) == nil
		})
	})
}

// Each declare meets the queue at another point of its deletion.
func TestDeclareWhileExpiring(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		name, conn := unique("brief"), r.connect(0)
		for i := range 10 {
			r.Check(errorOf(declareDurable(r, conn, name, amqp091.Table{"x-expires": 1})))
			time.Sleep(time.Duration(i) * time.Millisecond)
		}
		r.AwaitGone(name)
	})
}

// A waiting Celery client cancels its consumer and declares its queue again every second.
func TestDeclareKeepsAutoDeleteQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		name, ch := unique("results"), r.channel(r.connect(0))
		expires := amqp091.Table{"x-expires": 86_400_000}
		r.Check(errorOf(ch.QueueDeclare(name, false, true, false, false, expires)))
		uid := r.Queue(name).Metadata.UID
		r.subscribe(ch, name)
		r.Check(ch.Cancel(name, false))
		for end := time.Now().Add(control.AutoDeleteAfter + time.Second); time.Now().Before(end); {
			r.Check(errorOf(ch.QueueDeclare(name, false, true, false, false, expires)))
			time.Sleep(100 * time.Millisecond)
		}
		if r.Queue(name).Metadata.UID != uid {
			t.Fatal("the queue was replaced")
		}
		r.AwaitGone(name)
	})
}
