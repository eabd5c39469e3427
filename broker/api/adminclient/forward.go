package adminclient

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"weida/broker/endpoint"
	"weida/internal/host/wait"
)

// A response may rightly take minutes, as that of an upload does. So a forwarded request has no timeout. Instead, the
// node must answer a probe while the request waits.
const (
	probeInterval = 2 * time.Second
	probeTimeout  = 5 * time.Second
)

var errSilent = errors.New("the node has stopped answering")

// Forwarder is an http.RoundTripper for a proxy. It sends each request to the client's node, whatever host its URL
// names, and streams both bodies. It moves to the next node if that is safe: for a read, or if nothing was sent.
//
// A refusal is a response. An error is a *endpoint.UnreachableError, a *BadResponseError, or an indeterminate result.
type Forwarder struct {
	client     *Client
	probeTimes func(address string) (interval, timeout time.Duration)
}

// Forwarder returns a forwarder with the client's key and addresses.
func (c *Client) Forwarder() *Forwarder {
	return &Forwarder{c, func(string) (interval, timeout time.Duration) { return probeInterval, probeTimeout }}
}

// RoundTrip implements http.RoundTripper. It leaves the request's body for the proxy to close.
func (f *Forwarder) RoundTrip(in *http.Request) (response *http.Response, err error) {
	r := Request{Method: in.Method, ReadOnly: in.Method == http.MethodHead}
	for range f.client.Addresses() {
		var address string
		if address, err = f.client.choose(in.Context()); err != nil {
			break
		}
		if response, err = f.send(in, address); err == nil {
			break
		}
		err = r.unanswered(address, err)
		if in.Context().Err() != nil {
			break
		}
		f.client.giveUp(address)
		if _, harmless := errors.AsType[*endpoint.UnreachableError](err); !harmless {
			break
		}
	}
	return response, err
}

// send waits for the header of one node's response.
func (f *Forwarder) send(in *http.Request, address string) (*http.Response, error) {
	node, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	ctx, abort := context.WithCancelCause(in.Context()) // it ends with the caller's request
	probing, stopProbing := context.WithCancel(ctx)
	defer stopProbing()
	go func() {
		if f.fallsSilent(probing, address) {
			abort(errSilent)
		}
	}()
	out := in.Clone(ctx)
	out.Host = node.Host
	out.URL = &url.URL{
		Scheme: node.Scheme, Host: node.Host, Path: in.URL.Path, RawPath: in.URL.RawPath, RawQuery: in.URL.RawQuery,
	}
	if in.Body != nil {
		out.Body = io.NopCloser(in.Body) // the transport closes the body after a failed dial too
	}
	return f.client.http.Transport.RoundTrip(out)
}

// fallsSilent returns true when the node fails to answer a probe, and false when ctx ends.
func (f *Forwarder) fallsSilent(ctx context.Context, address string) bool {
	interval, timeout := f.probeTimes(address)
	for wait.Sleep(ctx, interval) {
		probe, cancel := context.WithTimeout(ctx, timeout)
		_, err := f.client.At(address).Version(probe)
		cancel()
		// A node that is stopping refuses connections, and still completes its requests. Only silence counts.
		if errors.Is(err, context.DeadlineExceeded) {
			return ctx.Err() == nil
		}
	}
	return false
}
