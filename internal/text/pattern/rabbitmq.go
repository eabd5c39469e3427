package pattern

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// RabbitMQ is a regular expression of RabbitMQ. It is not anchored, and it matches bytes.
type RabbitMQ struct {
	re       *regexp.Regexp // nil matches nothing
	excluded []*regexp.Regexp
}

// nowhere matches the idiom for "does not contain", ^((?!X).)*$.
var nowhere = regexp.MustCompile(`^\^\((?:\?:)?\(\?!(.*)\)\.\)\*\$$`)

// CompileRabbitMQ reports false for an expression that it cannot evaluate. Of PCRE's additions to Go's syntax, it knows
// the usual negative lookaheads: those at the start, and the idiom nowhere.
func CompileRabbitMQ(source string) (p RabbitMQ, ok bool) {
	source = bytesAsRunes(source)
	var excluded []string
	if m := nowhere.FindStringSubmatch(source); m != nil && indexOutside(m[1], ')') < 0 {
		source, excluded = "", []string{m[1]}
	}
	for strings.HasPrefix(source, "^(?!") && indexOutside(source, '|') < 0 {
		rest := source[len("^(?!"):]
		end := indexOutside(rest, ')')
		if end < 0 || strings.IndexAny(rest[end+1:], "*+?{") == 0 {
			return RabbitMQ{}, false
		}
		source, excluded = "^"+rest[end+1:], append(excluded, "^(?:"+rest[:end]+")")
	}
	for _, one := range append(excluded, source) {
		re, _, err := Compile(one, StepsMax)
		if err != nil {
			return RabbitMQ{}, false
		}
		p.excluded = append(p.excluded, re)
	}
	return RabbitMQ{p.excluded[len(excluded)], p.excluded[:len(excluded)]}, true
}

// Parts returns the expression without its negative lookaheads, or nil if it is invalid, and whether it has any.
func (p RabbitMQ) Parts() (_ *regexp.Regexp, excludes bool) { return p.re, len(p.excluded) > 0 }

// Matches reports whether the pattern matches a name.
func (p RabbitMQ) Matches(name string) bool {
	name = bytesAsRunes(name)
	return p.re != nil && p.re.MatchString(name) &&
		!slices.ContainsFunc(p.excluded, func(re *regexp.Regexp) bool { return re.MatchString(name) })
}

// indexOutside returns the first position of c outside groups, classes and escapes, or -1.
func indexOutside(source string, c byte) int {
	depth, inClass := 0, false
	for i := 0; i < len(source); i++ {
		switch b := source[i]; {
		case b == '\\':
			i++
		case inClass:
			inClass = b != ']'
		case b == c && depth == 0:
			return i
		case b == '[':
			inClass = true
		case b == '(':
			depth++
		case b == ')':
			depth--
		}
	}
	return -1
}

// bytesAsRunes makes a character of each byte, so that package regexp counts as RabbitMQ does.
func bytesAsRunes(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII }) {
		return text
	}
	runes := make([]rune, len(text))
	for i := range len(text) {
		runes[i] = rune(text[i])
	}
	return string(runes)
}
