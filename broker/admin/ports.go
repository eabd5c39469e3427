package admin

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// Ports holds the handlers of a node's HTTP ports. They share their limits, counters and audit log.
//
// The loopback port serves only requests whose Host is the loopback interface, and treats them as an admin's. The API
// port identifies the caller by the key of its TLS connection, and checks the route's permission on each request. The
// https port has the same handler behind WithPage, and its callers send tokens. The monitor port serves only metrics
// and probes. A change must carry the header X-Weida, which a web page from another site cannot send.
//
// The handlers are safe for concurrent use. The caller listens, serves and shuts down.
type Ports struct{ h *handler }

// NewPorts returns the handlers of a node.
func NewPorts(n Node, o Options) Ports { return Ports{newHandler(n, o)} }

// Loopback returns the handler of the keyless admin port. Every caller is an admin, so it must listen on the loopback
// interface only.
func (p Ports) Loopback() http.Handler { return p.h }

// API returns the handler of the admin API over TLS. It looks up the caller's key for each request.
func (p Ports) API(keys access.Keys) http.Handler {
	h, logins := p.h, loginsTo(keys)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.serve(w, r, func(w *response, c *httpapi.Call) (err error) {
			if c.Caller, err = httpapi.Identify(r, logins); err != nil {
				w.Header().Set("Connection", "close")
				return err
			}
			// The message routes have limits of their own. They need no X-Weida, because anotherSite stops other pages.
			messages, unmarked := httpmsg.IsRequest(r), unmarkedChange(r)
			fromBrowser := slices.ContainsFunc(browserHeaders, func(name string) bool { return r.Header[name] != nil })
			if unmarked != "" && !fromBrowser && (messages || h.isMistyped(r.URL.EscapedPath())) { // the latter gets 404
				unmarked = ""
			}
			if err := h.origin.admitUnless(r, anotherSite(r), unmarked); err != nil {
				return err
			}
			if who := c.Caller.Who; !who.IsAdmin() && !messages && !isInProcess(c) {
				if err := h.clients.begin(r, who.Key); err != nil {
					return err
				}
				defer h.clients.end(who.Key)
			}
			return h.serveRoute(w, c)
		})
	})
}

// monitorPaths are all that the monitor port serves.
var monitorPaths = []string{"/metrics", "/livez", "/readyz"}

// Monitor returns the handler of the keyless port for metrics and probes. It accepts any Host.
func (p Ports) Monitor() http.Handler {
	h := p.h
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.serve(w, r, func(w *response, c *httpapi.Call) error {
			// One request per connection: a client that sends many and reads nothing would block a handler.
			w.Header().Set("Connection", "close")
			path := r.URL.EscapedPath()
			if !slices.Contains(monitorPaths, path) {
				return unknownPath("this port serves only /metrics, /livez and /readyz")
			}
			if !httpapi.Reads(r) {
				return wrongMethod(r, "GET, HEAD")
			}
			if r.Header.Get("Sec-Fetch-Mode") != "navigate" { // a person may follow a link
				if err := h.origin.admitUnless(r, anotherSite(r)); err != nil {
					return err
				}
			}
			i := slices.IndexFunc(h.routes, func(rt httpapi.Route) bool { return rt.Path == path }) // each has only GET
			if err := h.routes[i].ParseQuery(c); err != nil {
				return err
			}
			return h.routes[i].Serve(w, c)
		})
	})
}

// ServeHTTP serves the loopback port.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.serve(w, r, func(w *response, c *httpapi.Call) error {
		c.Caller = access.Caller{Who: access.Loopback()}
		if err := h.origin.admit(r); err != nil {
			return err
		}
		if httpmsg.IsRequest(r) { // another site could not read a peek, but could time it
			if err := h.origin.admitUnless(r, anotherSite(r)); err != nil {
				return err
			}
		}
		return h.serveRoute(w, c)
	})
}

