package rabbitmq

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
)

// inertPrefix is what a sink puts before the name of a header that RabbitMQ would act on. A source removes it.
const inertPrefix = "weida-header-"

// deliveryHeaders describe one delivery by a quorum queue, not the message.
var deliveryHeaders = []string{"x-delivery-count", "x-acquired-count"}

// steers reports whether RabbitMQ or a common plugin reads or replaces a header, or the name already has inertPrefix.
func steers(name string) bool {
	name = strings.ToLower(name)
	switch name {
	case "cc", "bcc", "x-cc", "x-death", "x-delay", "x-deduplication-header", "x-cache-ttl", "x-exchange", "x-routing-key",
		"x-received-from", "x-shovelled", "x-stream-filter-value", offsetName:
		return true
	}
	return slices.Contains(deliveryHeaders, name) || strings.HasPrefix(name, "x-amqp-1.0-") ||
		strings.HasPrefix(name, "x-basic-") || strings.HasPrefix(name, inertPrefix)
}

// receivedFromQueue also gives the message its priority. A stream has no priorities.
func receivedFromQueue(d *amqp.Delivery) driver.Received {
	for _, name := range deliveryHeaders {
		delete(d.Headers, name)
	}
	if d.Headers[wire.HeaderPriority] == strconv.Itoa(int(d.Priority)) { // a sink has set the property from the header
		d.Priority = 0
	}
	m := received(d)
	m.Headers = driver.WithPriority(m.Headers, d.Priority)
	return m
}

func received(d *amqp.Delivery) driver.Received {
	fields := make([]driver.Field, 0, 4+len(d.Headers))
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, driver.Field{Name: name, Value: []byte(value)})
		}
	}
	if _, ok := d.Headers[driver.HeaderKey]; !ok {
		add(driver.HeaderKey, d.RoutingKey)
	}
	add(driver.HeaderContentType, d.ContentType)
	add(driver.HeaderContentEncoding, d.ContentEncoding)
	add(driver.HeaderMessageID, d.MessageId)
	add(driver.HeaderCorrelationID, d.CorrelationId)
	add(header.ReplyTo, d.ReplyTo)
	add(header.Type, d.Type)
	add(header.AppID, d.AppId)
	add(header.Expiration, d.Expiration)
	add(header.UserID, d.UserId)
	if !d.Timestamp.IsZero() {
		add(header.Timestamp, d.Timestamp.UTC().Format(time.RFC3339))
	}
	if d.Priority != 0 {
		add(header.Priority, strconv.Itoa(int(d.Priority)))
	}
	for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
		original := name
		if rest, ok := strings.CutPrefix(name, inertPrefix); ok && steers(rest) {
			original = rest
		}
		for _, value := range texts(d.Headers, name) {
			fields = append(fields, driver.Field{Name: original, Value: value})
		}
	}
	var tooLong error
	if _, stated := d.Headers[header.GroupEntry]; stated { // it wins over an entry with the name of weida's header
		fields = slices.DeleteFunc(fields, func(f driver.Field) bool { return f.Name == wire.HeaderGroup })
		group := bytes.Join(texts(d.Headers, header.GroupEntry), []byte(","))
		if add(wire.HeaderGroup, string(group)); len(group) > wire.GroupMax {
			tooLong = fmt.Errorf("the header %s has %d bytes; at most %d are allowed", header.GroupEntry, len(group),
				wire.GroupMax)
		}
	}
	m := driver.Received{Message: driver.Message{Body: d.Body}, Tag: d.DeliveryTag}
	if m.Headers, m.Unfit = driver.Pack(fields); m.Unfit == nil {
		m.Headers, m.Unfit = withTypes(m.Headers, d.Headers), tooLong
	}
	return m
}

// texts converts one entry of a table. An array of several strings is a repeated header; other arrays and tables
// become JSON.
func texts(table amqp.Table, name string) [][]byte {
	var text []byte
	switch v := table[name].(type) {
	case nil:
	case string:
		text = []byte(v)
	case []byte:
		text = v
	case time.Time:
		text = v.UTC().AppendFormat(nil, time.RFC3339)
	case amqp.Decimal:
		text = fmt.Appendf(nil, "%de-%d", v.Value, v.Scale)
	case []any, amqp.Table:
		if list := stringsOf(table, name); len(list) > 1 {
			return list
		}
		var err error
		if text, err = json.Marshal(v); err != nil { // JSON has no NaN
			text = fmt.Append(nil, v)
		}
	default:
		text = fmt.Append(nil, v)
	}
	return [][]byte{text}
}

