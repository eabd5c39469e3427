package properties

import (
	"slices"
	"strings"

	"weida/broker/wire"
)

// HasAll reports whether a message has each wanted header, by itself or in the text form of its stored properties.
// Case does not matter in a key. An entry of the header table matches by its name, and by the key that Expand gives it.
// It also matches if Expand has no room for it.
func HasAll(h, wanted wire.Headers) bool {
	if len(wanted) == 0 {
		return true
	}
	all := slices.Clip(Expand(h))
	if p, ok := parse([]byte(all.Get(wire.HeaderAMQPProperties))); ok {
		for _, f := range textForm(&p) {
			if _, replaced := h.Lookup(f.Name); !replaced && !isOwn(strings.ToLower(f.Name)) {
				all = append(all, wire.Header{Key: f.Name, Value: string(f.Value)})
			}
		}
	}
	for _, want := range wanted {
		equal := func(h wire.Header) bool { return h.Value == want.Value && strings.EqualFold(h.Key, want.Key) }
		if !slices.ContainsFunc(all, equal) {
			return false
		}
	}
	return true
}
