package document

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"weida/internal/text/input"
)

// Error is a mistake at a position in a file. Its text shows the line with a caret under the position, unless the file
// may hold a secret.
type Error struct {
	Line, Column int // from 1; the column counts characters
	Message      string
	UnknownField string   // the key, if the mistake is that no field has its name
	Section      string   // the path of the mapping that has UnknownField; "" for the document
	KnownFields  []string // the keys that this mapping may have
	excerpt      string
}

func (e *Error) Error() string {
	return fmt.Sprintf("[%d:%d] %s%s", e.Line, e.Column, e.Message, e.excerpt)
}

// source is the text of a file, as input.Text returns it.
type source []byte

// secret reports whether errors must not repeat the file's values.
func (s source) secret() bool { return input.MayHoldSecret(s) }

// quotation matches what an error of a parser quotes from the file.
var quotation = regexp.MustCompile(` '.*'`)

// parserText returns the text of a parser's error.
func (s source) parserText(text string) string {
	if s.secret() {
		return quotation.ReplaceAllString(text, "")
	}
	return text
}

// fieldName matches a key that is unlikely to be a part of a value.
var fieldName = regexp.MustCompile(`^[\w.-]*$`)

// strayKey returns an error for a key that may be the rest of a secret, as in {password: a,b}, or nil.
func (s source) strayKey(mapping, key, value *yaml.Node) error {
	alone := mapping.Style&yaml.FlowStyle != 0 && isNull(value) && value.Value == ""
	if fieldName.MatchString(key.Value) && !alone || !s.secret() {
		return nil
	}
	return s.errorAt(key, "a field name with a value is expected, as in `name: value`; a value with a comma needs quotes")
}

func (s source) errorAt(n *yaml.Node, format string, args ...any) *Error {
	return s.errorAtLine(n.Line, n.Column, fmt.Sprintf(format, args...))
}

func (s source) errorAtOffset(offset int, format string, args ...any) *Error {
	before := s[:min(offset, len(s))]
	column := utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:]) + 1
	return s.errorAtLine(bytes.Count(before, []byte("\n"))+1, column, fmt.Sprintf(format, args...))
}

// excerptWidth is how many characters of a line are shown on each side of the position.
const excerptWidth = 60

func (s source) errorAtLine(line, column int, message string) *Error {
	if s.secret() {
		return &Error{Line: line, Column: column, Message: message}
	}
	text, first := s.line(line), max(column-excerptWidth, 1)
	var shown strings.Builder
	for at := 1; len(text) > 0 && at < column+excerptWidth; at++ {
		r, size := utf8.DecodeRune(text)
		text = text[size:]
		switch {
		case at < first:
		case r == '\t':
			shown.WriteByte(' ')
		case !unicode.IsPrint(r): // a terminal would hide it or obey it
			shown.WriteByte('?')
		default:
			shown.WriteString(string(r))
		}
	}
	prefix := fmt.Sprintf("> %2d | ", line)
	caret := strings.Repeat(" ", len(prefix)+max(column-first, 0)) + "^"
	return &Error{Line: line, Column: column, Message: message, excerpt: "\n" + prefix + shown.String() + "\n" + caret}
}

// line returns a line by its number, from 1.
func (s source) line(number int) []byte {
	for line := range bytes.Lines(s) {
		if number--; number == 0 {
			return bytes.TrimSuffix(line, []byte("\n"))
		}
	}
	return nil
}

// clip bounds the user's text that an error repeats.
func clip(s string) string {
	const most = 80
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

// shown returns a value for an error, in quotes if it is empty or has characters that cannot be seen.
func shown(s string) string {
	s = clip(s)
	if s == "" || strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}
