package wire

import (
	"fmt"
	"slices"
)

// Header is one key and value of a message.
type Header struct {
	Key   string // 1 to HeaderKeyMax bytes of a-z, 0-9, '.', '_' and '-'
	Value string // any bytes
}

// Headers are the headers of a message, in the order in which they were published. Keys are unique.
type Headers []Header

// Limits of a message's headers. The count and the size leave out the dead-letter headers, which may use the rest of
// HeadersMax.
const (
	// HeaderKeyMax is the longest key, in bytes.
	HeaderKeyMax = 128
	// HeaderCountMax limits the number of headers.
	HeaderCountMax = 64
	// HeaderBytesMax limits their encoding below cluster version 8: each key and value, with its length before it.
	HeaderBytesMax = 7 << 10
	// LargeHeaderBytesMax limits it from then on. It has room for the properties of the largest AMQP frame, and for their
	// text form beside them.
	LargeHeaderBytesMax = 272 << 10

	// largeHeadersMax is to LargeHeaderBytesMax what HeadersMax is to HeaderBytesMax.
	largeHeadersMax = LargeHeaderBytesMax + HeadersMax - HeaderBytesMax
)

// The headers that a message gets when it is moved to a dead-letter queue.
const (
	HeaderOriginQueue  = "weida-origin-queue"  // the queue that it came from
	HeaderOriginOffset = "weida-origin-offset" // its offset there, in decimal
	HeaderReason       = "weida-reason"        // why it died, such as ReasonRejected
	HeaderAttempts     = "weida-attempts"      // its deliveries there, in decimal
)

// HeaderError is the header of a dead letter with the last error that a handler has reported. Unlike those above, it
// counts towards the limits, and is left out if it does not fit.
const HeaderError = "weida-error"

// HeaderAMQPProperties has the properties of a message from an AMQP 0-9-1 publisher, as its content header encodes
// them: the property flags, and then the list of properties.
const HeaderAMQPProperties = "amqp.properties"

// HeaderAMQPExpanded says that the headers began with the whole text form of HeaderAMQPProperties. What is missing of
// the text form was therefore removed, and an AMQP consumer does not get it.
const HeaderAMQPExpanded = "amqp.expanded"

// The values of HeaderReason.
const (
	ReasonRejected    = "rejected"
	ReasonMaxAttempts = "max-attempts"
	ReasonExpired     = "expired"
	ReasonMaxLength   = "maxlen"
)

// IsDeadLetterHeader reports whether key is one of the four headers of a dead letter.
func IsDeadLetterHeader(key string) bool { return isDeadLetterKey(key) }

func isDeadLetterKey[T string | []byte](key T) bool {
	switch string(key) {
	case HeaderOriginQueue, HeaderOriginOffset, HeaderReason, HeaderAttempts:
		return true
	}
	return false
}

// Get returns the value of a key, or "" if there is no such header. The key's case is ignored.
func (h Headers) Get(key string) string {
	value, _ := h.Lookup(key)
	return value
}

// Lookup is like Get, and also reports whether there is such a header.
func (h Headers) Lookup(key string) (value string, ok bool) {
	key = lowerKey(key)
	for _, header := range h {
		if lowerKey(header.Key) == key {
			return header.Value, true
		}
	}
	return "", false
}

// headerOf returns the value of a key in the headers field of a frame, or nil.
func headerOf(headers []byte, name string) []byte {
	for d := (dec{b: headers}); len(d.b) > 0; {
		key, value := d.bytes(largeHeadersMax, "key"), d.bytes(largeHeadersMax, "value")
		if string(key) == name {
			return value
		}
	}
	return nil
}

// Lower returns the headers with their keys in lower case. It returns h itself if that changes nothing.
func (h Headers) Lower() Headers {
	if !slices.ContainsFunc(h, func(header Header) bool { return lowerKey(header.Key) != header.Key }) {
		return h
	}
	lower := slices.Clone(h)
	for i := range lower {
		lower[i].Key = lowerKey(lower[i].Key)
	}
	return lower
}

// lowerKey changes only ASCII letters, so that no invalid key becomes valid.
func lowerKey(key string) string {
	var lower []byte
	for i := range len(key) {
		if c := key[i]; 'A' <= c && c <= 'Z' {
			if lower == nil {
				lower = []byte(key)
			}
			lower[i] = c + 'a' - 'A'
		}
	}
	if lower == nil {
		return key
	}
	return string(lower)
}

// Append appends the encoding of the headers to dst. No headers are no bytes.
func (h Headers) Append(dst []byte) []byte {
	e := enc{dst}
	for _, header := range h {
		e.text(header.Key)
		e.text(header.Value)
	}
	return e.b
}

