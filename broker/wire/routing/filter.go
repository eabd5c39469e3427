package routing

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// How a headers exchange combines the headers of a binding. The first two leave out names that begin with "x-".
const (
	MatchAll      = "all"
	MatchAny      = "any"
	MatchAllWithX = "all-with-x"
	MatchAnyWithX = "any-with-x"
)

// Matches lists them.
var Matches = []string{MatchAll, MatchAny, MatchAllWithX, MatchAnyWithX}

// Lookup returns a header of a message as text.
type Lookup func(name string) (value string, ok bool)

// Filter is what a binding of a headers exchange asks of a message. Equal filters are equal strings. The empty filter
// has no headers, and matches every message. In other exchanges, a filter only tells two bindings apart.
type Filter string

// separator stands between the parts of a Filter, and between the key and the filter of an ID. No part has it.
const separator = "\x00"

// typeMark stands between a value and its type, if it has one. No value has it.
const typeMark = "\x01"

// NewFilter returns a filter without types. An empty match is MatchAll. A header with an empty value matches any value.
func NewFilter(match string, headers map[string]string) Filter {
	return NewTypedFilter(match, headers, nil)
}

// NewTypedFilter is NewFilter for headers of which some have a ValueType. Such a header matches only an equal value
// that has this type or none.
func NewTypedFilter(match string, headers, types map[string]string) Filter {
	if match == MatchAll {
		match = ""
	}
	parts := []string{match}
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		value := headers[name]
		if typ := types[name]; typ != "" {
			value += typeMark + typ
		}
		parts = append(parts, name, value)
	}
	return Filter(strings.Join(parts, separator))
}

// Parts returns the arguments of NewFilter. The match is empty for MatchAll.
func (f Filter) Parts() (match string, headers map[string]string) {
	match, rest, found := strings.Cut(string(f), separator)
	if found {
		headers = make(map[string]string)
	}
	for name, value := range pairs(rest) {
		headers[name], _, _ = strings.Cut(value, typeMark)
	}
	return match, headers
}

// TypesOf returns the types of a filter's headers, or nil if none has one.
func TypesOf(f Filter) (types map[string]string) {
	_, rest, _ := strings.Cut(string(f), separator)
	if strings.Contains(rest, typeMark) {
		types = make(map[string]string)
	}
	for name, value := range pairs(rest) {
		if _, typ, typed := strings.Cut(value, typeMark); typed {
			types[name] = typ
		}
	}
	return types
}

// pairs yields the names and values of a filter.
func pairs(text string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for more := text != ""; more; {
			var name, value string
			name, text, _ = strings.Cut(text, separator)
			if value, text, more = strings.Cut(text, separator); !yield(name, value) {
				return
			}
		}
	}
}

// matches reports whether a message passes the filter.
func (f Filter) matches(m *Message) bool {
	match, rest, _ := strings.Cut(string(f), separator)
	one, withX := match == MatchAny || match == MatchAnyWithX, match == MatchAllWithX || match == MatchAnyWithX
	for name, want := range pairs(rest) {
		if !withX && strings.HasPrefix(name, "x-") {
			continue
		}
		want, typ, _ := strings.Cut(want, typeMark)
		if m.has(name, want, ValueType(typ)) == one {
			return one
		}
	}
	return !one
}

// ID tells a binding from the others with the same ends. Without a filter, it is the binding's key.
func ID(key string, f Filter) string {
	if f == "" {
		return key
	}
	return key + separator + string(f)
}

// SplitID undoes ID.
func SplitID(id string) (key string, _ Filter) {
	key, f, _ := strings.Cut(id, separator)
	return key, Filter(f)
}
