package kafka

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

// Kafka distinguishes null from empty, and weida does not.
const (
	// headerTombstone is "true" for a record whose value is null.
	headerTombstone = "weida-tombstone"
	// headerNulls lists the record's headers whose value is null, by their index, with commas.
	headerNulls = "weida-null-headers"
)

// isReserved reports whether a header of weida stands for something other than a header of the record.
func isReserved(key string) bool {
	return key == driver.HeaderKey || key == headerTombstone || key == headerNulls
}

// headersOf returns the headers of a record's message. The error says that they exceed weida's limits.
func headersOf(r *kgo.Record) (wire.Headers, error) {
	var fields []driver.Field
	if r.Key != nil {
		fields = append(fields, driver.Field{Name: driver.HeaderKey, Value: r.Key})
	}
	if r.Value == nil {
		fields = append(fields, driver.Field{Name: headerTombstone, Value: []byte("true")})
	}
	var nulls []string
	for i, h := range r.Headers {
		if h.Value == nil {
			nulls = append(nulls, strconv.Itoa(i))
		}
	}
	if nulls != nil {
		fields = append(fields, driver.Field{Name: headerNulls, Value: []byte(strings.Join(nulls, ","))})
	}
	// A record's own header must not get a reserved key. A placeholder takes that key, so that Pack renames the header.
	used := len(fields)
	for _, h := range r.Headers {
		key := strings.ToLower(h.Key)
		if isReserved(key) && !slices.ContainsFunc(fields, func(f driver.Field) bool { return f.Name == key }) {
			fields = append(fields, driver.Field{Name: key})
		}
	}
	reserved := len(fields)
	for _, h := range r.Headers {
		fields = append(fields, driver.Field{Name: h.Key, Value: h.Value})
	}
	headers, err := driver.Pack(fields)
	if err != nil {
		return nil, err
	}
	return slices.Delete(headers, used, reserved), nil
}

// groupOf returns the message group of a record's key. A key that is too long for a name is hashed.
func groupOf(key []byte) string {
	if len(key) > wire.GroupMax {
		return fmt.Sprintf("sha256:%x", sha256.Sum256(key))
	}
	return string(key)
}

// recordOf reverses headersOf. A message with a body is never a tombstone.
func recordOf(m driver.Sent) *kgo.Record {
	r := &kgo.Record{Value: notNull(m.Body)}
	var nulls []string
	others := make(wire.Headers, 0, len(m.Headers))
	for _, h := range m.Headers {
		switch {
		case h.Key == driver.HeaderKey:
			r.Key = notNull([]byte(h.Value))
		case h.Key == headerTombstone && h.Value == "true" && len(m.Body) == 0:
			r.Value = nil
		case h.Key == headerNulls:
			nulls = strings.Split(h.Value, ",")
		default:
			others = append(others, h)
		}
	}
	for i, f := range driver.Unpack(others) {
		h := kgo.RecordHeader{Key: f.Name, Value: notNull(f.Value)}
		if len(f.Value) == 0 && slices.Contains(nulls, strconv.Itoa(i)) {
			h.Value = nil
		}
		r.Headers = append(r.Headers, h)
	}
	if _, ok := others.Lookup(driver.HeaderMessageID); !ok && m.ID != "" {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: driver.HeaderMessageID, Value: []byte(m.ID)})
	}
	return r
}

func notNull(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// sizeOf returns an upper bound of the bytes that a record adds to a batch.
func sizeOf(r *kgo.Record) int {
	const recordOverhead, headerOverhead = 36, 10
	size := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return size
}
