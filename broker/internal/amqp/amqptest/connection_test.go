package amqptest

import (
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

func TestUnsupportedMethodsAreRefusedWithTheReason(t *testing.T) {
	r := single(t)
	r.Check(r.channel(r.connect(0)).Flow(true))
	r.wantException(r.channel(r.connect(0)).Tx(), amqp091.NotImplemented, "use publisher confirms")
	r.wantException(r.channel(r.connect(0)).Flow(false), amqp091.NotImplemented, "prefetch")
	r.wantException(r.connect(0).UpdateSecret("new", "renewal"), amqp091.NotImplemented, "tokens do not expire")
}
