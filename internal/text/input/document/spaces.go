package document

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// addedSpaces holds, by line, the columns of the spaces that addSpaces inserted.
type addedSpaces map[int][]int

// column converts a column of the text with the spaces to one of the text without them.
func (a addedSpaces) column(line, column int) int {
	before, _ := slices.BinarySearch(a[line], column)
	return column - before
}

// restore gives n and the nodes below it the columns of the text without the spaces.
func (a addedSpaces) restore(n *yaml.Node) {
	n.Column = a.column(n.Line, n.Column)
	for _, child := range n.Content {
		a.restore(child)
	}
}

// addSpaces inserts the spaces that YAML requires in {limits:{messages: 1}} and in "a"#comment. It changes no scalar
// and no comment.
func addSpaces(text source) (source, addedSpaces) {
	out, added := make(source, 0, len(text)), make(addedSpaces)
	var s spaceScanner
	number := 0
	for line := range bytes.Lines(text) {
		number++
		from, column := 0, 0
		for _, at := range s.missing(line) {
			column += utf8.RuneCount(line[from:at]) + 1
			added[number] = append(added[number], column)
			out, from = append(append(out, line[from:at]...), ' '), at
		}
		out = append(out, line[from:]...)
	}
	return out, added
}

// spaceScanner follows just enough of YAML's syntax to tell punctuation from the text of scalars and comments.
type spaceScanner struct {
	depth  int  // of open brackets and braces
	quote  byte // of the open quoted scalar, or 0
	plain  bool // a plain scalar or a block scalar is open
	start  int  // offset in its line of the last scalar
	parent int  // offset in its line of the last key or dash outside brackets
}

// missing returns the offsets in the next line before which a space is missing.
func (s *spaceScanner) missing(line []byte) (offsets []int) {
	i := len(line) - len(bytes.TrimLeft(line, " "))
	switch {
	case startsDocument(line):
		*s, i = spaceScanner{}, len("---")
	case s.plain && s.depth == 0:
		if i > s.parent || blankAt(line, i) { // the scalar continues
			return nil
		}
		s.plain = false
	}
	for ; i < len(line); i++ {
		switch c := line[i]; {
		case s.quote == '"' && c == '\\':
			i++
		case s.quote != 0:
			if c == s.quote {
				s.quote = 0
			}
		case c == '#' && (i == 0 || blankAt(line, i-1)):
			return offsets
		case c == '#' && !s.plain:
			return append(offsets, i)
		case c == ':' && s.plain && s.depth > 0 && i+1 < len(line) && (line[i+1] == '{' || line[i+1] == '['):
			offsets, s.plain = append(offsets, i+1), false
		case !blankAt(line, i):
			i = s.token(line, i)
		}
	}
	return offsets
}

// token reads the character at i, which is outside quotes and comments. It returns the offset of the last byte read.
func (s *spaceScanner) token(line []byte, i int) int {
	switch c := line[i]; {
	case c == ':' && (blankAt(line, i+1) || s.depth > 0 && !s.plain):
		if s.plain = false; s.depth == 0 {
			s.parent = s.start
		}
	case s.depth > 0 && strings.IndexByte(",]}", c) >= 0:
		if s.plain = false; c != ',' {
			s.depth--
		}
	case s.plain:
	case c == '{' || c == '[':
		s.depth++
	case c == '"' || c == '\'':
		s.quote, s.start = c, i
	case c == '-' && blankAt(line, i+1):
		s.parent = i
	case c == '&' || c == '!': // an anchor or a tag precedes its value
		for !blankAt(line, i+1) && strings.IndexByte(",]}", line[i+1]) < 0 {
			i++
		}
	default:
		s.plain, s.start = true, i
	}
	return i
}

func blankAt(line []byte, i int) bool {
	return i >= len(line) || line[i] == ' ' || line[i] == '\t' || line[i] == '\n'
}
