package jetstream

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

const (
	// A value that a NATS header cannot hold is sent in base64 between these, like an encoded word of RFC 2047.
	encodedPrefix = "=?binary?b?"
	encodedSuffix = "?="
	// escapePrefix comes before a name that a server or a client library would act on.
	escapePrefix = "Weida-"
	// subjectHeader has the subject of a message that brings its own key.
	subjectHeader = "nats-subject"
)

// usualNames are the spellings that NATS applications use. NATS header names are case-sensitive.
var usualNames = map[string]string{
	driver.HeaderContentType: "Content-Type", driver.HeaderContentEncoding: "Content-Encoding",
}

// encodeValue returns a value that the library sends unchanged. The library would replace CR and LF, and trim spaces.
func encodeValue(v string) string {
	if utf8.ValidString(v) && !strings.ContainsFunc(v, unicode.IsControl) && strings.Trim(v, " ") == v &&
		!strings.HasPrefix(v, encodedPrefix) {
		return v
	}
	return encodedPrefix + base64.StdEncoding.EncodeToString([]byte(v)) + encodedSuffix
}

// decodeValue reverses encodeValue, and leaves every other value as it is.
func decodeValue(v string) []byte {
	if inner, ok := strings.CutPrefix(v, encodedPrefix); ok {
		b, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(inner, encodedSuffix))
		if err == nil && encodeValue(string(b)) == v {
			return b
		}
	}
	return []byte(v)
}

// reserved reports whether NATS acts on a header, after any number of escapePrefix. Client libraries take an empty
// message with the header Status for a report of the server.
func reserved(name string) bool {
	for strings.HasPrefix(name, escapePrefix) {
		name = name[len(escapePrefix):]
	}
	return len(name) >= 5 && strings.EqualFold(name[:5], "Nats-") || strings.EqualFold(name, "KV-Operation") ||
		name == "Status"
}

// validName reports whether name is a token of HTTP, which is what the library accepts.
func validName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(c rune) bool {
		return c <= ' ' || c > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, c)
	})
}

// toNATS converts a message's headers. It leaves out the key if that is the subject.
func toNATS(headers wire.Headers, keyIsSubject bool) (nats.Header, error) {
	out := make(nats.Header, len(headers)+2)
	for _, f := range driver.Unpack(headers) {
		name := f.Name
		switch {
		case name == driver.HeaderKey && keyIsSubject:
			continue
		case !validName(name):
			return nil, fmt.Errorf("NATS does not allow the header name %q", name)
		case reserved(name):
			name = escapePrefix + name
		case usualNames[name] != "":
			name = usualNames[name]
		}
		out[name] = append(out[name], encodeValue(string(f.Value)))
	}
	return out, nil
}

// fromNATS converts a message's subject and headers.
func fromNATS(m *nats.Msg) (wire.Headers, error) {
	if m.Header == nil && m.Size() > len(m.Subject)+len(m.Reply)+len(m.Data) {
		return nil, errors.New("the message's NATS headers are malformed")
	}
	fields := make([]driver.Field, 0, len(m.Header)+1)
	for _, original := range slices.Sorted(maps.Keys(m.Header)) {
		name := original
		switch lower := strings.ToLower(name); {
		case strings.HasPrefix(name, "Nats-Expected-"): // conditions of the publish
			continue
		case name == js.MsgIDHeader && m.Header[driver.HeaderMessageID] == nil:
			name = driver.HeaderMessageID
		case reserved(name):
			name = strings.TrimPrefix(name, escapePrefix)
		case usualNames[lower] == name:
			name = lower
		}
		for _, v := range m.Header[original] {
			fields = append(fields, driver.Field{Name: name, Value: decodeValue(v)})
		}
	}
	subject := driver.Field{Name: driver.HeaderKey, Value: []byte(m.Subject)}
	if m.Header[driver.HeaderKey] != nil {
		subject.Name = subjectHeader
	}
	// The subject is first, so that it has the plain key if another name differs only in case.
	return driver.Pack(slices.Insert(fields, 0, subject))
}
