package amqp

import (
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
)

// The arguments of a reader's basic.consume, and the headers of its messages.
const (
	streamOffset    = "x-stream-offset" // is both
	streamFilters   = "x-stream-filter"
	matchUnfiltered = "x-stream-match-unfiltered"
	readerName      = "x-weida-reader"

	filterHeader = "x-stream-filter-value"
	missedHeader = "x-weida-missed"
)

// asksForHistory reports whether a consumer is a reader also if its queue is no stream.
func asksForHistory(arguments frame.Table) bool {
	_, offset := arguments.Get(streamOffset)
	_, name := arguments.Get(readerName)
	return offset || name
}

func badArgument(name string, v frame.Value, want string) error {
	return mismatch("the consumer argument '%s' is %.40v; it must be %s", name, v, want)
}

func readOptionsOf(arguments frame.Table) (client.ReadOptions, error) {
	o := client.ReadOptions{From: wire.Start{Kind: wire.StartNext}, Follow: true, Clamp: true}
	if v, stated := arguments.Get("x-priority"); stated {
		return o, badArgument("x-priority", v, "left out, because every reader gets all messages")
	}
	if v, stated := arguments.Get(streamOffset); stated {
		var valid bool
		if o.From, valid = startOf(v); !valid {
			return o, badArgument(streamOffset, v, "first, last, next, an integer, a timestamp or "+control.AgeForm)
		}
	}
	if v, stated := arguments.Get(readerName); stated {
		if o.Name, _ = v.Text(); !isReaderName(o.Name) {
			return o, badArgument(readerName, v, "a reader's name: text without control characters, and more than dots")
		}
	}
	return o, nil
}

// isReaderName has the queue's rule, because the queue sees a name only when its reader's start is reached.
func isReaderName(name string) bool {
	return strings.Trim(name, ".") != "" && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

func startOf(v frame.Value) (_ wire.Start, valid bool) {
	if offset, ok := v.Int(); ok {
		return wire.Start{Kind: wire.StartOffset, Value: min(uint64(max(offset, 0)), wire.InstanceMax)}, true
	}
	if seconds, ok := v.Timestamp(); ok {
		return wire.Start{Kind: wire.StartTime, Value: min(uint64(max(seconds, 0)), wire.InstanceMax/1000) * 1000}, true
	}
	switch text, _ := v.Text(); text {
	case "first", "last", "next":
		start, err := client.ParseStart(text)
		return start, err == nil
	default:
		age, ok := control.ParseAge(text)
		return wire.Start{Kind: wire.StartAgo, Value: uint64(age / time.Millisecond)}, ok
	}
}

// streamFilter chooses messages by their filterHeader. The zero value takes all.
type streamFilter struct {
	values     map[string]bool
	unfiltered bool // it takes the messages whose header is missing or empty
}

func filterOf(arguments frame.Table) (f streamFilter, _ error) {
	v, _ := arguments.Get(streamFilters)
	if v.Kind() == frame.KindVoid {
		return f, nil
	}
	items, isArray := v.Array()
	if !isArray {
		items = []frame.Value{v}
	}
	f.values = make(map[string]bool, len(items))
	for _, item := range items {
		text, ok := item.Text()
		if !ok {
			return f, badArgument(streamFilters, v, "a string or an array of strings")
		}
		f.values[text] = true
	}
	v, _ = arguments.Get(matchUnfiltered)
	var ok bool
	if f.unfiltered, ok = v.Bool(); !ok && v.Kind() != frame.KindVoid {
		return f, badArgument(matchUnfiltered, v, "a boolean")
	}
	return f, nil
}

func (f streamFilter) takes(h wire.Headers) bool {
	if f.values == nil {
		return true
	}
	table := properties.Table{Headers: h}
	if value, _ := table.Lookup(filterHeader); value != "" {
		return f.values[value]
	}
	return f.unfiltered
}
