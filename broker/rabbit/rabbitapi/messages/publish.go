package messages

import (
	"encoding/base64"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"weida/broker/admin/httpapi"
	"weida/broker/wire/amqp/frame"
)

// Publish is the body of a request that publishes a message.
type Publish struct {
	RoutingKey *string        `json:"routing_key"`
	Properties jsontext.Value `json:"properties"`
	Payload    *string        `json:"payload"`
	Encoding   string         `json:"payload_encoding"`
}

// Frames returns the frames that publish the message to an exchange, and its routing keys.
func (p *Publish) Frames(exchange string) (_ []byte, keys []string, _ error) {
	if p.RoutingKey == nil || p.Payload == nil || p.Properties == nil {
		return nil, nil, httpapi.Bad("the body needs routing_key, properties, payload and payload_encoding")
	}
	body := []byte(*p.Payload)
	switch p.Encoding {
	case "string":
	case "base64":
		var err error
		if body, err = base64.StdEncoding.DecodeString(*p.Payload); err != nil {
			return nil, nil, httpapi.Bad("the payload is not base64: %v", err)
		}
	default:
		return nil, nil, httpapi.Bad("payload_encoding is string or base64, not %s", httpapi.Quoted(p.Encoding))
	}
	props, err := readProperties(p.Properties)
	if err != nil {
		return nil, nil, err
	}
	if max(len(*p.RoutingKey), len(exchange)) > shortStringMax {
		return nil, nil, httpapi.Bad("the routing key and the exchange may have %d bytes each", shortStringMax)
	}
	method := &frame.BasicPublish{Exchange: exchange, RoutingKey: *p.RoutingKey, Mandatory: true}
	b := frame.AppendMethod(nil, channel, method)
	b = frame.AppendHeader(b, channel, uint64(len(body)), props.Append(nil))
	return frame.AppendBody(b, channel, body, frame.MaxSize), append(furtherKeys(props.Headers), *p.RoutingKey), nil
}

// furtherKeys returns the routing keys in the headers CC and BCC. The listener refuses an invalid header.
func furtherKeys(headers frame.Table) (keys []string) {
	for _, name := range [...]string{"CC", "BCC"} {
		v, _ := headers.Get(name)
		items, _ := v.Array()
		for _, item := range items {
			if key, isText := item.Text(); isText {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

func readProperties(text jsontext.Value) (p frame.Properties, _ error) {
	const propertiesMax = frame.MaxSize - frame.HeaderOverhead
	if len(text) > propertiesMax {
		return p, httpapi.Bad("the properties may have %d bytes", propertiesMax)
	}
	var stated properties
	if err := json.Unmarshal(text, &stated); err != nil && string(text) != "[]" {
		return p, httpapi.Bad("the properties cannot be read: %.200s", err.Error())
	}
	if !stated.exchangeWith(&p) {
		return p, httpapi.Bad("a property other than the headers may have %d bytes", shortStringMax)
	}
	return p, nil
}

// Publish sends the frames of a message and waits for its confirm. It reports whether a queue has got the message.
func (c *Connection) Publish(frames []byte) (routed bool, _ error) {
	if _, err := c.call(channel, &frame.ConfirmSelect{}); err != nil {
		return false, err
	}
	var sending sync.WaitGroup
	sending.Go(func() { c.write(frames) }) // the node may refuse the message before it has read all of it
	defer sending.Wait()
	defer c.Close()
	for routed = true; ; {
		m, err := c.next()
		switch m.(type) {
		case *frame.BasicAck:
			_ = c.finish() // the message is stored in any case
			return routed, nil
		case *frame.BasicNack:
			return false, httpapi.Bad("a queue has refused the message; check its limits")
		case *frame.BasicReturn:
			routed = false
			_, _, _, err = c.content(0)
		}
		if err != nil {
			return false, err
		}
	}
}
