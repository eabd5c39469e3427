//go:build system

package cluster

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// A worker misses the heartbeats of its node, and drops the connection. Its job has one attempt.
func TestWorkerThatGivesUpOnAPausedNodeUsesNoAttempt(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRigOn(t, testbed.Options{Bin: weida, AMQP: true}, make([]*powercut.Disk, 1))
	login, err := r.AddAMQPClient(r.ctx)
	r.must(err)
	r.apply("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 1}})
	r.fillNumbers("jobs", 1)
	x := r.nodes[0]
	conn, err := amqp091.DialConfig(x.AMQPURL(login), amqp091.Config{Heartbeat: 2 * time.Second})
	r.must(err)
	ch, err := conn.Channel()
	r.must(err)
	jobs, err := ch.Consume("jobs", "", false, false, false, false, nil)
	r.must(err)
	<-jobs
	r.must(x.Freeze())
	time.Sleep(3 * time.Second)
	<-jobs // it ends with the connection
	r.must(x.Thaw())
	r.awaitLive("jobs", "has its job again", func(live status.Live) bool { return live.Ready == 1 })
}

// The others elect a new control leader and create a queue. The message for it waits in the paused leader's socket.
func TestPausedControlLeaderRoutesToANewQueue(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRigOn(t, testbed.Options{Bin: weida, AMQP: true}, make([]*powercut.Disk, 3))
	login, err := r.AddAMQPClient(r.ctx)
	r.must(err)
	r.voters(3)
	r.healthy(hang)
	g, err := r.group(status.ControlName)
	r.must(err)
	channel := func(x *node) *amqp091.Channel {
		conn, err := amqp091.DialConfig(x.AMQPURL(login), amqp091.Config{Heartbeat: time.Minute})
		r.must(err)
		t.Cleanup(func() { _ = conn.Close() }) // the nodes may have stopped
		ch, err := conn.Channel()
		r.must(err)
		return ch
	}
	paused := r.named(g.Leader)
	publisher, subscriber := channel(paused), channel(r.others(paused)[0])
	r.must(publisher.Confirm(false))
	r.must(paused.Freeze())
	time.Sleep(4 * time.Second)
	r.must(errorOf(subscriber.QueueDeclare("replies", false, false, true, false, nil)))
	confirm, err := publisher.PublishWithDeferredConfirm("", "replies", false, false, amqp091.Publishing{})
	r.must(err)
	r.must(paused.Thaw())
	confirmed := confirm.Wait()
	if _, stored, err := subscriber.Get("replies", true); err != nil || (confirmed && !stored) {
		t.Errorf("the message is confirmed and not stored: %v", err)
	}
}
