package properties

import (
	"cmp"
	"slices"
	"sort"
	"strconv"
	"unicode/utf8"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// A consumer that cannot read large headers gets them shortened, because the message would otherwise block its queue.
// The longest values lose their ends. A mark has the size that the headers had, in bytes.

const (
	// HeaderShortened is that mark among weida's headers.
	HeaderShortened = "weida-shortened"
	// EntryShortened is that mark in a header table.
	EntryShortened = "x-weida-shortened"
)

// cut returns at most n bytes of a text, without a part of a character at the end.
func cut(text string, n int) string {
	if len(text) <= n {
		return text
	}
	for back := 0; n > 0 && back < utf8.UTFMax-1 && !utf8.RuneStart(text[n]); back++ {
		n--
	}
	return text[:n]
}

// longestThatFits returns the highest length up to most for which fits is true, or 0.
func longestThatFits(most int, fits func(length int) bool) int {
	return max(sort.Search(most+1, func(length int) bool { return !fits(length) })-1, 0)
}

// Shorten returns encoded properties in at most limit bytes, if those without the header table have fewer. It cuts the
// longest strings of the table, and leaves out the arrays and tables that are as long.
func Shorten(raw []byte, limit int) []byte {
	if len(raw) <= limit {
		return raw
	}
	p, ok := parse(raw)
	if !ok { // they have more values than the listener reads
		p = frame.Properties{DeliveryMode: persistent}
	}
	table, sizes := p.Headers, make([]int, len(p.Headers))
	for i, entry := range table {
		sizes[i] = entry.Value.Size()
	}
	encode := func(entries, length int) []byte {
		p.Headers = frame.Table{{Name: EntryShortened, Value: frame.Int(int64(len(raw)))}}
		for i, entry := range table[:entries] {
			if text, isText := entry.Value.Text(); isText {
				entry.Value = entry.Value.WithText(cut(text, length))
			} else if sizes[i] > length {
				continue
			}
			if entry.Name != EntryShortened {
				p.Headers = append(p.Headers, entry)
			}
		}
		return p.Append(nil)
	}
	const lengthMin = 64 // with more entries than fit at this length, the last ones are left out
	entries := longestThatFits(len(table), func(n int) bool { return len(encode(n, lengthMin)) <= limit })
	length := longestThatFits(limit, func(n int) bool { return len(encode(entries, n)) <= limit })
	return encode(entries, length)
}

// ShortenHeaders returns valid encoded headers within the limits of cluster version 7.
func ShortenHeaders(encoded []byte) []byte {
	h, _ := wire.ParseHeaders(encoded) // the queue has checked them
	h = append(wire.Headers{{Key: HeaderShortened, Value: strconv.Itoa(len(encoded))}}, h.With(HeaderShortened, "")...)
	_, stored := parse([]byte(h.Get(wire.HeaderAMQPProperties)))
	encode := func(length int) []byte {
		short := slices.Clone(h)
		for i := range short {
			if short[i].Key == wire.HeaderAMQPProperties && stored {
				short[i].Value = string(Shorten([]byte(short[i].Value), length))
			} else {
				short[i].Value = cut(short[i].Value, length)
			}
		}
		return short.Append(nil)
	}
	fits := func(length int) bool {
		b := encode(length)
		return !wire.HeadersAreLarge(b) && wire.CheckHeaders(b) == nil
	}
	const lengthMin = 512 // it keeps names and routing keys whole; with too many headers, the largest are left out
	for !fits(lengthMin) {
		largest := slices.MaxFunc(h[1:], func(a, b wire.Header) int {
			return cmp.Compare(len(a.Key)+len(a.Value), len(b.Key)+len(b.Value))
		})
		h = h.With(largest.Key, "")
	}
	return encode(longestThatFits(wire.HeaderBytesMax, fits))
}
