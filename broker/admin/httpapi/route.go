package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"weida/broker/api/status"
	"weida/internal/lists"
	"weida/internal/text/spelling"
)

// Route is one method on one path. The handler and the OpenAPI description use the same table of routes.
type Route struct {
	Method string // GET answers HEAD as well
	// Path may contain {name}, which matches one percent-escaped segment. It may end with ReaderSegment.
	Path    string
	Summary string
	Params  []Param
	Headers []Param // optional headers of the request
	Body    any     // zero value of what the request carries; nil is nothing
	Answers []Answer
	Serve   func(http.ResponseWriter, *Call) error
	Needs   Need
}

// Param is one parameter of a query, or one header.
type Param struct {
	Name string
	Doc  string
	// Repeats allows a parameter more than once. Call.Query has its first value.
	Repeats bool
}

// Answer describes a successful response.
type Answer struct {
	Status int
	Body   any    // zero value of what comes as JSON; nil if it is something else
	Kind   string // of what is not JSON
}

// OK describes a response with the status 200 and the JSON of v.
func OK(v any) []Answer { return []Answer{{Status: http.StatusOK, Body: v}} }

// OKAs describes a response with the status 200 and a media type other than JSON.
func OKAs(kind string) []Answer { return []Answer{{Status: http.StatusOK, Kind: kind}} }

// JSON completes a route whose response is what serve returns. It sets Serve and Answers, so that they agree.
func JSON[T any](serve func(*Call) (T, error), rt Route) Route {
	rt.Answers = OK(*new(T))
	rt.Serve = func(w http.ResponseWriter, c *Call) error {
		v, err := serve(c)
		if err == nil {
			WriteJSON(w, http.StatusOK, v)
		}
		return err
	}
	return rt
}

// RawBody is the body of a route that takes any bytes.
type RawBody struct{}

// ReaderSegment matches one more percent-escaped segment at the end of a path.
const ReaderSegment = "/{reader}"

// Fits reports whether an escaped path matches the route, and returns the segment for {name}.
func (rt *Route) Fits(path string) (segment string, ok bool) {
	if last := rt.Path[len(rt.Path)-1:]; last != "}" && !strings.HasSuffix(path, last) { // most routes differ here
		return "", false
	}
	pattern, hasReader := strings.CutSuffix(rt.Path, ReaderSegment)
	if hasReader {
		path = path[:max(strings.LastIndexByte(path, '/'), 0)]
	}
	before, after, named := strings.Cut(pattern, "{name}")
	if !named {
		return "", path == rt.Path
	}
	rest, ok := strings.CutPrefix(path, before)
	if !ok {
		return "", false
	}
	segment, ok = strings.CutSuffix(rest, after)
	return segment, ok && (after == "" || !strings.Contains(segment, "/"))
}

// ParseQuery sets c.Query.
func (rt *Route) ParseQuery(c *Call) (err error) {
	c.Query, err = query(c.Request, rt.Params)
	return err
}

// query parses the query. Each parameter must be known, and appear at most once unless it repeats.
func query(r *http.Request, params []Param) (map[string]string, error) {
	known := lists.Map(params, func(p Param) string { return p.Name })
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, Bad("the query cannot be read: %v", err)
	}
	m := make(map[string]string, len(values))
	for name, list := range values {
		if !slices.Contains(known, name) {
			hint := ""
			if i := meant(name, known); i >= 0 {
				hint = "; did you mean " + known[i] + "?"
			}
			return nil, Bad("%q is not a parameter of this route%s", status.Clip(name), hint)
		}
		if len(list) != 1 && !params[slices.Index(known, name)].Repeats {
			return nil, Bad("the parameter %s appears more than once", name)
		}
		m[name] = list[0]
	}
	return m, nil
}

// meant returns the index of the parameter that an unknown name most likely stands for, or -1. A parameter whose last
// word is the name, as routingKey for key, comes before one with a similar spelling.
func meant(name string, known []string) int {
	for i, k := range known {
		if last := strings.LastIndexFunc(k, unicode.IsUpper); last > 0 && strings.EqualFold(k[last:], name) {
			return i
		}
	}
	return spelling.Nearest(name, known)
}
