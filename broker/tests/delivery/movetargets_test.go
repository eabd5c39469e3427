//go:build full

package delivery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// The headers in a target do not count as bodies. The dry run and the real run agree, and neither pushes a message out.
func TestMoveCountsOnlyATargetsBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 3)
		job := client.Message{Bytes: []byte("job"), Headers: wire.Headers{{Key: "trace", Value: strings.Repeat("a", 100)}}}
		for name, limit := range map[string]uint64{"short": 5, "exact": 9, "long": 1000} {
			spec := rig.On("n3")
			spec.Delivery.MaxLengthBytes = limit
			r.MakeQueue(name, spec)
			publishTo(r, name, job)
		}
		// transfer moves one message to a target, and redrives another one.
		sources := 0
		transfer := func(to string, fits bool) {
			sources++
			from := fmt.Sprint("from", sources)
			r.MakeQueue(from, rig.On("n1"))
			publishTo(r, from, job, job)
			ctx := adminclient.WithConsent(r.Ctx)
			for _, dry := range []bool{true, false} {
				_, moved := r.Admin(0).TakeSelection(ctx, from, to, status.Selection{Offsets: []uint64{0}}, dry)
				_, redriven := r.Admin(0).Redrive(ctx, from, adminclient.RedriveOptions{To: to, DryRun: dry})
				for _, err := range []error{moved, redriven} {
					if fits {
						r.Check(err)
					} else {
						wantRefusal(r, err, wire.QueueFull, "maximum length")
					}
				}
			}
			time.Sleep(time.Second) // a tick drops messages
			want := map[bool]uint64{true: 3, false: 1}[fits]
			if live, left := r.Live(to), r.Live(from).Ready; live.In != want || live.Ready != want || left != 3-want {
				t.Errorf("%s has %d of %d messages, and %d are left in the source", to, live.Ready, live.In, left)
			}
		}
		transfer("short", false)
		transfer("long", true)
		transfer("exact", true)
	})
}

func TestDeadLetterReachesTwoReplyAddresses(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
		})
		ch := rig.ShopChannel(c, 0, "guest:guest")
		c.Check(ch.ExchangeDeclare("delay", "fanout", true, false, false, false, nil))
		for name, args := range map[string]amqp091.Table{
			"requests": nil, "delay": {"x-message-ttl": 200, "x-dead-letter-exchange": ""},
		} {
			_, err := ch.QueueDeclare(name, true, false, false, false, args)
			c.Check(err)
		}
		c.Check(ch.QueueBind("delay", "", "delay", false, nil))
		requests, err := ch.Consume("requests", "", true, false, false, false, nil)
		c.Check(err)
		var replies [2]<-chan amqp091.Delivery
		var addresses [2]string
		for node := range replies {
			requester := rig.ShopChannel(c, node, "guest:guest")
			replies[node], err = requester.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
			c.Check(err)
			c.Check(requester.Publish("", "requests", false, false, amqp091.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
			addresses[node] = (<-requests).ReplyTo
		}
		wantReply := func(node int, want string) {
			t.Helper()
			got := "nothing"
			select {
			case d := <-replies[node]:
				got = d.MessageId
			case <-time.After(time.Minute):
			}
			if got != want {
				t.Fatalf("the requester %d got %s, want %s", node, got, want)
			}
		}

		toBoth := amqp091.Publishing{MessageId: "both", Headers: amqp091.Table{"CC": []any{addresses[1]}}}
		c.Check(ch.Publish("delay", addresses[0], false, false, toBoth))
		for node := range replies {
			wantReply(node, "both")
			wantReply(node, "nothing")
		}
		if live := c.Live("shop/delay"); live.Present() != 0 || live.DeadLetterTrouble != "" {
			t.Errorf("%d messages are left: %s", live.Present(), live.DeadLetterTrouble)
		}
	})
}
