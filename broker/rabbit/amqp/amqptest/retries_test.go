//go:build full

package amqptest

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

func retryArguments(typ string) amqp091.Table {
	return amqp091.Table{
		"x-queue-type": "quorum", "x-delivery-limit": 3,
		"x-delayed-retry-type": typ, "x-delayed-retry-min": 1000, "x-delayed-retry-max": 2500,
	}
}

// The delays are those of RabbitMQ 4.3. Only a reject counts toward the limit, and toward the next delay.
func TestDelayedRetries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		steps := []string{"nack", "reject", "recover", "reject", "nack", "reject"}
		for typ, want := range map[string][]int64{ // in half seconds
			"all": {2, 2, 2, 4, 4, 5}, "failed": {0, 2, 0, 4, 0, 5}, "returned": {2, 0, 2, 0, 4, 0},
		} {
			r.Check(errorOf(declareDurable(r, conn, typ, retryArguments(typ))))
			r.store(typ, []byte("0"))
			ch := r.channel(conn)
			deliveries := r.subscribe(ch, typ)
			d := r.expect(deliveries, false, 0)
			var got []int64
			for _, step := range steps {
				began := time.Now()
				switch step {
				case "nack":
					r.Check(d.Nack(false, true))
				case "reject":
					r.Check(d.Reject(true))
				default:
					r.Check(ch.Recover(true)) //nolint:staticcheck // applications call it
				}
				d = r.expect(deliveries, true, 0)
				got = append(got, time.Since(began).Milliseconds()/500)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: the delays after %v are %v half seconds, want %v", typ, steps, got, want)
			}
			r.Check(d.Reject(true))
			r.awaitCounts(typ, 0, 0)
			if n := r.Live(typ); n.Delayed != 0 {
				t.Errorf("%s: the message has outlived its limit: %+v", typ, n)
			}
		}
	})
}

func TestDeclareOfDelayedRetries(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		r.wantException(errorOf(declareDurable(r, conn, "new", retryArguments("always"))), 406, "failed, returned")
		for part, value := range map[string]any{"from 1": 0, "an integer": "1000"} {
			arguments := retryArguments("all")
			arguments["x-delayed-retry-min"] = value
			r.wantException(errorOf(declareDurable(r, conn, "new", arguments)), 406, part)
		}
		typeAlone := amqp091.Table{"x-delayed-retry-type": "all"}
		r.Check(errorOf(declareDurable(r, conn, "for-a-policy", typeAlone)))

		r.MakeQueue("earlier", control.QueueSpec{
			Delivery: control.DeliveryPolicy{MaxAttempts: 4}, IgnoredArguments: "x-delayed-retry-type=always",
		})
		r.Check(errorOf(declareDurable(r, conn, "earlier", retryArguments("always"))))
		r.Check(errorOf(declareDurable(r, conn, "earlier", retryArguments("all"))))

		r.MakeQueue("ignored", control.QueueSpec{
			Delivery:         control.DeliveryPolicy{MaxAttempts: 4},
			IgnoredArguments: "x-delayed-retry-type=all, x-delayed-retry-min=1000",
		})
		r.Check(errorOf(declareDurable(r, conn, "ignored", retryArguments("all"))))
		for _, q := range r.Any().Registry().Queues {
			delays, ignored := q.Spec.Delivery.FailedRetryDelay != 0, q.Spec.IgnoredArguments != ""
			if want := q.Metadata.Name == "ignored"; delays != want || ignored == want {
				t.Errorf("%s has the spec %+v", q.Metadata.Name, q.Spec)
			}
		}
	})
}
