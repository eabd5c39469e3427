// Package search finds the messages of a queue that meet an operator's conditions. A search reads a bounded amount for
// each request, from a view of the queue, and all searches of a node share a part of one processor.
package search

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"weida/broker/internal/amqp/properties"
	"weida/broker/wire"
	"weida/internal/admin/status"
)

const (
	// bodyMax is how many bytes at the start of a body are searched.
	bodyMax = 16 << 20
	// stepsMax limits the instructions of a pattern. Matching takes up to that many steps for each byte.
	stepsMax = 500
	// matchStepsMax limits the steps for one body. A pattern with many instructions searches less of it.
	matchStepsMax = 1 << 27
	// conditionMax limits the bytes of a condition, and headersMax the conditions on headers.
	conditionMax, headersMax = 4096, 16
)

// Filter is the conditions of a search.
type Filter struct {
	group    []byte
	headers  wire.Headers
	contains []byte
	pattern  *regexp.Regexp
	bodyMax  int64 // 0 if no condition concerns the body
}

// Compile checks the conditions of a query. Its error is for the operator.
func Compile(q *status.SearchQuery) (*Filter, error) {
	f := &Filter{group: q.Group, contains: q.Contains}
	all := slices.Concat(q.Headers, [][]byte{q.Group, q.Contains, []byte(q.Matches)})
	if len(q.Headers) > headersMax || slices.ContainsFunc(all, func(b []byte) bool { return len(b) > conditionMax }) {
		return nil, fmt.Errorf("a search has at most %d headers, and at most %d bytes in each condition", headersMax,
			conditionMax)
	}
	for _, h := range q.Headers {
		key, value, found := strings.Cut(string(h), "=")
		if !found || key == "" {
			return nil, fmt.Errorf("a header is given as KEY=VALUE, not %q", status.Clip(string(h)))
		}
		f.headers = append(f.headers, wire.Header{Key: key, Value: value})
	}
	if len(q.Contains) > 0 {
		f.bodyMax = bodyMax
	}
	if q.Matches == "" {
		return f, nil
	}
	steps, err := stepsOf(q.Matches)
	if err != nil {
		return nil, err
	}
	f.bodyMax = min(bodyMax, matchStepsMax/int64(steps))
	f.pattern, err = regexp.Compile(q.Matches)
	return f, err
}

// stepsOf returns the instructions of a pattern.
func stepsOf(pattern string) (int, error) {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if e, ok := errors.AsType[*syntax.Error](err); ok {
		return 0, fmt.Errorf("the pattern does not compile: %s: %q", e.Code, status.Clip(e.Expr))
	} else if err != nil {
		return 0, err
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return 0, err
	}
	if n := len(program.Inst); n > stepsMax {
		return 0, fmt.Errorf("the pattern costs too much: it takes up to %d steps for each byte, and the limit is %d; "+
			"shorten it, or lower its counts of repeats", n, stepsMax)
	}
	return len(program.Inst), nil
}

// needsHeaders reports whether no message without headers can match.
func (f *Filter) needsHeaders() bool { return len(f.group)+len(f.headers) > 0 }

// matchesHeaders compares the headers as a peek shows them, with those of AMQP as text. Case does not matter in a key.
func (f *Filter) matchesHeaders(encoded []byte) (bool, error) {
	if len(f.group) > 0 && !bytes.Equal(wire.GroupOf(encoded), f.group) {
		return false, nil
	}
	if len(f.headers) == 0 {
		return true, nil
	}
	stored, err := wire.ParseHeaders(encoded)
	if err != nil {
		return false, err
	}
	shown := properties.Expand(stored)
	for _, want := range f.headers {
		equal := func(h wire.Header) bool { return h.Value == want.Value && strings.EqualFold(h.Key, want.Key) }
		if !slices.ContainsFunc(shown, equal) {
			return false, nil
		}
	}
	return true, nil
}

func (f *Filter) matchesBody(body []byte) bool {
	return bytes.Contains(body, f.contains) && (f.pattern == nil || f.pattern.Match(body))
}
