package document

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// eachYAML calls visit with the root of each YAML document.
func eachYAML(text source, visit func(*yaml.Node) error) error {
	if err := checkPunctuation(text); err != nil {
		return err
	}
	m, visited := mask(text), 0
	err := loadYAML(m, func(root *yaml.Node) error {
		visited++
		return visit(root)
	})
	if _, ok := errors.AsType[*yaml.LoadError](err); !ok {
		return err
	}
	// Spaces are added only after a syntax error, so valid YAML is always read as it is.
	if m.masked, m.spaces = addSpaces(m.masked); len(m.spaces) > 0 {
		err = loadYAML(m, func(root *yaml.Node) error {
			if visited--; visited >= 0 {
				return nil
			}
			return visit(root)
		})
	}
	return syntaxError(m, err)
}

func loadYAML(m maskedText, visit func(*yaml.Node) error) error {
	loader, err := yaml.NewLoader(bytes.NewReader(m.masked), yaml.WithPlugin(parserLimits{}))
	if err != nil {
		return err
	}
	for {
		var doc yaml.Node
		switch err := loader.Load(&doc); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		for _, root := range doc.Content {
			if err := m.restore(root); err != nil {
				return err
			}
			m.spaces.restore(root)
			if err := visit(root); err != nil {
				return err
			}
		}
	}
}

// syntaxError gives an error of the parser the form of all others.
func syntaxError(m maskedText, err error) error {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok || e.Mark.Line == 0 {
		return err
	}
	if err := m.unreadableError(e.Mark.Line, e.Mark.Line); err != nil {
		return err
	}
	e.Mark.Column = m.spaces.column(e.Mark.Line, e.Mark.Column)
	e.ContextMark.Column = m.spaces.column(e.ContextMark.Line, e.ContextMark.Column)
	if strings.Contains(e.Message, errTooDeep.Error()) {
		return m.original.errorAtLine(e.Mark.Line, e.Mark.Column, errTooDeep.Error())
	}
	text, at, message := m.original, e.Mark, shown(m.original.parserText(e.Message))
	if end := len(bytes.TrimRight(text, " \t\n")); at.Line > bytes.Count(text[:end], []byte("\n"))+1 {
		// The end of the file is no place to look. What was left open is, or else the last character.
		message = "the file ends too early: " + message
		if at = e.ContextMark; at.Line == 0 || at == e.Mark {
			return text.errorAtOffset(max(end-1, 0), "%s", message)
		}
	} else if from := e.ContextMark; from.Line != 0 && from.Line != at.Line {
		message += " (" + e.ContextMsg + " that begins at " + from.String() + ")"
	}
	return text.errorAtLine(at.Line, at.Column, message+syntaxHint(text, at.Line))
}

var (
	// tightKey matches a key outside braces that a bracket follows without a space.
	tightKey = regexp.MustCompile(`^(- +)?\w+:[{\[]`)
	// reservedStart matches an unquoted value whose first character has a meaning in YAML.
	reservedStart = regexp.MustCompile(`(?:^- +|: +|[\[,] *)([%@*\x60])`)
)

// syntaxHint names a common cause of a syntax error on a line. The parser often fails one line after the cause.
func syntaxHint(text source, failed int) string {
	before := failed - 1
	if strings.TrimRight(string(text.line(before)), " \r\n") == "{" {
		before-- // stray text above indented JSON swallows the opening brace
	}
	for _, number := range []int{failed, before} {
		line := string(text.line(number))
		content := strings.TrimLeft(line, " \t")
		cause := ""
		switch {
		case strings.Contains(line[:len(line)-len(content)], "\t"):
			cause = "has a tab in its indentation; YAML is indented with spaces"
		case strings.Contains(line, "\u00a0"):
			cause = "has a no-break space (U+00A0); replace it with a plain space"
		case strings.HasPrefix(content, "```"):
			cause = "is a Markdown fence; remove it"
		case strings.HasPrefix(content, "//"):
			cause = "begins with //; a comment begins with #"
		case tightKey.MatchString(content):
			cause = "has a colon without a space after it"
		case number == failed && reservedStart.MatchString(content) && text.secret():
			cause = "has a value that begins with a reserved character; put the value in quotes"
		case number == failed && reservedStart.MatchString(content):
			cause = "has a value that begins with " + reservedStart.FindStringSubmatch(content)[1] + "; put the value in quotes"
		default:
			continue
		}
		return fmt.Sprintf("; line %d %s", number, cause)
	}
	return ""
}

