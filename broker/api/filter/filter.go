// Package filter tests messages against an operator's conditions. A node uses it for a backlog, and the command line
// for a history.
package filter

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/text/pattern"
)

const (
	// bodyMax is how many bytes at the start of a body are searched.
	bodyMax = 16 << 20
	// stepsMax limits the instructions of all patterns. Matching takes up to that many steps for each byte.
	stepsMax = 500
	// matchStepsMax limits the steps for one body. Patterns with many instructions search less of it.
	matchStepsMax = 1 << 27
	// conditionMax limits the bytes of a condition, and of all patterns. repeatsMax limits the conditions of one kind.
	conditionMax, repeatsMax = 4096, 16
)

// Filter is the conditions of a search. A message must meet all of them.
type Filter struct {
	group    []byte
	headers  wire.Headers
	contains [][]byte
	patterns []*regexp.Regexp
	bodyMax  int64
}

// Compile checks the conditions of a query. Its error is for the operator.
func Compile(q *status.SearchQuery) (*Filter, error) {
	f := &Filter{group: q.Group}
	contains, matches := q.BodyConditions()
	for _, text := range contains {
		f.contains = append(f.contains, []byte(text))
		f.bodyMax = bodyMax
	}
	all := slices.Concat(q.Headers, f.contains, [][]byte{q.Group, []byte(strings.Join(matches, ""))})
	tooLong := func(b []byte) bool { return len(b) > conditionMax }
	if max(len(q.Headers), len(contains), len(matches)) > repeatsMax || slices.ContainsFunc(all, tooLong) {
		return nil, fmt.Errorf("a search has at most %d headers, texts and patterns each, and at most %d bytes in "+
			"each condition and in all patterns", repeatsMax, conditionMax)
	}
	for _, h := range q.Headers {
		key, value, found := strings.Cut(string(h), "=")
		if !found || key == "" {
			return nil, fmt.Errorf("a header is given as KEY=VALUE, not %q", status.Clip(string(h)))
		}
		f.headers = append(f.headers, wire.Header{Key: key, Value: value})
	}
	total := 0
	for _, text := range matches {
		compiled, steps, err := pattern.Compile(text, stepsMax-total)
		if e, ok := errors.AsType[*syntax.Error](err); ok {
			return nil, fmt.Errorf("the pattern does not compile: %s: %q", e.Code, status.Clip(e.Expr))
		} else if err != nil {
			return nil, err
		}
		total += steps
		f.patterns = append(f.patterns, compiled)
		f.bodyMax = min(bodyMax, matchStepsMax/int64(total))
	}
	return f, nil
}

// NeedsHeaders reports whether no message without headers can match.
func (f *Filter) NeedsHeaders() bool { return len(f.group)+len(f.headers) > 0 }

// BodyMax returns how many bytes at the start of a body are searched. It is 0 if no condition concerns the body.
func (f *Filter) BodyMax() int64 { return f.bodyMax }

// MatchesHeaders compares the group and the headers, with those of AMQP as text. Case does not matter in a key.
func (f *Filter) MatchesHeaders(h wire.Headers) bool {
	if len(f.group) > 0 && h.Get(wire.HeaderGroup) != string(f.group) {
		return false
	}
	return client.HasHeaders(h, f.headers)
}

// MatchesBody reports whether the start of a body has all texts and patterns.
func (f *Filter) MatchesBody(body []byte) bool {
	return !slices.ContainsFunc(f.contains, func(text []byte) bool { return !bytes.Contains(body, text) }) &&
		!slices.ContainsFunc(f.patterns, func(re *regexp.Regexp) bool { return !re.Match(body) })
}
