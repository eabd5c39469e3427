package messages

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"weida/broker/wire/amqp/frame"
	"weida/internal/lists"
	"weida/internal/text/input/document"
)

// shortStringMax limits a property, a routing key and the name of a header, in bytes.
const shortStringMax = math.MaxUint8

// properties is the JSON of a message's properties. An absent one is nil.
type properties struct {
	ContentType     *string `json:"content_type,omitzero"`
	ContentEncoding *string `json:"content_encoding,omitzero"`
	Headers         *table  `json:"headers,omitzero"`
	DeliveryMode    *uint8  `json:"delivery_mode,omitzero"`
	Priority        *uint8  `json:"priority,omitzero"`
	CorrelationID   *string `json:"correlation_id,omitzero"`
	ReplyTo         *string `json:"reply_to,omitzero"`
	Expiration      *string `json:"expiration,omitzero"`
	MessageID       *string `json:"message_id,omitzero"`
	Timestamp       *uint64 `json:"timestamp,omitzero"`
	Type            *string `json:"type,omitzero"`
	UserID          *string `json:"user_id,omitzero"`
	AppID           *string `json:"app_id,omitzero"`
	ClusterID       *string `json:"cluster_id,omitzero"`
}

// exchangeWith gives each side the properties that only the other has. It reports whether all texts are short enough.
func (p *properties) exchangeWith(f *frame.Properties) (fits bool) {
	fits = true
	text := func(flag frame.Flags, optional **string, value *string) {
		share(f, flag, optional, value)
		fits = fits && len(*value) <= shortStringMax
	}
	text(frame.HasContentType, &p.ContentType, &f.ContentType)
	text(frame.HasContentEncoding, &p.ContentEncoding, &f.ContentEncoding)
	share(f, frame.HasHeaders, &p.Headers, (*table)(&f.Headers))
	share(f, frame.HasDeliveryMode, &p.DeliveryMode, &f.DeliveryMode)
	share(f, frame.HasPriority, &p.Priority, &f.Priority)
	text(frame.HasCorrelationID, &p.CorrelationID, &f.CorrelationID)
	text(frame.HasReplyTo, &p.ReplyTo, &f.ReplyTo)
	text(frame.HasExpiration, &p.Expiration, &f.Expiration)
	text(frame.HasMessageID, &p.MessageID, &f.MessageID)
	share(f, frame.HasTimestamp, &p.Timestamp, &f.Timestamp)
	text(frame.HasType, &p.Type, &f.Type)
	text(frame.HasUserID, &p.UserID, &f.UserID)
	text(frame.HasAppID, &p.AppID, &f.AppID)
	text(frame.HasClusterID, &p.ClusterID, &f.ClusterID)
	return fits
}

func share[T any](f *frame.Properties, flag frame.Flags, optional **T, value *T) {
	if *optional != nil {
		*value = **optional
		f.Flags |= flag
	} else if f.Flags&flag != 0 {
		*optional = value
	}
}

// table is headers as a JSON object.
type table frame.Table

// UnmarshalJSON implements json.Unmarshaler. It also takes [], which is RabbitMQ's empty table.
func (t *table) UnmarshalJSON(text []byte) error {
	v, err := document.ReadJSON(text, frame.MaxValues)
	if err != nil || (v.Kind() != document.Object && string(text) != "[]") {
		return fmt.Errorf("the headers are no object that nests at most %d deep", document.DepthMax)
	}
	parsed, err := valueOf(v)
	fields, _ := parsed.Table()
	*t = table(fields)
	return err
}

func valueOf(v document.Value) (_ frame.Value, err error) {
	inner := func(v document.Value) frame.Value {
		parsed, invalid := valueOf(v)
		err = cmp.Or(err, invalid)
		return parsed
	}
	switch v.Kind() {
	case document.String:
		return frame.String(v.Text()), nil
	case document.Boolean:
		return frame.Bool(v.Text() == "true"), nil
	case document.List:
		items := lists.Map(v.Items(), inner)
		return frame.Array(items...), err
	case document.Object:
		if slices.ContainsFunc(v.Keys(), func(name string) bool { return len(name) > shortStringMax }) {
			return frame.Value{}, fmt.Errorf("the name of a header may have %d bytes", shortStringMax)
		}
		fields := lists.Map(v.Keys(), func(name string) frame.Field {
			return frame.Field{Name: name, Value: inner(v.Field(name))}
		})
		return frame.Nested(fields), err
	case document.Null:
		return frame.Value{}, nil
	default:
	}
	if strings.ContainsAny(v.Text(), ".eE") {
		f, err := strconv.ParseFloat(v.Text(), 64)
		return frame.Float(f), err
	}
	n, err := strconv.ParseInt(v.Text(), 10, 64)
	return frame.Int(n), err
}

// MarshalJSON implements json.Marshaler.
func (t table) MarshalJSON() ([]byte, error) {
	return []byte(jsonOf(frame.Nested(frame.Table(t)))), nil
}

func jsonOf(v frame.Value) string {
	if text, ok := v.Text(); ok {
		return quoted(text)
	}
	if seconds, ok := v.Timestamp(); ok {
		return strconv.FormatInt(seconds, 10)
	}
	if f, ok := v.Float(); ok && (math.IsNaN(f) || math.IsInf(f, 0)) {
		return quoted(v.String())
	}
	if items, ok := v.Array(); ok {
		return "[" + strings.Join(lists.Map(items, jsonOf), ",") + "]"
	}
	if fields, ok := v.Table(); ok {
		pair := func(f frame.Field) string { return quoted(f.Name) + ":" + jsonOf(f.Value) }
		return "{" + strings.Join(lists.Map(fields, pair), ",") + "}"
	}
	if v.Kind() == frame.KindVoid {
		return "null"
	}
	return v.String()
}

// quoted writes bytes that are not UTF-8 as RabbitMQ does.
func quoted(text string) string {
	if !utf8.ValidString(text) {
		text = "Not UTF-8, base64 is: " + base64.StdEncoding.EncodeToString([]byte(text))
	}
	b, _ := jsontext.AppendQuote(nil, text) // the text is valid
	return string(b)
}
