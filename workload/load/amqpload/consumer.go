package amqpload

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/rabbitmq/amqp091-go"

	"weida/internal/host/wait"
	"weida/workload/load"
)

const (
	consumerTag = "worker"
	// prefetch limits the unacknowledged deliveries of a consumer. It is close to the largest backlog of a pass.
	prefetch = 2000
)

// consumer reads one queue on its own channel, with manual acknowledgements. One acknowledgement covers all deliveries
// that were read while the previous one was being sent.
type consumer struct {
	channel *amqp091.Channel
	read    atomic.Uint64 // the tag of the last delivery that was read; a channel counts its deliveries from 1
	unacked chan struct{} // signals that read has risen
	closing atomic.Bool
}

// openConsumer starts a consumer. Every body must have the given size.
func openConsumer(conn Opener, queue string, size int, e load.Events) (*consumer, error) {
	channel, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	if err := channel.Qos(prefetch, 0, false); err != nil {
		return nil, errors.Join(err, channel.Close())
	}
	deliveries, err := channel.Consume(queue, consumerTag, false, false, false, false, nil)
	if err != nil {
		return nil, errors.Join(err, channel.Close())
	}
	k := &consumer{channel: channel, unacked: make(chan struct{}, 1)}
	report := func(err error) {
		if err != nil && !k.closing.Load() {
			e.Failed(fmt.Errorf("consume %s: %w", queue, err))
		}
	}
	go func() { report(k.receive(deliveries, size)) }()
	go func() { report(k.acknowledge(e.Settled)) }()
	return k, nil
}

func (k *consumer) receive(deliveries <-chan amqp091.Delivery, size int) error {
	defer close(k.unacked)
	for d := range deliveries {
		if d.Redelivered {
			return errors.New("a message was delivered twice")
		}
		if len(d.Body) != size {
			return fmt.Errorf("a body has %d bytes, want %d", len(d.Body), size)
		}
		k.read.Store(d.DeliveryTag)
		wait.Notify(k.unacked)
	}
	return errors.New("the broker ended the consumer")
}

// acknowledge calls settled once for each message that it has acknowledged.
func (k *consumer) acknowledge(settled func()) error {
	var acked uint64
	for range k.unacked {
		read := k.read.Load()
		if read == acked {
			continue
		}
		if err := k.channel.Ack(read, true); err != nil {
			return err
		}
		for ; acked < read; acked++ {
			settled()
		}
	}
	return nil
}

// close cancels the consumer before it closes the channel, so that the broker applies the acknowledgements that it
// still holds.
func (k *consumer) close() error {
	k.closing.Store(true)
	return errors.Join(k.channel.Cancel(consumerTag, false), k.channel.Close())
}
