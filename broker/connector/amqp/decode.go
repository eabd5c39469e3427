package amqp

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
	"weida/internal/lists"
)

// bodySections starts the value of headerBody for several data sections. Their lengths follow: data:3,5. The other
// values are typeString, typeBinary and typeNull, for an amqp-value section.
const bodySections = "data:"

// decode converts an AMQP message. The error says why weida cannot hold it unchanged.
func decode(m *goamqp.Message) (driver.Message, error) {
	if m.Format != 0 {
		return driver.Message{}, fmt.Errorf("the message has the format %#x, which is not AMQP's own", m.Format)
	}
	body, form, err := decodeBody(m)
	if err != nil {
		return driver.Message{}, err
	}
	var l fieldList
	l.addProperties(m)
	if form != "" {
		l.addText(headerBody, form)
	}
	l.addAnnotations(prefixAnnotation, m.Annotations)
	l.addAnnotations(prefixFooter, m.Footer)
	l.addApplicationProperties(m.ApplicationProperties)
	if l.err != nil {
		return driver.Message{Body: body}, l.err
	}
	if l.types != nil {
		l.addText(headerTypes, l.types.Encode())
	}
	headers, err := driver.Pack(l.fields)
	if err == nil && m.Header != nil && m.Header.Priority > defaultPriority { // weida has nothing below its default
		headers = driver.WithPriority(headers, m.Header.Priority)
	}
	return driver.Message{Body: body, Headers: headers}, err
}

// decodeBody returns the body, and the value of headerBody if it needs one.
func decodeBody(m *goamqp.Message) (body []byte, form string, err error) {
	switch {
	case len(m.Sequence) > 0:
		return nil, "", errors.New("the body is an amqp-sequence; only data sections, a string or binary can be stored")
	case len(m.Data) > 0 && m.Value != nil:
		return nil, "", errors.New("the body has both data and amqp-value sections")
	case len(m.Data) == 1:
		return m.Data[0], "", nil
	case len(m.Data) > 1:
		lengths := lists.Map(m.Data, func(section []byte) string { return strconv.Itoa(len(section)) })
		return bytes.Join(m.Data, nil), bodySections + strings.Join(lengths, ","), nil
	}
	text, typ, _ := toText(m.Value)
	if typ != typeString && typ != typeBinary && typ != typeNull {
		return nil, "", errors.New("the body is an amqp-value that is neither a string nor binary")
	}
	return []byte(text), typ, nil
}

// fieldList collects the headers of a received message.
type fieldList struct {
	fields []driver.Field
	types  url.Values
	err    error // about a value that has no text form
}

func (l *fieldList) addText(name, text string) {
	l.fields = append(l.fields, driver.Field{Name: name, Value: []byte(text)})
}

func (l *fieldList) add(name string, v value) {
	text, typ, ok := toText(v)
	if !ok {
		l.err = fmt.Errorf("the property %.40q is a list, map, array or described value", name)
		return
	}
	l.addText(name, text)
	if typ != defaultType(text) {
		if l.types == nil {
			l.types = make(url.Values)
		}
		l.types.Set(name, typ)
	}
}

func (l *fieldList) addApplicationProperties(properties map[string]value) {
	earlier := l.fields
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		v := properties[name]
		if isReserved(name, v) || slices.ContainsFunc(earlier, func(f driver.Field) bool { return f.Name == name }) {
			name = prefixProperty + name
		}
		l.add(name, v)
	}
}

// addAnnotations adds the annotations that have a simple value. Brokers write the others for their own use, such as
// RabbitMQ's history of a dead letter.
func (l *fieldList) addAnnotations(prefix string, annotations goamqp.Annotations) {
	if len(annotations) == 0 {
		return
	}
	simple := make(map[string]value, len(annotations))
	for key, v := range annotations {
		if _, _, ok := toText(v); ok {
			simple[fmt.Sprint(key)] = v
		}
	}
	// RabbitMQ adds these to every message. With the default exchange, they only repeat the queue's name.
	if exchange, ok := simple["x-exchange"].(string); ok && exchange == "" {
		delete(simple, "x-exchange")
		delete(simple, "x-routing-key")
	}
	delete(simple, "x-delivery-count")
	delete(simple, "x-acquired-count")
	for _, name := range slices.Sorted(maps.Keys(simple)) {
		l.add(prefix+name, simple[name])
	}
}
