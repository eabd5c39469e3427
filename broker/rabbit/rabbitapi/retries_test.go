//go:build full

package rabbitapi_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestPolicyCompletesTheRetriesOfADeclare(t *testing.T) {
	run(t, 1, func(r rig) {
		r.do(`PUT policies/%2F/retry {"pattern":"","definition":{"delayed-retry-type":"all","delayed-retry-min":800}}`)
		a := r.connect("root", "/")
		a.fill("type", 0, amqp091.Table{"x-delayed-retry-type": "all"})
		a.fill("min", 0, amqp091.Table{"x-delayed-retry-min": 200})
		for name, want := range map[string]int64{"type": 800, "min": 200} {
			if got := time.Duration(r.queueNamed(name).Spec.Delivery.FailedRetryDelay); got.Milliseconds() != want {
				r.T.Errorf("the queue %s has the delay %v, want %d ms", name, got, want)
			}
		}
	})
}
