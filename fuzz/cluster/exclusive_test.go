//go:build system

package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// The node of an exclusive queue is killed and starts at once. The queue then counts as unbound: every message to its
// exchange is confirmed, whatever its size and protocol, and the lasting queue has each once.
func TestQuickRestartOfASubscribersNode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRigOn(t, testbed.Options{Bin: weida, AMQP: true}, make([]*powercut.Disk, 3))
	login, err := r.AddAMQPClient(r.ctx)
	r.must(err)
	channel := func(x *node) (ch *amqp091.Channel) {
		r.within(hang, "a client connects to "+x.Name, func() error {
			conn, err := amqp091.Dial(x.AMQPURL(login))
			if err == nil {
				t.Cleanup(func() { _ = conn.Close() }) // its node may have been killed
				ch, err = conn.Channel()
			}
			return err
		})
		return ch
	}
	r.apply("lasting", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{r.nodes[0].Name}}})
	subscriber := channel(r.nodes[2])
	r.must(subscriber.ExchangeDeclare("events", "fanout", true, false, false, false, nil))
	r.must(errorOf(subscriber.QueueDeclare("own", false, false, true, false, nil)))
	r.must(errors.Join(subscriber.QueueBind("own", "", "events", false, nil),
		subscriber.QueueBind("lasting", "", "events", false, nil)))

	var confirmed atomic.Uint64
	repeat := func(publish func() error) func(context.Context) {
		return func(ctx context.Context) {
			for ; ctx.Err() == nil; testbed.Sleep(ctx, 50*time.Millisecond) {
				if err := publish(); err != nil {
					t.Error(err)
					return
				}
				confirmed.Add(1)
			}
		}
	}
	overAMQP := func(size int) func() error {
		ch := channel(r.nodes[0])
		r.must(ch.Confirm(false))
		return func() error {
			confirm, err := ch.PublishWithDeferredConfirm("events", "", false, false,
				amqp091.Publishing{Body: make([]byte, size)})
			if err == nil && !confirm.Wait() {
				err = fmt.Errorf("a body of %d bytes got no ack", size)
			}
			return err
		}
	}
	o := r.ClientOptions()
	o.Addrs = o.Addrs[:1]
	c, err := client.Dial(r.ctx, o)
	r.must(err)
	defer c.Close()
	var p *client.Producer
	r.within(hang, "the first node knows the exchange", func() (err error) {
		p, err = c.ExchangeProducer(r.ctx, "events", client.ProducerOptions{Want: wire.Stored(wire.Written)})
		return err
	})
	stop := r.background(repeat(overAMQP(10)), repeat(overAMQP(300<<10)), repeat(func() error {
		result, err := p.Publish(r.ctx, client.Message{Bytes: []byte("native")})
		if err == nil && result.Outcome != client.OK {
			err = fmt.Errorf("a native message ended as %v: %w", result.Outcome, result.Err)
		}
		return err
	}))
	r.awaitLive("own", "has copies", func(live status.Live) bool { return live.In > 6 })
	r.kill(r.nodes[2])
	r.start(r.nodes[2])
	before := confirmed.Load()
	r.awaitLive("lasting", "gets more", func(live status.Live) bool { return live.In > before+20 || t.Failed() })
	stop()
	r.awaitLive("lasting", "has each once", func(live status.Live) bool {
		return live.In == confirmed.Load() || t.Failed()
	})
}
