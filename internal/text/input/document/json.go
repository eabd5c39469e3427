package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"weida/internal/text/input"
)

// JSON has a parser of its own, because YAML parsers refuse some of it: objects one after another, and the surrogate
// pairs in which many programs write characters outside the Basic Multilingual Plane.

// errNotJSON says that a file that begins with a brace has to be read as YAML.
var errNotJSON = errors.New("not JSON")

// eachJSON calls visit with the root of each JSON document. If it returns errNotJSON, it has not called visit.
func eachJSON(text source, visit func(*yaml.Node) error) error {
	count, err := countJSON(text)
	if err != nil {
		return err
	}
	if err := input.CheckUTF8(text); err != nil {
		return err
	}
	p := newJSONParser(text)
	for range count {
		root, err := p.document()
		if err != nil {
			return err
		}
		if err := visit(root); err != nil {
			return err
		}
	}
	return nil
}

// countJSON checks the syntax of all documents and counts them.
func countJSON(text source) (int, error) {
	dec := json.NewDecoder(bytes.NewReader(text))
	var raw json.RawMessage
	for count := 0; ; count++ {
		rest := bytes.TrimLeft(text[dec.InputOffset():], " \t\n")
		err := dec.Decode(&raw)
		switch {
		case err == nil:
			continue
		case errors.Is(err, io.EOF):
			return count, nil
		case count == 0 || bytes.IndexAny(rest, "-#.") == 0: // flow style, a document marker or a comment
			return 0, errNotJSON
		}
		at := len(text) - len(rest)
		// The offsets in a Decoder's errors leave out some white space, so the document is checked again alone.
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(rest, &raw)); ok {
			at += max(int(syntax.Offset)-1, 0)
		}
		return 0, text.errorAtOffset(at, "document %d: %s", count+1, text.parserText(err.Error()))
	}
}

// jsonParser builds YAML nodes, with their positions, from JSON.
type jsonParser struct {
	text                 source
	dec                  *json.Decoder
	offset, line, column int // of the last token
	values, valuesMax    int // in the current document
}

func newJSONParser(text source) *jsonParser {
	p := &jsonParser{text: text, dec: json.NewDecoder(bytes.NewReader(text)), line: 1, column: 1, valuesMax: ValuesMax}
	p.dec.UseNumber()
	return p
}

func (p *jsonParser) document() (*yaml.Node, error) {
	p.values = 0
	return p.value(0)
}

// advance moves the position to the start of the next token.
func (p *jsonParser) advance() {
	for end := int(p.dec.InputOffset()); p.offset < len(p.text); p.offset++ {
		switch c := p.text[p.offset]; {
		case p.offset >= end && strings.IndexByte(" \t\r\n,:", c) < 0:
			return
		case c == '\n':
			p.line, p.column = p.line+1, 1
		case utf8.RuneStart(c):
			p.column++
		}
	}
}

func (p *jsonParser) value(depth int) (*yaml.Node, error) {
	p.advance()
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: p.line, Column: p.column}
	if p.values++; p.values > p.valuesMax {
		return nil, p.text.errorAt(n, "the document is too large: it has more than %d keys and values", p.valuesMax)
	}
	token, err := p.dec.Token()
	if err != nil {
		return nil, p.text.errorAt(n, "%v", err)
	}
	switch t := token.(type) {
	case json.Delim:
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
		if t == '{' {
			n.Kind, n.Tag = yaml.MappingNode, "!!map"
		}
		return n, p.children(n, depth)
	case string:
		n.Tag, n.Value, n.Style = "!!str", t, yaml.DoubleQuotedStyle
		if strings.ContainsRune(t, utf8.RuneError) && hasLoneSurrogate(p.text[p.offset:p.dec.InputOffset()]) {
			return nil, p.text.errorAt(n, `a \u escape in this text is half a character`)
		}
	case json.Number:
		n.Tag, n.Value = "!!int", t.String()
		if strings.ContainsAny(n.Value, ".eE") {
			n.Tag = "!!float"
		}
	case bool:
		n.Tag, n.Value = "!!bool", strconv.FormatBool(t)
	default:
		n.Tag, n.Value = "!!null", "null"
	}
	return n, nil
}

func (p *jsonParser) children(n *yaml.Node, depth int) error {
	if depth == DepthMax {
		return p.text.errorAt(n, "%v", errTooDeep)
	}
	for p.dec.More() {
		child, err := p.value(depth + 1)
		if err != nil {
			return err
		}
		n.Content = append(n.Content, child)
	}
	_, err := p.dec.Token() // the closing bracket
	return err
}

var (
	surrogatePair = regexp.MustCompile(`^(?i)\\ud[89ab]..\\ud[c-f]`)
	surrogate     = regexp.MustCompile(`^(?i)\\ud[89a-f]`)
)

// hasLoneSurrogate reports whether a JSON string has an escape that encoding/json replaces by U+FFFD.
func hasLoneSurrogate(literal []byte) bool {
	const pair = len(`\ud83d\ude00`)
	for i := 0; i < len(literal); i++ {
		if literal[i] != '\\' {
			continue
		}
		switch escape := literal[i:min(i+pair, len(literal))]; {
		case surrogatePair.Match(escape):
			i += pair - 1
		case surrogate.Match(escape):
			return true
		default:
			i++
		}
	}
	return false
}
