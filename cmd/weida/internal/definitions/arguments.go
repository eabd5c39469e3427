package definitions

import (
	"strconv"
	"strings"
	"unicode"

	"weida/broker/control"
	"weida/internal/text/input/document"
)

// ignoredValueMax limits the text that is kept of an ignored argument's value, in bytes.
const ignoredValueMax = 60

// valueText returns an argument as the AMQP listener writes it. It reports false for a list or an object.
func valueText(v document.Value) (string, bool) {
	if v.Kind() == document.Number && strings.ContainsAny(v.Text(), ".eE") {
		if f, err := strconv.ParseFloat(v.Text(), 64); err == nil {
			return strconv.FormatFloat(f, 'g', -1, 64), true
		}
	}
	return v.Text(), v.Kind() != document.List && v.Kind() != document.Object
}

// describeIgnored returns the field IgnoredArguments of a spec, for some of the arguments.
func describeIgnored(arguments document.Value, names []string) string {
	list := make([]string, len(names))
	for i, name := range names {
		value, ok := valueText(arguments.Field(name))
		if !ok {
			value = "..."
		}
		list[i] = name + "=" + value[:min(len(value), ignoredValueMax)]
	}
	text := strings.Join(list, ", ")
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), control.IgnoredArgumentsMax)], "?"))
}
