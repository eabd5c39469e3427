package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"

	"weida/broker/access"
)

// InProcess is an http.RoundTripper that passes requests to a handler of this node, on behalf of a caller that
// another listener has authenticated. The routes check its permissions and write the audit log, as on any port.
type InProcess struct {
	Handler http.Handler
	Caller  access.Caller
	From    string // the origin, for the audit log
}

type callerKey struct{}

// RoundTrip implements http.RoundTripper. The response is held in memory, so it must not be a watch.
func (t InProcess) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	r = r.WithContext(context.WithValue(r.Context(), callerKey{}, t.Caller))
	r.RemoteAddr = t.From
	defer func() {
		p := recover()
		if cause, _ := p.(error); errors.Is(cause, http.ErrAbortHandler) {
			err = errors.New("the response was cut off")
		} else if p != nil {
			panic(p)
		}
	}()
	w := &bufferedResponse{header: http.Header{}}
	t.Handler.ServeHTTP(w, r)
	status := cmp.Or(w.status, http.StatusOK)
	return &http.Response{
		StatusCode: status, Status: http.StatusText(status), Header: w.header, Body: io.NopCloser(&w.body), Request: r,
	}, nil
}

// InProcessCaller returns the caller of a request that InProcess has sent, and false for any other request.
func InProcessCaller(r *http.Request) (access.Caller, bool) {
	c, ok := r.Context().Value(callerKey{}).(access.Caller)
	return c, ok
}

type absentKey struct{}

// WithAbsentNodes gives the changes that InProcess sends with the result their control.Mutation.AbsentNodes. No request
// from the network can have any.
func WithAbsentNodes(ctx context.Context, nodes []string) context.Context {
	return context.WithValue(ctx, absentKey{}, nodes)
}

// AbsentNodes returns what WithAbsentNodes has given a request.
func AbsentNodes(r *http.Request) []string {
	nodes, _ := r.Context().Value(absentKey{}).([]string)
	return nodes
}

// bufferedResponse is an http.ResponseWriter in memory.
type bufferedResponse struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *bufferedResponse) Header() http.Header         { return w.header }
func (w *bufferedResponse) WriteHeader(status int)      { w.status = cmp.Or(w.status, status) }
func (w *bufferedResponse) Write(p []byte) (int, error) { return w.body.Write(p) }

type setterKey struct{}

// WithSetter gives the changes that InProcess sends with the result their control.Mutation.By. No request from the
// network can have it.
func WithSetter(ctx context.Context, client string) context.Context {
	return context.WithValue(ctx, setterKey{}, client)
}

// HasSetter reports whether WithSetter has given a request a setter.
func (c *Call) HasSetter() bool { return c.Context().Value(setterKey{}) != nil }

// Setter returns what WithSetter has given a request, or else the name of its caller.
func (c *Call) Setter() string {
	if client, given := c.Context().Value(setterKey{}).(string); given {
		return client
	}
	return c.Caller.Who.Name
}