// stringsOf returns the elements of an entry that is an array of strings, or nil.
func stringsOf(table amqp.Table, name string) (list [][]byte) {
	array, _ := table[name].([]any)
	for _, element := range array {
		switch v := element.(type) {
		case string:
			list = append(list, []byte(v))
		case []byte:
			list = append(list, v)
		default:
			return nil
		}
	}
	return list
}

// publishing returns the routing key and the AMQP form of a message. An error means that the message is unfit.
func (r *remote) publishing(m driver.Sent) (key string, p amqp.Publishing, err error) {
	key, p = r.routingKey, amqp.Publishing{Body: m.Body, DeliveryMode: amqp.Persistent, Priority: m.Headers.Priority()}
	hasKey := false
	for _, f := range driver.Unpack(m.Headers) {
		if f.Name == driver.HeaderKey && r.messageKey && !hasKey {
			if hasKey = true; !isShort(f.Value) {
				return "", p, fmt.Errorf("a routing key must be at most 255 bytes of UTF-8; the key has %d bytes", len(f.Value))
			}
			key = string(f.Value)
			continue
		}
		if f.Name == wire.HeaderAMQPProperties || setProperty(&p, f) {
			continue
		}
		if steers(f.Name) {
			f.Name = inertPrefix + f.Name
		}
		if !isShort([]byte(f.Name)) {
			return "", p, fmt.Errorf("a header name must be at most 255 bytes of UTF-8; one has %d bytes", len(f.Name))
		}
		addHeader(&p, f)
	}
	restoreTypes(p.Headers, m.Headers.Get(wire.HeaderAMQPProperties))
	// Other brokers carry these as headers, often with capitals. Such a header stays, and also sets the property.
	for _, name := range []string{driver.HeaderContentType, driver.HeaderContentEncoding} {
		setProperty(&p, driver.Field{Name: name, Value: []byte(m.Headers.Get(name))})
	}
	if _, ok := p.Headers[driver.HeaderMessageID]; !ok && p.MessageId == "" {
		p.MessageId = m.ID[max(0, len(m.ID)-shortMax):]
	}
	return key, p, nil
}

func isShort(text []byte) bool { return len(text) <= shortMax && utf8.Valid(text) }

// setProperty stores a field in its AMQP property, if it has one that is unset and can hold the value. The priority,
// the expiration and the user id stay in the header table, as they would reorder, expire or refuse the message.
func setProperty(p *amqp.Publishing, f driver.Field) bool {
	var property *string
	switch f.Name {
	case driver.HeaderContentType:
		property = &p.ContentType
	case driver.HeaderContentEncoding:
		property = &p.ContentEncoding
	case driver.HeaderMessageID:
		property = &p.MessageId
	case driver.HeaderCorrelationID:
		property = &p.CorrelationId
	case header.Type:
		property = &p.Type
	case header.AppID:
		property = &p.AppId
	case header.ReplyTo:
		if string(f.Value) == "amq.rabbitmq.reply-to" { // RabbitMQ would close the channel
			return false
		}
		property = &p.ReplyTo
	case header.Timestamp:
		t, err := time.Parse(time.RFC3339, string(f.Value))
		if err != nil || t.Unix() < 0 || t.UTC().Format(time.RFC3339) != string(f.Value) || !p.Timestamp.IsZero() {
			return false
		}
		p.Timestamp = t
		return true
	}
	if property == nil || *property != "" || len(f.Value) == 0 || !isShort(f.Value) {
		return false
	}
	*property = string(f.Value)
	return true
}

// addHeader adds a field to the header table. A repeated name becomes an array.
func addHeader(p *amqp.Publishing, f driver.Field) {
	if p.Headers == nil {
		p.Headers = amqp.Table{}
	}
	switch earlier := p.Headers[f.Name].(type) {
	case nil:
		p.Headers[f.Name] = string(f.Value)
	case []any:
		p.Headers[f.Name] = append(earlier, string(f.Value))
	default:
		p.Headers[f.Name] = []any{earlier, string(f.Value)}
	}
}
