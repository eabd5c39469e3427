package amqp

import (
	"strconv"
	"strings"
	"time"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
	"weida/broker/wire/amqp/header"
)

// The headers for the fields of an AMQP message that the protocols do not have in common.
const (
	headerReplyToGroupID = "amqp-reply-to-group-id"
	headerGroupID        = "amqp-group-id"
	headerGroupSequence  = "amqp-group-sequence"
	headerCreationTime   = "amqp-creation-time"
	headerExpiryTime     = "amqp-absolute-expiry-time"
	headerTTL            = "amqp-ttl" // in milliseconds

	// A broker routes by to and authenticates user-id. A sink sends both as application properties.
	headerTo     = "amqp-to"
	headerUserID = header.UserID

	// headerBody describes a body that is not one data section.
	headerBody = "amqp-body"
	// headerTypes has the AMQP type of each value whose text does not imply it, as a URL query: count=int&sent=timestamp.
	headerTypes = "amqp-types"

	// prefixProperty marks an application property whose name would be taken for one of the headers above.
	prefixProperty = "amqp-property-"
	// A broker may act on annotations, so a sink sends these headers as application properties too.
	prefixAnnotation = "amqp-annotation-"
	prefixFooter     = "amqp-footer-"
)

// defaultPriority is the priority of a message that states none.
const defaultPriority = 4

// addProperties adds the fields of the header and properties sections. Those that describe one delivery are left out.
func (l *fieldList) addProperties(m *goamqp.Message) {
	if h := m.Header; h != nil {
		if h.Priority != defaultPriority {
			l.addText(header.Priority, strconv.Itoa(int(h.Priority)))
		}
		if h.TTL != 0 {
			l.addText(headerTTL, strconv.FormatInt(h.TTL.Milliseconds(), 10))
		}
	}
	p := m.Properties
	if p == nil {
		return
	}
	if p.MessageID != nil {
		l.add(driver.HeaderMessageID, p.MessageID)
	}
	if p.CorrelationID != nil {
		l.add(driver.HeaderCorrelationID, p.CorrelationID)
	}
	for _, f := range []struct {
		name string
		text *string
	}{
		{driver.HeaderKey, p.Subject},
		{driver.HeaderContentType, p.ContentType},
		{driver.HeaderContentEncoding, p.ContentEncoding},
		{header.ReplyTo, p.ReplyTo},
		{headerReplyToGroupID, p.ReplyToGroupID},
		{headerGroupID, p.GroupID},
		{headerTo, p.To},
	} {
		if f.text != nil {
			l.addText(f.name, *f.text)
		}
	}
	if p.GroupSequence != nil {
		l.addText(headerGroupSequence, strconv.FormatUint(uint64(*p.GroupSequence), 10))
	}
	if p.CreationTime != nil {
		l.addText(headerCreationTime, timestampText(*p.CreationTime))
	}
	if p.AbsoluteExpiryTime != nil {
		l.addText(headerExpiryTime, timestampText(*p.AbsoluteExpiryTime))
	}
	if len(p.UserID) > 0 {
		l.addText(headerUserID, string(p.UserID))
	}
}

// setProperty sets the field of the header or properties section that a header names. It returns false if there is no
// such field, or if the field cannot hold the value.
func setProperty(h *goamqp.MessageHeader, p *goamqp.MessageProperties, name string, v value) bool {
	switch name = strings.ToLower(name); name {
	case driver.HeaderMessageID:
		return isID(v) && set(&p.MessageID, v)
	case driver.HeaderCorrelationID:
		return isID(v) && set(&p.CorrelationID, v)
	}
	text, ok := v.(string)
	if !ok {
		return false
	}
	switch name {
	case driver.HeaderKey:
		return set(&p.Subject, &text)
	case driver.HeaderContentType:
		return isASCII(text) && set(&p.ContentType, &text)
	case driver.HeaderContentEncoding:
		return isASCII(text) && set(&p.ContentEncoding, &text)
	case header.ReplyTo:
		return set(&p.ReplyTo, &text)
	case headerReplyToGroupID:
		return set(&p.ReplyToGroupID, &text)
	case headerGroupID:
		return set(&p.GroupID, &text)
	case headerGroupSequence:
		n, err := parseUnsigned[uint32](text, 32)
		return err == nil && set(&p.GroupSequence, &n)
	case headerCreationTime:
		t, err := parseTimestamp(text)
		return err == nil && set(&p.CreationTime, &t)
	case headerExpiryTime:
		t, err := parseTimestamp(text)
		return err == nil && set(&p.AbsoluteExpiryTime, &t)
	case header.Priority:
		n, err := parseUnsigned[uint8](text, 8)
		return err == nil && set(&h.Priority, n)
	case headerTTL:
		n, err := parseUnsigned[uint32](text, 32)
		return err == nil && n > 0 && set(&h.TTL, time.Duration(n)*time.Millisecond)
	}
	return false
}

func set[T value](field *T, v T) bool {
	*field = v
	return true
}

// isID reports whether AMQP allows the value's type for a message-id.
func isID(v value) bool {
	switch v.(type) {
	case string, []byte, uint64, goamqp.UUID:
		return true
	}
	return false
}

// isReserved reports whether a sink would take this application property for something else.
func isReserved(name string, v value) bool {
	return name == headerBody || name == headerTypes || strings.HasPrefix(name, prefixProperty) ||
		setProperty(new(goamqp.MessageHeader), new(goamqp.MessageProperties), name, v)
}