// Marshal writes a struct with yaml tags, a Mapping or a node as YAML.
func Marshal(v any) ([]byte, error) {
	root, err := nodeOf(v)
	if err != nil {
		return nil, err
	}
	text, err := yaml.Dump(root, yaml.WithIndent(2), yaml.WithCompactSeqIndent(true), yaml.WithLineWidth(-1),
		yaml.WithQuotePreference(yaml.QuoteDouble))
	return escapeUnprintable(text), err
}

// escapeUnprintable escapes the characters that the library writes although a terminal would hide or obey them, such as
// U+202E. setStyles has put each of them in double quotes.
func escapeUnprintable(text []byte) (escaped []byte) {
	for _, r := range string(text) {
		switch {
		case r == '\n' || unicode.IsPrint(r):
			escaped = utf8.AppendRune(escaped, r)
		case r <= math.MaxUint16:
			escaped = fmt.Appendf(escaped, `\u%04X`, r)
		default:
			escaped = fmt.Appendf(escaped, `\U%08X`, r)
		}
	}
	return escaped
}

// Mapping is a YAML mapping that keeps the order of its entries.
type Mapping []Entry

// Entry is one key of a Mapping, with any value that Marshal can write.
type Entry struct {
	Key   string
	Value any
}

// nodeOf converts a value for Marshal. The library would write and parse each level of a Mapping again.
func nodeOf(v any) (*yaml.Node, error) {
	n, children := &yaml.Node{Kind: yaml.SequenceNode}, []any(nil)
	switch v := v.(type) {
	case *yaml.Node:
		setStyles(v)
		return v, nil
	case string:
		n = &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: v}
		if setStyles(n); strings.Contains(v, "- ") { // the released OpenAPI text quotes these
			n.Style = yaml.DoubleQuotedStyle
		}
	case Mapping:
		n.Kind = yaml.MappingNode
		for _, e := range v {
			children = append(children, e.Key, e.Value)
		}
	case []Mapping:
		for _, m := range v {
			children = append(children, m)
		}
	default:
		err := n.Encode(v)
		setStyles(n)
		return n, err
	}
	for _, child := range children {
		c, err := nodeOf(child)
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, c)
	}
	return n, nil
}

// FromJSON converts one JSON value to YAML and keeps the order of its keys.
func FromJSON(raw []byte) ([]byte, error) {
	root, err := newJSONParser(raw).document()
	if err != nil {
		return nil, err
	}
	return Marshal(root)
}

// typedInYAML11 matches the words, numbers and times that only YAML 1.1 reads as something else than text.
var typedInYAML11 = regexp.MustCompile(`^(?:[=yYnN]|\d{4}-\d\d?-\d\d?(?:[Tt ].*)?|` +
	`[-+]?(?:0b[01_]+|0x[\da-fA-F_]+|(?:\d[\d_]*(?::[0-5]?\d)*(?:\.[\d_]*)?|\.[\d_]+)(?:[eE][-+]\d+)?))$`)

// setStyles puts quotes around the strings that this package or a YAML 1.1 reader would misread without them.
// The library quotes those that look like YAML 1.2 numbers.
func setStyles(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!str" {
		n.Style = 0
		_, boolean := parseBool(n.Value)
		unprintable := strings.ContainsFunc(n.Value, func(r rune) bool { return !unicode.IsPrint(r) })
		if boolean || unprintable || n.Value == "<<" || typedInYAML11.MatchString(n.Value) || pastedCharacter(n.Value) != "" {
			n.Style = yaml.DoubleQuotedStyle
		}
	}
	for _, child := range n.Content {
		setStyles(child)
	}
}
