// Package foreign converts between the headers of other brokers and weida's.
package foreign

import (
	"net/url"
	"strconv"
	"strings"

	"weida/broker/wire"
)

// The headers that carry what the protocols have in common.
const (
	HeaderContentType     = "content-type"
	HeaderContentEncoding = "content-encoding"
	HeaderMessageID       = "message-id"
	HeaderCorrelationID   = "correlation-id"
)

// HeaderNames has the original name of each header that Pack renamed, as a URL query: x-trace-id=X-Trace-Id.
const HeaderNames = "weida-names"

// stemMax leaves room in a key for the number that makes it unique.
const stemMax = wire.HeaderKeyMax - 8

// Field is a header of another broker. Its name may be any text, and may occur more than once.
type Field struct {
	Name  string
	Value []byte
}

// Pack converts fields to weida's headers, in the same order. A name that is a valid key stays. Another name is put in
// lower case, with '_' for each invalid byte. A key that is taken gets a number: accept, accept.2. The error says that
// the headers exceed weida's limits.
func Pack(fields []Field) (wire.Headers, error) {
	if len(fields) == 0 {
		return nil, nil
	}
	h := make(wire.Headers, len(fields), len(fields)+1)
	taken := map[string]bool{HeaderNames: true}
	for i, f := range fields { // valid names choose first
		h[i].Value = string(f.Value)
		if isKey(f.Name) && !taken[f.Name] {
			h[i].Key, taken[f.Name] = f.Name, true
		}
	}
	var names []string
	for i, f := range fields {
		if h[i].Key != "" {
			continue
		}
		key := stem(f.Name)
		for n := 2; taken[key] && n <= 2*wire.HeaderCountMax; n++ { // Validate refuses that many headers
			key = stem(f.Name) + "." + strconv.Itoa(n)
		}
		h[i].Key, taken[key] = key, true
		names = append(names, key+"="+url.QueryEscape(f.Name))
	}
	if names != nil {
		h = append(h, wire.Header{Key: HeaderNames, Value: strings.Join(names, "&")})
	}
	if err := h.Validate(); err != nil {
		return nil, err
	}
	return h, nil
}

// Unpack reverses Pack. Any publisher can set HeaderNames, so a sink must check the names that Unpack returns, without
// regard to case. An entry of HeaderNames that Pack cannot have written is ignored.
func Unpack(h wire.Headers) []Field {
	if len(h) == 0 {
		return nil
	}
	fields := make([]Field, 0, len(h))
	var names map[string]string
	for _, header := range h {
		if header.Key == HeaderNames {
			names = parseNames(header.Value)
		}
	}
	for _, header := range h {
		name, renamed := names[header.Key]
		if !renamed {
			name = header.Key
		}
		if header.Key != HeaderNames {
			fields = append(fields, Field{name, []byte(header.Value)})
		}
	}
	return fields
}

func parseNames(list string) map[string]string {
	names := make(map[string]string)
	for entry := range strings.SplitSeq(list, "&") {
		key, escaped, _ := strings.Cut(entry, "=")
		name, err := url.QueryUnescape(escaped)
		rest, ok := strings.CutPrefix(key, stem(name))
		if err == nil && ok && (rest == "" || rest[0] == '.' && strings.Trim(rest[1:], "0123456789") == "") {
			names[key] = name
		}
	}
	return names
}

func isKeyByte(c byte) bool {
	return 'a' <= c && c <= 'z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-'
}

func isKey(name string) bool {
	for i := range len(name) {
		if !isKeyByte(name[i]) {
			return false
		}
	}
	return name != "" && len(name) <= wire.HeaderKeyMax
}

// stem returns the valid key that is closest to name.
func stem(name string) string {
	if name == "" {
		return "_"
	}
	key := []byte(name[:min(len(name), stemMax)])
	for i, c := range key {
		if 'A' <= c && c <= 'Z' {
			key[i] = c + 'a' - 'A'
		} else if !isKeyByte(c) {
			key[i] = '_'
		}
	}
	return string(key)
}
