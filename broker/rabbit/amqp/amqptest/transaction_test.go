//go:build full

package amqptest

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/rabbit/amqp"
	"weida/fuzz/testbed/virtual"
)

func (r rig) transacted(conn *amqp091.Connection) *amqp091.Channel {
	r.T.Helper()
	ch := r.channel(conn)
	r.Check(ch.Tx())
	return ch
}

func (r rig) wantNothingStored(queue string) {
	r.T.Helper()
	if n := r.Live(queue).In; n > 0 {
		r.T.Errorf("%s has got %d messages", queue, n)
	}
}

func TestTransactionTakesEffectAtItsCommit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		replicated := control.QueueSpec{Replicas: 3}
		source, target := r.backlog(replicated, 1), r.queueForPublishing(replicated)
		ch := r.transacted(r.connect(0))
		job := r.take(ch, source, false, 0)
		for _, end := range []func() error{ch.TxRollback, ch.TxCommit} {
			r.Check(job.Ack(false))
			r.Check(ch.Publish("", target, false, false, amqp091.Publishing{Body: job.Body}))
			r.wantNoneReady(ch, target)
			r.awaitCounts(source, 0, 1)
			r.Check(end())
		}
		r.Stop(0)
		r.awaitCounts(source, 0, 0)
		r.awaitCounts(target, 1, 0)
	})
}

func TestFailedCommitAppliesNoAck(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		source := r.backlog(control.QueueSpec{}, 1)
		full := r.backlog(control.QueueSpec{Limits: control.QueueLimits{Messages: 1}}, 1)
		conn := r.connect(0)
		ch := r.transacted(conn)
		r.Check(r.take(ch, source, false, 0).Ack(false))
		r.Check(ch.Publish("", full, false, false, amqp091.Publishing{}))
		r.wantException(ch.TxCommit(), 406, "no ack was applied")
		r.awaitCounts(source, 1, 0)
		r.take(r.channel(conn), source, true, 0)
	})
}

func TestCommitNeedsThePermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.queueForPublishing(control.QueueSpec{})
		ch := r.transacted(r.connectTo(r.addClient(0, "app", control.ClientSpec{Publish: []string{queue}})))
		r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{}))
		r.Check(ch.Qos(1, 0, false))
		r.addClient(0, "app", control.ClientSpec{})
		r.wantException(ch.TxCommit(), 403, "publish")
		r.wantNothingStored(queue)
	})
}

func TestTransactionsHaveALimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn, queue := r.connect(0), r.queueForPublishing(control.QueueSpec{})
		m := amqp091.Publishing{Body: make([]byte, amqp.TransactionBytesMax/8)}
		for _, n := range []int{8, 7} { // the first transaction has returned its share
			ch := r.transacted(conn)
			closed := closure(ch)
			for range n {
				r.Check(ch.Publish("", queue, false, false, m))
			}
			if n == 8 {
				r.wantException(receive(r, closed), 406, "commit more often")
			} else {
				r.Check(ch.TxRollback())
			}
		}
		r.wantNothingStored(queue)
	})
}

func TestQueuesOfAMessageCountAgainstTheBudget(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const queues, messages, messageBytes, queueBytes = 40, 50, 1 << 10, 128
		r := start(t, 1)
		ch := r.transacted(r.connect(0))
		r.Check(ch.ExchangeDeclare("all", "fanout", true, false, false, false, nil))
		var last string
		for range queues {
			last = r.queueForPublishing(control.QueueSpec{Durability: control.Written})
			r.Check(ch.QueueBind(last, "", "all", false, nil))
		}
		for range messages {
			r.Check(ch.Publish("all", "", false, false, amqp091.Publishing{}))
		}
		r.Check(ch.Qos(1, 0, false))
		lists := float64(r.memory().Incoming.Used-messages*messageBytes) / (queues * queueBytes)
		if lists < 0.9 || lists > 1.1 {
			t.Errorf("the transaction counts %.1f lists of queues, want one", lists)
		}
		r.Check(ch.TxCommit())
		r.awaitCounts(last, messages, 0)
		r.awaitEmptyPools()
	})
}
