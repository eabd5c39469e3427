package admin

import (
	"embed"
	"errors"
	"maps"
	"net/http"
	"net/http/pprof"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/wire"
)

//go:embed page
var pageFiles embed.FS

const (
	htmlKind   = "text/html; charset=utf-8"
	styleKind  = "text/css; charset=utf-8"
	scriptKind = "text/javascript; charset=utf-8"
)

// pagePolicy lets the page contact only this node, and the providers with which people log in.
func pagePolicy(providers []string) string {
	return "default-src 'none'; script-src 'self'; style-src 'self'; connect-src " +
		strings.Join(append([]string{"'self'"}, providers...), " ") +
		"; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
}

// pageRoutes returns the routes of the web page's files.
func pageRoutes() []httpapi.Route {
	file := func(path, does, name, kind string) httpapi.Route {
		serve := func(w http.ResponseWriter, c *httpapi.Call) error { return servePageFile(w, c, name, kind) }
		return httpapi.Route{
			Method: "GET", Path: path, Needs: httpapi.AnyKey, Serve: serve,
			Summary: does, Answers: httpapi.OKAs(kind),
		}
	}
	return []httpapi.Route{
		file("/", "the web page", "index.html", htmlKind),
		file("/page.css", "the web page's style sheet", "page.css", styleKind),
		file("/page.js", "the web page's script", "page.js", scriptKind),
		file("/modules/{name}", "a module of the web page's script", "modules/", scriptKind),
	}
}

// WithPage returns a handler that serves the web page's files to anybody, and passes all other requests to next. The
// files are part of the program, and tell nothing about a cluster.
func WithPage(next http.Handler) http.Handler {
	files := pageRoutes()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for i := range files {
			if name, fits := files[i].Fits(r.URL.EscapedPath()); fits && httpapi.Reads(r) {
				maps.Copy(w.Header(), answerHeaders)
				if no, ok := errors.AsType[*httpapi.Refusal](files[i].Serve(w, &httpapi.Call{Request: r, Name: name})); ok {
					send(w, r, no)
				}
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// WithOrigins returns a handler that lets the web page of next contact some other origins.
func WithOrigins(origins func() []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.EscapedPath() == "/" {
			r = httpapi.AllowOrigins(r, origins())
		}
		next.ServeHTTP(w, r)
	})
}

func servePageFile(w http.ResponseWriter, c *httpapi.Call, name, kind string) error {
	name += c.Name
	body, err := pageFiles.ReadFile("page/" + name)
	if err != nil {
		return httpapi.Refuse(http.StatusNotFound, wire.BadRequest, "the page has no file %q", status.Clip(name))
	}
	w.Header().Set("Content-Security-Policy", pagePolicy(httpapi.AllowedOrigins(c.Request)))
	httpapi.Write(w, http.StatusOK, kind, body)
	return nil
}

// profiles serves every path under profilePath.
var profiles = httpapi.Route{Serve: profile, Needs: httpapi.ClusterAdmin}

// profile serves net/http/pprof.
func profile(w http.ResponseWriter, c *httpapi.Call) error {
	r := c.Request
	serve := pprof.Index // it finds the named profiles too
	switch strings.TrimPrefix(r.URL.Path, profilePath) {
	case "cmdline":
		return httpapi.Refuse(http.StatusNotFound, wire.BadRequest, "the command line is not shown")
	case "profile":
		serve = pprof.Profile
	case "symbol":
		serve = pprof.Symbol
	case "trace":
		serve = pprof.Trace
	}
	serve(w, r)
	return nil
}

const profilePath = "/debug/pprof/"
