package amqp

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// encode reverses decode. The error says why AMQP cannot carry the message unchanged.
func encode(sent driver.Sent, durable bool) (*goamqp.Message, error) {
	m := &goamqp.Message{
		Header:     &goamqp.MessageHeader{Durable: durable, Priority: defaultPriority},
		Properties: new(goamqp.MessageProperties),
	}
	if sent.ID != "" {
		m.Properties.MessageID = sent.ID
	}
	if err := encodeBody(m, sent.Body, sent.Headers.Get(headerBody)); err != nil {
		return nil, err
	}
	types, err := url.ParseQuery(sent.Headers.Get(headerTypes))
	if err != nil {
		return nil, fmt.Errorf("the header %s is not a URL query", headerTypes)
	}
	var (
		taken      []string // the fields of the properties section that a header has set
		properties = make(map[string]value)
	)
	for _, f := range driver.Unpack(sent.Headers) {
		if f.Name == headerBody || f.Name == headerTypes {
			continue
		}
		text, typ := string(f.Value), types.Get(f.Name)
		if typ == "" {
			typ = defaultType(text)
		}
		v, err := fromText(text, typ)
		if err != nil {
			return nil, fmt.Errorf("the header %.40q is not of the type %.20q that %s gives it", f.Name, typ, headerTypes)
		}
		if lower := strings.ToLower(f.Name); !slices.Contains(taken, lower) && setProperty(m.Header, m.Properties, lower, v) {
			taken = append(taken, lower)
			continue
		}
		if _, repeated := properties[f.Name]; repeated || !utf8.ValidString(f.Name) {
			return nil, fmt.Errorf("the header name %.40q occurs twice or is not UTF-8, which AMQP does not allow", f.Name)
		}
		properties[f.Name] = v
	}
	p, stored := m.Header.Priority, sent.Headers.Priority()
	if p > defaultPriority && (stored == p || stored == min(p, wire.PriorityMax)) { // lowered below cluster version 8
		delete(properties, wire.HeaderPriority) // a source has derived it from the field
	}
	m.ApplicationProperties = withoutPrefixes(properties)
	return m, nil
}

// withoutPrefixes removes prefixProperty from each name, unless another property has the resulting name.
func withoutPrefixes(properties map[string]value) map[string]value {
	if len(properties) == 0 {
		return nil
	}
	result := make(map[string]value, len(properties))
	for name, v := range properties {
		short := strings.TrimPrefix(name, prefixProperty)
		if _, taken := properties[short]; !taken {
			name = short
		}
		result[name] = v
	}
	return result
}

func encodeBody(m *goamqp.Message, body []byte, form string) error {
	ok := true
	switch lengths, isSections := strings.CutPrefix(form, bodySections); {
	case form == "":
		m.Data = [][]byte{body}
	case form == typeString || form == typeBinary || form == typeNull:
		v, err := fromText(string(body), form)
		m.Value, ok = v, err == nil
	case isSections:
		m.Data, ok = split(body, lengths)
	default:
		ok = false
	}
	if !ok {
		return fmt.Errorf("the header %s is %.40q, which does not describe the body", headerBody, form)
	}
	return nil
}

// split cuts a body into sections. It reports whether the comma-separated lengths add up to the body's.
func split(body []byte, lengths string) (sections [][]byte, ok bool) {
	for text := range strings.SplitSeq(lengths, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 || n > len(body) {
			return nil, false
		}
		sections, body = append(sections, body[:n]), body[n:]
	}
	return sections, len(body) == 0
}
