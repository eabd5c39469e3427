package definitions

import (
	"regexp/syntax"
	"slices"
	"strings"

	"weida/internal/text/pattern"
)

// This file finds the names and prefixes that a regular expression stands for.

// entry is a name without its virtual host, or all names that begin with a text.
type entry struct {
	text   string
	prefix bool
}

func (e entry) covers(other entry) bool {
	return e == other || e.prefix && strings.HasPrefix(other.text, e.text)
}

// A shape is one alternative of an expression. Runes below 256 are literal bytes, and these stand for the rest.
const (
	atStart  = "\u0100"
	atEnd    = "\u0101"
	anything = "\u0102" // .*
	anyByte  = "\u0103" // .
	optional = "\u0104" // something else that matches the empty text
	opaque   = "\u0105"

	shapesMax = 256
	classMax  = 16 // characters of a class that is spelled out
)

// rightOfPattern returns the names that a pattern matches. complete says that it matches nothing but the entries.
func rightOfPattern(p pattern.RabbitMQ, key string) (r right, complete bool) {
	r = right{key: key, matches: p.Matches}
	re, excludes := p.Parts()
	if re == nil {
		return r, true
	}
	shapes := []string{opaque}
	if tree, err := syntax.Parse(re.String(), syntax.Perl); err == nil {
		shapes = shapesOf(tree)
	}
	complete = true
	for _, shape := range shapes {
		switch e, ok := entryOf(shape); {
		case !ok || excludes:
			complete = false
		case e == entry{}: // no name is empty
			continue
		default:
			r.entries = append(r.entries, e)
		}
		r.parts = append(r.parts, longestLiteral(shape))
	}
	return r, complete
}

// longestLiteral returns the longest run of literal bytes in a shape.
func longestLiteral(shape string) string {
	var longest, run []byte
	for _, r := range shape {
		if r >= 256 {
			run = nil
		} else if run = append(run, byte(r)); len(run) > len(longest) {
			longest = run
		}
	}
	return string(longest)
}

func shapesOf(re *syntax.Regexp) (shapes []string) {
	switch re.Op {
	case syntax.OpEmptyMatch:
		shapes = []string{""}
	case syntax.OpBeginText:
		shapes = []string{atStart}
	case syntax.OpEndText:
		shapes = []string{atEnd}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL: // no name has a line end
		shapes = []string{anyByte}
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase == 0 && slices.Max(re.Rune) < 256 {
			shapes = []string{string(re.Rune)}
		}
	case syntax.OpCharClass:
		shapes = shapesOfClass(re.Rune)
	case syntax.OpCapture:
		shapes = shapesOf(re.Sub[0])
	case syntax.OpQuest:
		shapes = append(shapesOf(re.Sub[0]), "")
	case syntax.OpStar:
		if shapes = []string{optional}; slices.Equal(shapesOf(re.Sub[0]), []string{anyByte}) {
			shapes = []string{anything}
		}
	case syntax.OpPlus:
		if slices.Equal(shapesOf(re.Sub[0]), []string{anyByte}) {
			shapes = []string{anyByte + anything}
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			shapes = append(shapes, shapesOf(sub)...)
		}
	case syntax.OpConcat:
		shapes = shapesOfSequence(re.Sub)
	default:
	}
	if len(shapes) == 0 || len(shapes) > shapesMax {
		return []string{opaque}
	}
	return shapes
}

func shapesOfClass(ranges []rune) (shapes []string) {
	for pair := range slices.Chunk(ranges, 2) {
		for r := pair[0]; r <= pair[1]; r++ {
			if r >= 256 || len(shapes) == classMax {
				return nil
			}
			shapes = append(shapes, string(r))
		}
	}
	return shapes
}

func shapesOfSequence(parts []*syntax.Regexp) []string {
	shapes := []string{""}
	for _, part := range parts {
		var longer []string
		for _, tail := range shapesOf(part) {
			for _, head := range shapes {
				longer = append(longer, head+tail)
			}
		}
		if shapes = longer; len(shapes) > shapesMax {
			return nil
		}
	}
	return shapes
}

// entryOf returns the entry that matches the same names as a shape, if there is one.
func entryOf(shape string) (entry, bool) {
	body := strings.TrimLeft(shape, atStart)
	anchored := body != shape
	open := !strings.HasSuffix(body, atEnd)
	body = strings.TrimRight(body, atEnd)
	if open = open || strings.HasSuffix(body, anything); open {
		body = strings.TrimRight(body, anything+optional)
	}
	if (open || !anchored) && (body == "" || body == anyByte) {
		return entry{prefix: true}, true
	}
	var text []byte
	for _, r := range body {
		if r >= 256 {
			return entry{}, false
		}
		text = append(text, byte(r))
	}
	return entry{string(text), open}, anchored
}
