// Package rabbitspec translates RabbitMQ's virtual hosts, flags and arguments to specs, and compares a declare with the
// spec that a resource has. It does no I/O.
package rabbitspec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/internal/lists"
)

// HostMax is the longest virtual host, in bytes.
const HostMax = 128

// The prefixes of the names that only the server gives.
const (
	ReservedPrefix   = "amq."
	ServerNamePrefix = "amq.gen-" // of a queue whose name the client has left empty
)

// PrefixOf returns the prefix of the names in a virtual host. The hosts shop and /shop both have the prefix shop/.
func PrefixOf(host string) (string, error) {
	name := strings.Trim(host, "/")
	switch {
	case name == "":
		return "", nil
	case len(name) > HostMax:
		return "", fmt.Errorf("the virtual host has %d bytes, and the limit is %d", len(name), HostMax)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return "", fmt.Errorf("the virtual host %q is not UTF-8 without control characters", host)
	}
	return name + "/", nil
}

// HostOf returns the virtual host that has a prefix.
func HostOf(prefix string) string { return cmp.Or(strings.TrimSuffix(prefix, "/"), "/") }

// RecordHost sets the virtual host of a new queue or exchange, unless its full name has that host before its first
// slash.
func RecordHost(host *string, prefix, name string) {
	if name[:strings.IndexByte(name, '/')+1] != prefix {
		*host = HostOf(prefix)
	}
}

// Kind is the type of an argument's value.
type Kind int

// The kinds.
const (
	Other Kind = iota
	String
	Integer
	Boolean
)

// Argument is an argument of a declare or a bind.
type Argument struct {
	Name  string
	Kind  Kind
	Type  routing.ValueType // by which a headers exchange compares the value
	Text  string            // the value as a headers exchange compares it
	Shown string            // the value for an error
}

// Arguments are in the client's order.
type Arguments []Argument

// Get returns the first argument with a name.
func (list Arguments) Get(name string) (Argument, bool) {
	return lists.Lookup(list, func(a Argument) bool { return a.Name == name })
}

// Without returns a copy that has no argument with the name.
func (list Arguments) Without(name string) Arguments {
	return slices.DeleteFunc(slices.Clone(list), func(a Argument) bool { return a.Name == name })
}

// ArgumentError refuses the value of an argument.
type ArgumentError struct {
	Argument
	Reason string
}

func (e *ArgumentError) Error() string {
	return fmt.Sprintf("the argument %s is %.40s: %s", e.Name, e.Shown, e.Reason)
}

// describeIgnored returns the field IgnoredArguments of a spec. RabbitMQ accepts any argument that it does not know,
// and applications use that for their own purposes. The field shows an operator what has no effect.
func describeIgnored(ignored Arguments) string {
	const valueMax = 60
	list := lists.Map(ignored, func(a Argument) string { return a.Name + "=" + a.Text[:min(len(a.Text), valueMax)] })
	text := strings.Join(list, ", ")
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), control.IgnoredArgumentsMax)], "?"))
}

// unset shows a field that has no value.
const unset = "none"

// differs begins with the words by which client libraries recognize this error.
func differs[T ~string | bool](kind, name, what string, have, want T) error {
	return fmt.Errorf("inequivalent arg '%s' for %s %.60q: it is %.60s, and the declare says %.60s", what, kind, name,
		fmt.Sprint(have), fmt.Sprint(want))
}
