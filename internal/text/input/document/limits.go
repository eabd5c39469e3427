package document

import (
	"bytes"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// The limits of a file, besides its size.
const (
	// DepthMax bounds how deeply lists and mappings nest, with aliases expanded.
	DepthMax = 32
	// ValuesMax bounds the keys and values of one JSON document, and the punctuation of one YAML document.
	ValuesMax = 200_000
	// AliasValuesMax bounds the keys and values that aliases add to a file.
	AliasValuesMax = 1_000_000
	// AliasBytesMax bounds the text that aliases add to a file.
	AliasBytesMax = 16 << 20
)

var errTooDeep = fmt.Errorf("lists and mappings nest more than %d deep", DepthMax)

// limiter enforces the limits on the parsed documents of one file. It also refuses duplicate keys.
type limiter struct {
	text                    source
	aliasValues, aliasBytes int
}

// check walks n, which depth collections enclose. alias is the outermost alias that is being expanded, or nil.
func (l *limiter) check(n *yaml.Node, depth int, alias *yaml.Node) error {
	if alias == nil && n.Kind == yaml.AliasNode {
		alias = n
	}
	n = resolve(n)
	at := n
	if alias != nil {
		at = alias
		l.aliasValues++
		l.aliasBytes += len(n.Value)
		if l.aliasValues > AliasValuesMax || l.aliasBytes > AliasBytesMax {
			return l.text.errorAt(at, "aliases expand to more than %d values or %d MiB", AliasValuesMax, AliasBytesMax>>20)
		}
	}
	if n.Kind == yaml.ScalarNode {
		return nil
	}
	if depth == DepthMax { // this also ends an alias that contains itself
		return l.text.errorAt(at, "%v", errTooDeep)
	}
	for _, child := range n.Content {
		if err := l.check(child, depth+1, alias); err != nil {
			return err
		}
	}
	if n.Kind == yaml.MappingNode && alias == nil {
		return l.uniqueKeys(n)
	}
	return nil
}

func (l *limiter) uniqueKeys(mapping *yaml.Node) error {
	seen := make(map[string]*yaml.Node)
	for i := 0; i < len(mapping.Content); i += 2 {
		at := mapping.Content[i]
		key := resolve(at)
		if key.Kind != yaml.ScalarNode {
			return l.text.errorAt(at, "a key has to be text; if this is a placeholder of a template, fill it in")
		}
		if first := seen[key.Value]; first != nil {
			if err := l.text.strayKey(mapping, at, mapping.Content[i+1]); err != nil {
				return err
			}
			return l.text.errorAt(at, "mapping key %q already defined at [%d:%d]", clip(key.Value), first.Line, first.Column)
		}
		seen[key.Value] = at
	}
	return nil
}

// checkPunctuation bounds the memory that parsing a YAML document takes. The parser holds every token and node of a
// document, a few hundred bytes each, and cannot be stopped at a count. It makes at most a few for each punctuation
// mark, so the marks are counted beforehand.
func checkPunctuation(text source) error {
	count, offset := 0, 0
	for line := range bytes.Lines(text) {
		if startsDocument(line) {
			count = 0
		}
		for i, c := range line {
			ruler := (c == '-' || c == '#') && i > 0 && line[i-1] == c
			if ruler || strings.IndexByte(`-#,:?[]{}"'&*!|>%`, c) < 0 {
				continue
			}
			if count++; count > ValuesMax {
				return text.errorAtOffset(offset+i, "the document is too large or nests too deep: it has more than %d "+
					"punctuation marks", ValuesMax)
			}
		}
		if bytes.HasPrefix(line, []byte("...")) {
			count++
		}
		offset += len(line)
	}
	return nil
}

// startsDocument reports whether a line is a document marker.
func startsDocument(line []byte) bool {
	rest, ok := bytes.CutPrefix(line, []byte("---"))
	return ok && (len(rest) == 0 || rest[0] == ' ' || rest[0] == '\t' || rest[0] == '\n')
}

// parserLimits stops the YAML parser at the depth limit.
type parserLimits struct{}

// CheckDepth implements yaml.LoaderLimitsPlugin.
func (parserLimits) CheckDepth(depth int, _ *yaml.DepthContext) error {
	if depth > DepthMax {
		return errTooDeep
	}
	return nil
}

// CheckAlias implements yaml.LoaderLimitsPlugin. Loading into a node expands no alias; limiter counts them.
func (parserLimits) CheckAlias(_, _ int) error { return nil }
