package routing

import "strings"

// Message is what exchanges read of a message.
type Message struct {
	Key string
	// FurtherKeys route the message too. It still reaches each queue once.
	FurtherKeys []string
	// Header is nil for a message without headers. Only a headers exchange calls it.
	Header Lookup
}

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
	for len(keys) < TargetsMax {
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
