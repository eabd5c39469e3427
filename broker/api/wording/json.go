package wording

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// WriteJSON prints a value as one line of printable JSON.
func WriteJSON[T any](w io.Writer, v T) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = w.Write(append(PrintableJSON(text), '\n'))
	}
	return err
}

// PrintableJSON escapes the characters that a terminal would hide or obey, such as U+202E. The value stays the same.
func PrintableJSON(text []byte) []byte {
	if !slices.ContainsFunc(text, func(c byte) bool { return c >= unicode.MaxASCII }) {
		return text
	}
	escaped := make([]byte, 0, len(text))
	for _, r := range string(text) {
		if r < unicode.MaxASCII || unicode.IsPrint(r) {
			escaped = utf8.AppendRune(escaped, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped
}
