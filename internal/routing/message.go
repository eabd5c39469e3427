package routing

import (
	"net/url"
	"strings"
)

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

// JoinKeys returns the value of HeaderFurtherKeys. Each key is escaped as in a URL, and is followed by a comma.
func JoinKeys(keys []string) string {
	var b strings.Builder
	for _, key := range keys {
		b.WriteString(url.QueryEscape(key))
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
		if key, err := url.QueryUnescape(escaped); err == nil && len(key) <= KeyMax {
			keys = append(keys, key)
		}
		joined = rest
	}
	return keys
}
