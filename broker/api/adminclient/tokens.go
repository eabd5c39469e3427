package adminclient

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"

	"weida/internal/host/socket"
)

// WithTokens returns a client for the https ports of nodes. It asks a function for the token of each request, and sends
// none if that is "".
func WithTokens(secure *tls.Config, token func(context.Context) (string, error), addresses ...string) *Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
		defer cancel()
		config := secure.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address) // the transport has joined them
		conn, err := socket.DialTLS(ctx, network, address, config)
		return conn, notSent(err)
	}
	transport := &http.Transport{MaxIdleConnsPerHost: ParallelMax, IdleConnTimeout: idleTimeout, DialTLSContext: dial}
	return &Client{addresses: slices.Clone(addresses), http: &http.Client{
		Timeout: requestTimeout, Transport: bearer{transport, token},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// notSent makes an error one for which DialFailed is true.
func notSent(err error) error {
	if err == nil || DialFailed(err) {
		return err
	}
	return &net.OpError{Op: "dial", Net: "tcp", Err: err}
}

// bearer adds a token to each request.
type bearer struct {
	*http.Transport
	token func(context.Context) (string, error)
}

// RoundTrip implements http.RoundTripper.
func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := b.token(r.Context())
	if err != nil {
		return nil, notSent(err)
	}
	if token != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+token)
	}
	return b.Transport.RoundTrip(r)
}
