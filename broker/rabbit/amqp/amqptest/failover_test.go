//go:build full

package amqptest

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// claim declares an exclusive queue.
func claim(ch *amqp091.Channel, name string) error {
	_, err := ch.QueueDeclare(name, false, false, true, false, nil)
	return err
}

// A worker names its exclusive queue after itself, and declares it again at the next node.
func TestExclusiveQueueIsTakenOver(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		old := r.connect(2)
		closed := old.NotifyClose(make(chan *amqp091.Error, 1))
		p := r.publisher(old)
		r.Check(claim(p.Channel, "worker"))
		p.store("", "worker", numbered(0))
		p.store("", "worker", numbered(1))
		r.wantException(claim(r.channel(r.connect(0)), "worker"), amqp091.ResourceLocked, "exclusive")

		network.Network.Set(relay.Faults{Cut: relay.Isolate(2, false)})
		next := r.publisher(r.connect(0))
		r.Check(claim(next.Channel, "worker"))
		next.store("", "worker", numbered(2))
		r.take(next.Channel, "worker", false, 2)

		network.Network.Set(relay.Faults{})
		r.wantException(receive(r, closed), amqp091.ConnectionForced, "deleted with 2 messages")
		node, err := r.Admin(2).Status(r.Ctx)
		if r.Check(err); node.Counters.AMQP.ExclusiveDiscarded != 2 {
			t.Errorf("%d discarded messages are counted", node.Counters.AMQP.ExclusiveDiscarded)
		}
	})
}

func TestExclusiveQueueIsTakenOverAtOnceAfterADeath(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		r.Check(claim(r.channel(r.connect(2)), "worker"))
		r.Check(network.Network.Kill(2))
		r.Check(claim(r.channel(r.connect(0)), "worker"))
	})
}

// Publishers go on without the exclusive queues of a node that is cut off, and their node then restarts. The clients
// that have missed a message learn of it, and the others stay connected.
func TestExclusiveQueueHasNoSilentGap(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		subscriber, requester, bystander := r.channel(r.connect(2)), r.channel(r.connect(2)), r.channel(r.connect(2))
		r.Check(claim(subscriber, "events"))
		r.Check(claim(bystander, "unused"))
		_, err := consumeReplies(requester, true)
		r.Check(err)
		r.Check(requester.Publish("", "unused", false, false, amqp091.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
		unused := r.subscribe(bystander, "unused")
		address := receive(r, unused).ReplyTo
		closed := []<-chan *amqp091.Error{closure(subscriber), closure(requester)}
		p := r.publisher(r.connect(0))
		p.store("", "events", numbered(0))

		network.Network.Set(relay.Faults{Cut: relay.Isolate(2, false)})
		for _, key := range []string{"events", address} { // the first is under way when the link fails
			confirm, err := p.PublishWithDeferredConfirm("", key, false, false, numbered(1))
			r.Check(err)
			p.await(confirm, true)
		}
		r.Restart(0)
		network.Network.Set(relay.Faults{})

		for _, c := range closed {
			r.wantException(receive(r, c), amqp091.ConnectionForced, "may have missed messages")
		}
		p = r.publisher(r.connect(0))
		p.store("", "unused", numbered(2))
		r.expect(unused, false, 2)

		requester = r.channel(r.connect(2))
		replies, err := consumeReplies(requester, true)
		r.Check(err)
		r.Check(requester.Publish("", "unused", false, false, amqp091.Publishing{ReplyTo: replyTo}))
		p.store("", receive(r, unused).ReplyTo, numbered(3))
		r.expect(replies, false, 3)
	})
}

// An admin's deletion is no reason to close the connection.
func TestDeletedExclusiveQueueKeepsItsConnection(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		name, ch := unique("deleted"), r.channel(r.connect(1))
		r.Check(claim(ch, name))
		_, err := r.Admin(0).Delete(r.Ctx, control.KindQueue, name, adminclient.DeleteOptions{})
		r.Check(err)
		r.AwaitGone(name)
		r.Check(claim(ch, name))
	})
}

// The new leader says of each message that the old one left unanswered whether it is stored.
func TestFullQueueLosesItsLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		r.MakeQueue("full", control.QueueSpec{Replicas: 3, Limits: control.QueueLimits{Messages: 1}})
		leader := network.Leader("full")
		p := r.publisher(r.connect((leader + 1) % 3))
		p.store("", "full", numbered(0))
		network.Network.Set(relay.Faults{Cut: relay.Isolate(leader, false)})
		p.await(p.begin("", "full", numbered(1)), false)
	})
}
