package admin

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/wire"
	"weida/internal/text/spelling"
)

// serveRoute dispatches a request. It matches the path as it was sent, because a name may contain an escaped slash.
// The path is never cleaned, because "." and ".." are valid names.
func (h *handler) serveRoute(w *response, c *httpapi.Call) error {
	r := c.Request
	path := r.URL.EscapedPath()
	found, segment, allow := h.match(path)
	if found == nil && h.profile && strings.HasPrefix(path, profilePath) {
		if !httpapi.Reads(r) {
			return wrongMethod(r, "GET, HEAD")
		}
		if err := c.Authorize(httpapi.ClusterAdmin, ""); err != nil {
			return err
		}
		return run(&profiles, w, c)
	}
	if found == nil {
		return unknownPath("there is no %s here", status.Clip(path))
	}
	if likely := h.likelyPath(found, path, segment); likely != "" {
		return unknownPath("there is no %s here; did you mean %s?", status.Clip(path), status.Clip(likely))
	}
	for i := range h.routes {
		rt := &h.routes[i]
		if rt.Path == found.Path && (rt.Method == r.Method || rt.Method == "GET" && httpapi.Reads(r)) {
			return h.dispatch(rt, w, c, segment)
		}
	}
	return wrongMethod(r, strings.Join(allow, ", "))
}

// match returns a route with the longest path that fits, the segment for its name, and the methods of that path.
func (h *handler) match(path string) (found *httpapi.Route, segment string, allow []string) {
	for i := range h.routes {
		rt := &h.routes[i]
		s, fits := rt.Fits(path)
		if !fits || found != nil && len(found.Path) > len(rt.Path) {
			continue
		}
		if found == nil || found.Path != rt.Path {
			allow = nil
		}
		found, segment = rt, s
		allow = append(allow, rt.Method)
		if rt.Method == "GET" {
			allow = append(allow, "HEAD")
		}
	}
	return found, segment, allow
}

// likelyPath returns the path that a request probably means, if the segment that found takes for a name is a name and
// a route below it. The name may have slashes that are not escaped, and the route may be misspelled. Otherwise it
// returns "".
func (h *handler) likelyPath(found *httpapi.Route, path, segment string) string {
	if !strings.Contains(segment, "/") {
		return ""
	}
	parts := strings.Split(segment, "/")
	likely := ""
	for n := max(1, len(parts)-routeDepthMax); n < len(parts); n++ {
		typed := strings.Join(parts[n:], "/")
		var below []string
		for i := range h.routes {
			rest, ok := strings.CutPrefix(h.routes[i].Path, found.Path+"/")
			if ok && !strings.HasSuffix(rest, httpapi.ReaderSegment) && strings.Count(rest, "/") >= strings.Count(typed, "/") {
				below = append(below, rest)
			}
		}
		named := strings.TrimSuffix(path, segment) + strings.Join(parts[:n], "%2F") + "/"
		if slices.Contains(below, typed) {
			return named + typed
		}
		if i := spelling.Nearest(typed, below); i >= 0 && likely == "" {
			likely = named + below[i]
		}
	}
	return likely
}

// routeDepthMax is the most segments that a route has after a name.
const routeDepthMax = 2

// isMistyped reports whether serveRoute answers a path with the one that it probably means.
func (h *handler) isMistyped(path string) bool {
	found, segment, _ := h.match(path)
	return found != nil && h.likelyPath(found, path, segment) != ""
}

// dispatch parses the name, checks the caller's permission, parses the query, and serves the request.
func (h *handler) dispatch(rt *httpapi.Route, w *response, c *httpapi.Call, segment string) (err error) {
	if strings.Contains(rt.Path, "{name}") {
		c.Name, err = unescape(segment)
	}
	if path := c.URL.EscapedPath(); err == nil && strings.HasSuffix(rt.Path, httpapi.ReaderSegment) {
		c.Reader, err = unescape(path[strings.LastIndexByte(path, '/')+1:])
	}
	noteRoute(rt, c)
	if err != nil {
		return err
	}
	if err := c.Authorize(rt.Needs, c.Name); err != nil {
		return err
	}
	if err := rt.ParseQuery(c); err != nil {
		return err
	}
	if err := refuseParamsInBody(rt, c); err != nil {
		return err
	}
	return run(rt, w, c)
}

// run serves a request that is allowed.
func run(rt *httpapi.Route, w *response, c *httpapi.Call) error {
	if c.Caller.Keys == nil {
		return rt.Serve(w, c)
	}
	return serveWhileAllowed(rt, w, c)
}

func unescape(segment string) (string, error) {
	if strings.Contains(segment, "/") {
		return "", httpapi.Bad("a name is one segment of the path: write / in it as %%2F").Because(status.CauseUnknownPath)
	}
	name, err := url.PathUnescape(segment)
	switch {
	case err != nil:
		return "", httpapi.Bad("the name in the path cannot be read: %v", err)
	case name == "":
		return "", httpapi.Bad("the name in the path is empty")
	case !utf8.ValidString(name):
		return "", httpapi.Bad("the name in the path is not UTF-8")
	}
	return name, nil
}

func wrongMethod(r *http.Request, allow string) error {
	no := httpapi.Refuse(http.StatusMethodNotAllowed, wire.BadRequest, "%s is not for %s, only %s", status.Clip(r.Method),
		status.Clip(r.URL.EscapedPath()), allow)
	no.Allow = allow
	return no
}

func unknownPath(format string, args ...any) error {
	return httpapi.Refuse(http.StatusNotFound, wire.BadRequest, format, args...).Because(status.CauseUnknownPath)
}
