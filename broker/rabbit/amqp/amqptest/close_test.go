//go:build full

package amqptest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// A Celery worker has further connections for its events and results, and gives up its jobs if one of them closes.
func TestStoppingNodeKeepsPublishersUntilTheLastAck(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		jobs, results := r.backlog(control.QueueSpec{}, 1), r.backlog(control.QueueSpec{}, 0)
		job := r.expect(r.subscribe(r.channel(r.connect(0)), jobs), false, 0)
		publishing := r.connect(0)
		publisher, publisherClosed := r.publisher(publishing), closure(r.channel(publishing))
		idleWorker := r.channel(r.connect(0))
		idleWorkerClosed := closure(idleWorker)
		r.subscribe(idleWorker, jobs)

		node := r.Nodes[0]
		r.Nodes[0] = nil
		stopped := make(chan error, 1)
		go func() { stopped <- node.Close() }()
		r.wantException(receive(r, idleWorkerClosed), amqp091.ConnectionForced, "stopping")
		for range 10 {
			publisher.store("", results, amqp091.Publishing{})
		}
		r.Check(job.Ack(false))
		r.wantException(receive(r, publisherClosed), amqp091.ConnectionForced, "stopping")
		r.Check(receive(r, stopped))
	})
}

// If pika reads a confirm together with connection.close, it reports only the close.
func TestStoppingNodePausesAfterItsLastConfirm(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue, conn := r.backlog(control.QueueSpec{}, 0), r.connect(0)
		closed := closure(r.channel(conn))
		r.publisher(conn).store("", queue, amqp091.Publishing{})
		confirmedAt := time.Now()

		node := r.Nodes[0]
		r.Nodes[0] = nil
		stopped := make(chan error, 1)
		go func() { stopped <- node.Close() }()
		r.wantException(receive(r, closed), amqp091.ConnectionForced, "stopping")
		if pause := time.Since(confirmedAt); pause < 90*time.Millisecond {
			t.Errorf("the close came %v after the confirm", pause)
		}
		r.Check(receive(r, stopped))
	})
}
