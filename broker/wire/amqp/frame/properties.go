package frame

// Flags says which properties a message has.
type Flags uint16

// The flags of the properties.
const (
	HasContentType Flags = 1 << (15 - iota)
	HasContentEncoding
	HasHeaders
	HasDeliveryMode
	HasPriority
	HasCorrelationID
	HasReplyTo
	HasExpiration
	HasMessageID
	HasTimestamp
	HasType
	HasUserID
	HasAppID
	HasClusterID

	unknownFlags Flags = 3
)

// Properties are the properties of a message. A property is encoded if its flag is set or its value is not zero, so
// parsed properties are encoded to the same bytes.
type Properties struct {
	Flags           Flags
	ContentType     string
	ContentEncoding string
	Headers         Table
	DeliveryMode    uint8
	Priority        uint8
	CorrelationID   string
	ReplyTo         string
	Expiration      string
	MessageID       string
	Timestamp       uint64
	Type            string
	UserID          string
	AppID           string
	ClusterID       string
}

// ParseProperties decodes properties, beginning with their flags. The result does not refer to raw.
func ParseProperties(raw []byte) (Properties, error) {
	var p Properties
	c := codec{buf: raw, decoding: true}
	number(&c, &p.Flags, 2)
	if p.Flags&unknownFlags != 0 {
		c.fail("the flags %#04x name an unknown property", uint16(p.Flags))
	}
	p.fields(&c, p.Flags)
	return p, c.end("the properties")
}

// Append appends the encoded properties, beginning with their flags.
func (p *Properties) Append(b []byte) []byte {
	flags := p.Flags &^ unknownFlags
	for i, set := range [...]bool{
		p.ContentType != "", p.ContentEncoding != "", len(p.Headers) > 0, p.DeliveryMode != 0, p.Priority != 0,
		p.CorrelationID != "", p.ReplyTo != "", p.Expiration != "", p.MessageID != "", p.Timestamp != 0, p.Type != "",
		p.UserID != "", p.AppID != "", p.ClusterID != "",
	} {
		if set {
			flags |= HasContentType >> i
		}
	}
	c := codec{buf: b}
	number(&c, &flags, 2)
	p.fields(&c, flags)
	return c.buf
}

func (p *Properties) fields(c *codec, flags Flags) {
	if flags&HasContentType != 0 {
		c.shortString(&p.ContentType)
	}
	if flags&HasContentEncoding != 0 {
		c.shortString(&p.ContentEncoding)
	}
	if flags&HasHeaders != 0 {
		c.table(&p.Headers)
	}
	if flags&HasDeliveryMode != 0 {
		c.octet(&p.DeliveryMode)
	}
	if flags&HasPriority != 0 {
		c.octet(&p.Priority)
	}
	if flags&HasCorrelationID != 0 {
		c.shortString(&p.CorrelationID)
	}
	if flags&HasReplyTo != 0 {
		c.shortString(&p.ReplyTo)
	}
	if flags&HasExpiration != 0 {
		c.shortString(&p.Expiration)
	}
	if flags&HasMessageID != 0 {
		c.shortString(&p.MessageID)
	}
	if flags&HasTimestamp != 0 {
		c.longLong(&p.Timestamp)
	}
	if flags&HasType != 0 {
		c.shortString(&p.Type)
	}
	if flags&HasUserID != 0 {
		c.shortString(&p.UserID)
	}
	if flags&HasAppID != 0 {
		c.shortString(&p.AppID)
	}
	if flags&HasClusterID != 0 {
		c.shortString(&p.ClusterID)
	}
}
