package messages

import (
	"encoding/base64"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"weida/broker/admin/httpapi"
	"weida/broker/wire/amqp/frame"
)

// The values of Get.AckMode.
const (
	ackRequeue    = "ack_requeue_true"
	ack           = "ack_requeue_false"
	rejectRequeue = "reject_requeue_true"
	reject        = "reject_requeue_false"
)

const (
	// countMax limits the messages of one request. They stay unsettled until its end.
	countMax = 1000
	// takingTime is how long a request goes on taking messages.
	takingTime = 10 * time.Second
)

// Get is the body of a request that gets messages.
type Get struct {
	Count    *number `json:"count"`
	AckMode  string  `json:"ackmode"`
	Encoding string  `json:"encoding"`
	Truncate *number `json:"truncate"`
}

// number may have quotes, as in RabbitMQ.
type number uint64

// UnmarshalJSON implements json.Unmarshaler.
func (n *number) UnmarshalJSON(text []byte) error {
	parsed, err := strconv.ParseUint(strings.Trim(string(text), `"`), 10, 64)
	*n = number(parsed)
	return err
}

// Check refuses a body that is not complete.
func (g *Get) Check() error {
	modes := []string{ackRequeue, ack, rejectRequeue, reject}
	switch {
	case g.Count == nil:
		return httpapi.Bad("the body needs count, ackmode and encoding")
	case !slices.Contains(modes, g.AckMode):
		return httpapi.Bad("ackmode is one of %s; not %s", strings.Join(modes, ", "), httpapi.Quoted(g.AckMode))
	case g.Encoding != "auto" && g.Encoding != "base64":
		return httpapi.Bad("encoding is auto or base64, not %s", httpapi.Quoted(g.Encoding))
	}
	return nil
}

type message struct {
	Size        uint64     `json:"payload_bytes"`
	Redelivered bool       `json:"redelivered"`
	Exchange    string     `json:"exchange"`
	RoutingKey  string     `json:"routing_key"`
	Count       uint32     `json:"message_count"`
	Properties  properties `json:"properties"`
	Payload     string     `json:"payload"`
	Encoding    string     `json:"payload_encoding"`

	tag uint64
}

// take returns the next message of a queue, or nil if it has none.
func (c *Connection) take(queue string, g *Get) (m *message, _ error) {
	answer, err := c.call(channel, &frame.BasicGet{Queue: queue})
	got, found := answer.(*frame.BasicGetOk)
	if !found {
		return m, err
	}
	keep := uint64(math.MaxUint64)
	if g.Truncate != nil {
		keep = uint64(*g.Truncate)
	}
	p, body, size, err := c.content(keep)
	m = &message{
		Size: size, Redelivered: got.Redelivered, Exchange: got.Exchange, RoutingKey: got.RoutingKey,
		Count: got.MessageCount, Payload: string(body), Encoding: "string", tag: got.DeliveryTag,
	}
	m.Properties.exchangeWith(&p)
	if g.Encoding == "base64" || !utf8.Valid(body) {
		m.Payload = base64.StdEncoding.EncodeToString(body)
		m.Encoding = "base64"
	}
	return m, err
}

// Get answers a request with the messages of a queue. It settles them only after it has sent them all, so a failure
// can repeat a message but not lose it. begun says that a part of the answer has been sent, also with an error.
func (c *Connection) Get(w http.ResponseWriter, queue string, g *Get) (begun bool, _ error) {
	if len(queue) > shortStringMax {
		return false, httpapi.Bad("the name of a queue may have %d bytes", shortStringMax)
	}
	w.Header().Set("Content-Type", "application/json")
	var last uint64
	separator, start := "[", time.Now()
	for n := number(0); n < min(*g.Count, countMax) && time.Since(start) < takingTime; n++ {
		m, err := c.take(queue, g)
		if err != nil {
			return begun, err
		}
		if m == nil {
			break
		}
		begun = true
		last = m.tag
		_, _ = io.WriteString(w, separator) // w keeps its first error
		if err := json.MarshalWrite(w, m, jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true)); err != nil {
			return true, err
		}
		separator = ","
	}
	if !begun {
		_, _ = io.WriteString(w, "[]\n") // an error means that the client has gone
		return true, nil
	}
	if _, err := io.WriteString(w, "]\n"); err != nil {
		return true, err
	}
	if err := http.NewResponseController(w).Flush(); err != nil {
		return true, err
	}
	return true, c.settle(last, g.AckMode)
}

// settle ends the deliveries up to a tag, and the connection.
func (c *Connection) settle(last uint64, mode string) error {
	switch mode {
	case ack:
		c.send(channel, &frame.BasicAck{DeliveryTag: last, Multiple: true})
	case reject, rejectRequeue:
		for tag := uint64(1); tag <= last; tag++ {
			c.send(channel, &frame.BasicReject{DeliveryTag: tag, Requeue: mode == rejectRequeue})
		}
	}
	return c.finish()
}
