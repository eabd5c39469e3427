package rabbitmq

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// checkFrameSize returns why a message's properties do not fit one frame, or nil. RabbitMQ would close the connection
// at each attempt to send them.
func checkFrameSize(p *amqp.Publishing, frameMax int) error {
	const framing, fixedFields = 8, 14 + 1 + 1 + 8 // the second has the delivery mode, the priority and the timestamp
	size := framing + fixedFields + valueSize(p.Headers)
	for _, text := range []string{
		p.ContentType, p.ContentEncoding, p.CorrelationId, p.ReplyTo, p.MessageId, p.Type, p.AppId,
	} {
		size += 1 + len(text)
	}
	if frameMax > 0 && size > frameMax {
		return fmt.Errorf("the headers need a frame of %d bytes, and the connection's frame_max is %d", size, frameMax)
	}
	return nil
}

// valueSize returns the bytes of an encoded value of a table, without its type.
func valueSize(value any) int {
	size := 4 // the length of a string, an array or a table
	switch v := value.(type) {
	case string:
		return size + len(v)
	case []byte:
		return size + len(v)
	case []any:
		for _, item := range v {
			size += 1 + valueSize(item)
		}
		return size
	case amqp.Table:
		for name, item := range v {
			size += 1 + len(name) + 1 + valueSize(item)
		}
		return size
	case nil:
		return 0
	case bool, int8, uint8:
		return 1
	case int16, uint16:
		return 2
	case int32, uint32, float32:
		return 4
	}
	return 8
}