// With returns a copy of the headers in which a lower-case key has a value, and comes last. An empty value removes
// the header.
func (h Headers) With(key, value string) Headers {
	with := make(Headers, 0, len(h)+1)
	for _, header := range h {
		if header.Key != key {
			with = append(with, header)
		}
	}
	if value != "" {
		with = append(with, Header{key, value})
	}
	return with
}

// Validate returns nil, or an *Error with the code BadHeaders or HeadersTooLarge.
func (h Headers) Validate() error {
	if _, err := h.Encode(); err != nil {
		return err
	}
	return nil
}

// Encode validates the headers and returns their encoding. The codes are those of Validate.
func (h Headers) Encode() ([]byte, *Error) {
	size := 0
	for _, header := range h {
		size += len(header.Key) + len(header.Value)
	}
	if size > largeHeadersMax {
		return nil, headersTooLarge(size)
	}
	const lengthsMax = 6 // of a key and a value
	b := h.Append(make([]byte, 0, size+lengthsMax*len(h)))
	return b, CheckHeaders(b)
}

// ParseHeaders decodes and validates the headers field of a frame. The result does not alias b. The errors are those of
// Headers.Validate.
func ParseHeaders(b []byte) (Headers, error) {
	if len(b) == 0 {
		return nil, nil
	}
	count, err := checkHeaders(b)
	if err != nil {
		return nil, err
	}
	h, all, d := make(Headers, count), string(b), dec{b: b}
	next := func() string {
		n := len(d.bytes(largeHeadersMax, ""))
		end := len(b) - len(d.b)
		return all[end-n : end]
	}
	for i := range h {
		h[i].Key = next()
		h[i].Value = next()
	}
	return h, nil
}

// CheckHeaders validates the headers field of a frame without decoding it. The code is BadHeaders or HeadersTooLarge.
func CheckHeaders(b []byte) *Error {
	_, err := checkHeaders(b)
	return err
}

// HeadersAreLarge reports whether valid encoded headers need cluster version 8, and a reader that knows such headers.
func HeadersAreLarge(b []byte) bool {
	if len(b) <= HeaderBytesMax || len(b) > HeadersMax {
		return len(b) > HeadersMax
	}
	size := 0
	for d := (dec{b: b}); len(d.b) > 0 && d.err == nil; {
		before := len(d.b)
		key := d.bytes(HeadersMax, "key")
		if d.bytes(HeadersMax, "value"); !isDeadLetterKey(key) {
			size += before - len(d.b)
		}
	}
	return size > HeaderBytesMax
}

func checkHeaders(b []byte) (count int, _ *Error) {
	if len(b) > largeHeadersMax {
		return 0, headersTooLarge(len(b))
	}
	keys := make([][]byte, 0, 8) // on the stack; most messages have few headers
	counted, size := 0, 0
	for d := (dec{b: b}); len(d.b) > 0; {
		before := len(d.b)
		key := d.bytes(largeHeadersMax, "key")
		if d.bytes(largeHeadersMax, "value"); d.err != nil {
			return 0, &Error{Code: BadHeaders, Detail: "They cannot be decoded: " + d.err.Error()}
		}
		if err := checkKey(key, keys); err != nil {
			return 0, err
		}
		if keys = append(keys, key); !isDeadLetterKey(key) {
			counted, size = counted+1, size+before-len(d.b)
		}
		if counted > HeaderCountMax {
			return 0, &Error{Code: HeadersTooLarge, Detail: fmt.Sprintf("There are more than %d", HeaderCountMax)}
		}
	}
	if size > LargeHeaderBytesMax {
		return 0, headersTooLarge(size)
	}
	return len(keys), nil
}

func checkKey(key []byte, earlier [][]byte) *Error {
	var fault string
	switch {
	case len(key) == 0 || len(key) > HeaderKeyMax:
		fault = fmt.Sprintf("does not have 1 to %d bytes", HeaderKeyMax)
	case !hasKeyCharacters(key):
		fault = "has a character other than a-z, 0-9, '.', '_' and '-'"
	case slices.ContainsFunc(earlier, func(k []byte) bool { return string(k) == string(key) }):
		fault = "occurs twice"
	default:
		return nil
	}
	return &Error{Code: BadHeaders, Detail: fmt.Sprintf("The key %.40q %s", string(key), fault)}
}

// keyCharacters is true for the bytes that a key may have.
var keyCharacters = func() (allowed [256]bool) {
	for _, c := range "abcdefghijklmnopqrstuvwxyz0123456789._-" {
		allowed[c] = true
	}
	return allowed
}()

func hasKeyCharacters(key []byte) bool {
	for _, c := range key {
		if !keyCharacters[c] {
			return false
		}
	}
	return true
}

func headersTooLarge(size int) *Error {
	return &Error{
		Code: HeadersTooLarge, Detail: fmt.Sprintf("They have %d bytes; the limit is %d", size, LargeHeaderBytesMax),
	}
}
