package document

import (
	"bytes"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"weida/internal/text/input"
)

// The YAML parser refuses some text whose meaning is clear: a comment in another encoding, a character written as a
// JSON surrogate pair, and the directive %YAML 1.2. mask hides such text from the parser, and restore undoes that in
// the parsed nodes. Each masked character is replaced by one Unicode noncharacter, so positions do not change.
const (
	maskedUnreadable = "\uFDD0" // a byte that is not UTF-8, or a control character
	maskedBackslash  = "\uFDD1" // of a surrogate pair
)

var (
	escapedPair = regexp.MustCompile(`\\(u[dD][89abAB][[:xdigit:]]{2})\\(u[dD][c-fC-F][[:xdigit:]]{2})`)
	maskedPair  = regexp.MustCompile(maskedBackslash + `u([[:xdigit:]]{4})` + maskedBackslash + `u([[:xdigit:]]{4})`)
	// tightEntry matches replicas:3, which YAML takes for a key without a value.
	tightEntry = regexp.MustCompile(`^(\w+):([\w.:/-]+|"[^"\\]*"|'[^']*')$`)
)

// maskedText is a file as the parser gets it.
type maskedText struct {
	original, masked  source
	unreadable, pairs bool // whether any were masked
	spaces            addedSpaces
}

func mask(text source) maskedText {
	m := maskedText{original: text}
	b := append(make([]byte, 0, len(text)+1), '\n')
	for rest := text; len(rest) > 0; {
		at, size := indexUnreadable(rest)
		b, rest = append(b, rest[:at]...), rest[at+size:]
		if size > 0 {
			b, m.unreadable = append(b, maskedUnreadable...), true
		}
	}
	if m.pairs = escapedPair.Match(b); m.pairs {
		b = escapedPair.ReplaceAll(b, []byte(maskedBackslash+"${1}"+maskedBackslash+"${2}"))
	}
	if directive := []byte("\n%YAML 1.2"); bytes.Contains(b, directive) {
		b = bytes.ReplaceAll(b, directive, []byte("\n%YAML 1.1"))
	}
	m.masked = b[1:]
	return m
}

// indexUnreadable returns the position and size of the first character that YAML does not allow, or len(b) and 0.
func indexUnreadable(b []byte) (at, size int) {
	for ; at < len(b); at += size {
		var r rune
		r, size = utf8.DecodeRune(b[at:])
		control := unicode.IsControl(r) && r != '\n' && r != '\t' && r != 0x85
		if control || r == utf8.RuneError && size == 1 || r == 0xfffe || r == 0xffff {
			return at, size
		}
	}
	return at, 0
}

// unreadableError reports the first unreadable character in the lines from first to last, or returns nil.
func (m maskedText) unreadableError(first, last int) error {
	number, offset := 0, 0
	for line := range bytes.Lines(m.original) {
		if number++; first <= number && number <= last {
			if at, size := indexUnreadable(line); size > 0 {
				if r, _ := utf8.DecodeRune(line[at:]); r != utf8.RuneError {
					return m.original.errorAtOffset(offset+at, "YAML does not allow the control character %U", r)
				}
				return &input.NotUTF8Error{Line: number, Byte: line[at]}
			}
		}
		offset += len(line)
	}
	return nil
}

// restore undoes the masking in n and below it. An unreadable character in a key or value is an error.
func (m maskedText) restore(n *yaml.Node) error {
	if m.unreadable && strings.Contains(n.Value, maskedUnreadable) {
		if err := m.unreadableError(n.Line, len(m.original)); err != nil {
			return err
		}
	}
	if m.pairs && n.Style&yaml.DoubleQuotedStyle != 0 {
		n.Value = maskedPair.ReplaceAllStringFunc(n.Value, decodePair)
	} else if m.pairs {
		n.Value = strings.ReplaceAll(n.Value, maskedBackslash, `\`)
	}
	for i, child := range n.Content {
		if err := m.restore(child); err != nil {
			return err
		}
		if n.Kind == yaml.MappingNode && n.Style&yaml.FlowStyle != 0 && i%2 == 1 {
			splitTightEntry(n.Content[i-1], child)
		}
	}
	return nil
}

func decodePair(masked string) string {
	units := maskedPair.FindStringSubmatch(masked)
	high, _ := strconv.ParseUint(units[1], 16, 16) // the pattern matched four hexadecimal digits
	low, _ := strconv.ParseUint(units[2], 16, 16)
	return string(utf16.DecodeRune(rune(high), rune(low)))
}

// splitTightEntry reads {replicas:3} as {replicas: 3}, and {name:"a"} as {name: "a"}.
func splitTightEntry(key, value *yaml.Node) {
	if key.Style != 0 || !isNull(value) || value.Value != "" {
		return
	}
	if parts := tightEntry.FindStringSubmatch(key.Value); parts != nil && !strings.EqualFold(parts[2], "null") {
		key.Value, value.Value, value.Tag = parts[1], parts[2], "!!str"
		if quote := parts[2][0]; quote == '"' || quote == '\'' {
			value.Value, value.Style = parts[2][1:len(parts[2])-1], yaml.DoubleQuotedStyle
		}
		value.Line, value.Column = key.Line, key.Column+len(key.Value)+1
	}
}
