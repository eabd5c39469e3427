package document

import (
	"bytes"
	"errors"
	"io"
	"unicode"

	"go.yaml.in/yaml/v4"
)

// eachYAML calls visit with the root of each YAML document.
func eachYAML(text source, visit func(*yaml.Node) error) error {
	if at := bytes.IndexFunc(text, forbidden); at >= 0 {
		return text.errorAtOffset(at, "YAML does not allow the control character %U",
			bytes.Runes(text[at:min(at+3, len(text))])[0])
	}
	if err := checkPunctuation(text); err != nil {
		return err
	}
	// The parser reads YAML 1.2, but refuses a directive that says so.
	parsed := bytes.ReplaceAll(append([]byte("\n"), text...), []byte("\n%YAML 1.2"), []byte("\n%YAML 1.1"))[1:]
	loader, err := yaml.NewLoader(bytes.NewReader(parsed), yaml.WithPlugin(parserLimits{}))
	if err != nil {
		return err
	}
	for {
		var doc yaml.Node
		switch err := loader.Load(&doc); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return syntaxError(text, err)
		}
		for _, root := range doc.Content {
			if err := visit(root); err != nil {
				return err
			}
		}
	}
}

// forbidden reports the characters that the parser refuses without naming a line.
func forbidden(r rune) bool {
	return unicode.IsControl(r) && r != '\n' && r != '\t' && r != 0x85 || r == 0xfffe || r == 0xffff
}

// syntaxError gives an error of the parser the form of all others.
func syntaxError(text source, err error) error {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok || e.Mark.Line == 0 {
		return err
	}
	at, message := e.Mark, shown(e.Message)
	if end := len(bytes.TrimRight(text, " \t\n")); at.Line > bytes.Count(text[:end], []byte("\n"))+1 {
		// The end of the file is no place to look. What was left open is, or else the last character.
		message = "the file ends too early: " + message
		if at = e.ContextMark; at.Line == 0 || at == e.Mark {
			return text.errorAtOffset(max(end-1, 0), "%s", message)
		}
	} else if from := e.ContextMark; from.Line != 0 && from.Line != at.Line {
		message += " (" + e.ContextMsg + " that begins at " + from.String() + ")"
	}
	line := text.line(at.Line)
	if indent := line[:len(line)-len(bytes.TrimLeft(line, " \t"))]; bytes.IndexByte(indent, '\t') >= 0 {
		message += "; YAML is indented with spaces, and this line has a tab"
	}
	return text.errorAtLine(at.Line, at.Column, message)
}

// Marshal writes a struct with yaml tags, or a node, as YAML.
func Marshal(v any) ([]byte, error) {
	root, ok := v.(*yaml.Node)
	if !ok {
		root = new(yaml.Node)
		if err := root.Encode(v); err != nil {
			return nil, err
		}
	}
	setStyles(root)
	return yaml.Dump(root, yaml.WithIndent(2), yaml.WithCompactSeqIndent(true), yaml.WithLineWidth(-1),
		yaml.WithQuotePreference(yaml.QuoteDouble))
}

// FromJSON converts one JSON value to YAML and keeps the order of its keys.
func FromJSON(raw []byte) ([]byte, error) {
	root, err := newJSONParser(raw).document()
	if err != nil {
		return nil, err
	}
	return Marshal(root)
}

// setStyles puts quotes around the strings that this package or a YAML 1.1 reader would misread without them.
// The library quotes those that look like YAML 1.2 numbers.
func setStyles(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!str" {
		n.Style = 0
		_, boolean := parseBool(n.Value)
		unprintable := bytes.ContainsFunc([]byte(n.Value), func(r rune) bool { return !unicode.IsPrint(r) })
		if boolean || unprintable || n.Value == "<<" || pastedCharacter(n.Value) != "" {
			n.Style = yaml.DoubleQuotedStyle
		}
	}
	for _, child := range n.Content {
		setStyles(child)
	}
}
