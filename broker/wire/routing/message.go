package routing

import "strings"

// Message is what exchanges read of a message.
type Message struct {
	Key string
	// FurtherKeys route the message too. It still reaches each queue once.
	FurtherKeys []string
	// Header is nil for a message without headers. Only an exchange that compares or hashes headers calls it.
	Header Lookup
	// HeaderType returns the type of a header that Header has found. It is nil if none has a type.
	HeaderType func(name string) ValueType
	// HeaderBytes is the size of what the first call of Header has to decode.
	HeaderBytes int
	// AsksDelay, unless it is nil, reports whether a delayed exchange holds the message instead of routing it.
	AsksDelay func() bool
	// Absent, unless it is nil, reports whether a hash should prefer the others to the queue with a uid.
	Absent func(uid uint64) bool
	// Deferral, unless it is nil, takes over the routing if that needs more than a few steps.
	Deferral *Deferral

	limited bool // the walk under way may take only stepsMax steps
	steps   int
}

// stopsAt reports whether an exchange holds the message.
func (m *Message) stopsAt(v *vertex) bool { return v.Delayed && m.AsksDelay != nil && m.AsksDelay() }

// HeaderFurtherKeys is the header in which a stored message keeps its further keys, for its dead letters.
const HeaderFurtherKeys = "weida-further-keys"

var (
	escape   = strings.NewReplacer("%", "%25", ",", "%2C")
	unescape = strings.NewReplacer("%25", "%", "%2C", ",")
)

// JoinKeys returns the value of HeaderFurtherKeys. Each key is followed by a comma, and has "%" and "," escaped as in
// a URL.
func JoinKeys(keys []string) string {
	var b strings.Builder
	for _, key := range keys {
		b.WriteString(escape.Replace(key))
		b.WriteByte(',')
	}
	return b.String()
}

// SplitKeys undoes JoinKeys. It leaves out what cannot be a key, because any producer can set the header.
func SplitKeys(joined string) (keys []string) {
	for len(keys) < FurtherKeysMax {
		escaped, rest, found := strings.Cut(joined, ",")
		if !found {
			break
		}
		if key := unescape.Replace(escaped); len(key) <= KeyMax {
			keys = append(keys, key)
		}
		joined = rest
	}
	return keys
}
