//go:build system

package differential

import (
	"fmt"
	"testing"

	"weida/broker/wire/amqp/frame"
)

// checkRefusals compares the answers to the methods that end a connection. A sequence could not go on after them.
func (c *comparison) checkRefusals(t *testing.T) {
	for _, m := range []frame.Method{
		&frame.BasicPublish{Immediate: true}, &frame.BasicQos{PrefetchSize: 1}, &frame.ChannelFlow{}, &frame.BasicRecover{},
	} {
		if want, got := answerTo(c.rabbit, m), answerTo(c.weida, m); got != want {
			t.Errorf("RabbitMQ answers %T%+v with %s, and weida with %s", m, m, want, got)
		}
	}
}

func answerTo(addr string, m frame.Method) string {
	c := connect(addr, "/")
	defer c.socket.Close()
	if publish, ok := m.(*frame.BasicPublish); ok {
		c.open(1).publish(publish, &frame.Properties{}, "")
	} else {
		c.open(1).send(m)
	}
	_, reply := c.next()
	if closed, ok := reply.(*frame.ConnectionClose); ok {
		return fmt.Sprint("connection.close ", closed.ReplyCode)
	}
	return fmt.Sprintf("%T", reply)
}