// serve does what all ports have in common: it sets the headers, calls the port's function, sends that function's
// refusal, and writes the audit log.
func (h *handler) serve(out http.ResponseWriter, r *http.Request, port func(*response, *httpapi.Call) error) {
	maps.Copy(out.Header(), answerHeaders)
	w, c := &response{ResponseWriter: out}, &httpapi.Call{Request: r}
	defer h.detach(c)()
	var no *httpapi.Refusal
	status := 0 // it stays 0 if the response is aborted
	defer func() { h.audit.record(c, status, no) }()
	err := port(w, c)
	switch {
	case err != nil && !errors.As(err, &no):
		panic("bug: admin: a handler ended in " + err.Error())
	case w.cut || c.Incomplete:
		panic(http.ErrAbortHandler) // the client must not take a part of the response for the whole
	case no != nil && httpmsg.IsRequest(r) && (c.Interrupted || r.ContentLength != 0 && !c.BodyRead):
		sendEarly(w, r, no, c.Caller.Who.Role != "")
	case no != nil:
		send(w, r, no)
	}
	status = max(w.status, http.StatusOK)
}

// send writes a refusal as the response.
func send(w http.ResponseWriter, req *http.Request, no *httpapi.Refusal) {
	if no.Allow != "" {
		w.Header().Set("Allow", no.Allow)
	}
	if no.Status == http.StatusUnauthorized && w.Header().Get("WWW-Authenticate") == "" {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	if no.Status == http.StatusServiceUnavailable || no.Status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "1")
	}
	if req.Method == http.MethodHead {
		w.WriteHeader(no.Status)
		return
	}
	answer := no.Answer
	if answer == nil {
		body := no.Body()
		if httpmsg.IsPublish(req) {
			body.Outcome = string(client.Refused)
		}
		answer = httpapi.Encode(body)
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(answer))) // the client need not wait for the handler's end
	httpapi.Write(w, no.Status, "application/json", answer)
}

// Survey asks all nodes, as a quorum request with relay=1 does.
func (p Ports) Survey(ctx context.Context) status.Survey {
	s := p.h.observer.cluster(ctx).Survey()
	for i := range s.Groups {
		p.h.quorum.replicaTimes.Keep(&s.Groups[i].Quorum)
	}
	return s
}

// lingerTime is how long the rest of a refused body is read and dropped. Many clients read the response only after they
// have sent the whole body, and a closed connection would hide the refusal from them.
const lingerTime = 2 * time.Second

// sendEarly sends the refusal of a message request whose body has not ended, and then closes the connection.
func sendEarly(w http.ResponseWriter, req *http.Request, no *httpapi.Refusal, known bool) {
	w.Header().Set("Connection", "close") // otherwise the server reads the body before it answers
	send(w, req, no)
	conn := http.NewResponseController(w)
	if conn.Flush() != nil || no.Code == wire.SlowRequest || no.Code == wire.Stopping {
		_ = conn.SetReadDeadline(time.Now()) // the connection is about to be closed
		return
	}
	if conn.SetReadDeadline(time.Now().Add(lingerTime)) == nil && known {
		_, _ = io.Copy(io.Discard, req.Body) // it ends with the body, the deadline or the client
	}
}

// answerHeaders keep a browser from framing a response, guessing its type or caching it. All responses share the
// values, so they may be replaced but not changed.
var answerHeaders = http.Header{
	"Cache-Control":                {"no-store"},
	"Content-Security-Policy":      {"default-src 'none'; frame-ancestors 'none'"},
	"Cross-Origin-Resource-Policy": {"same-origin"},
	"Referrer-Policy":              {"no-referrer"},
	"X-Content-Type-Options":       {"nosniff"},
	"X-Frame-Options":              {"DENY"},
}

// Package http cancels a request's context when it reads the end of the connection. A client that has only closed its
// sending side still reads the answer, and looks the same as one that has left. A request is therefore served to its
// end, unless it waits without a bound.

// detach keeps the end of the client's input from cancelling a call while the node runs. The caller must call release.
func (h *handler) detach(c *httpapi.Call) (release func()) {
	c.Input = c.Context()
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.Input))
	c.Request, c.Cancel = c.WithContext(ctx), cancel
	inProcess := isInProcess(c)
	stop := context.AfterFunc(c.Input, func() {
		if inProcess { // it has no connection, so its caller has given up
			cancel()
		}
		if wait.For(ctx, h.observer.node.Done()) {
			cancel()
		}
	})
	return func() {
		stop()
		cancel()
	}
}
