// Package adminclient is the typed client of the admin API. The command line, the doctor, the benchmarks, the rigs and
// the tests send all their requests through it.
//
// Every call fails in one of four ways:
//   - [*Error]: a node refused the request. The error has the code, and often a cause and the current resource.
//   - [*endpoint.UnreachableError]: no node answered, and nothing was changed.
//   - [*BadResponseError]: the server is not a compatible node, and nothing was changed.
//   - [*wire.Error] with the code MutationIndeterminate: a change was sent, and its result is unknown.
//
// [HasCode] tests the code of a refusal or of an indeterminate result.
package adminclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/internal/host/socket"
)

const (
	// ParallelMax is how many changes a caller should send at once: half of what a node accepts.
	ParallelMax = 64

	// requestTimeout bounds one request. A node answers a change within 30 s.
	requestTimeout = 45 * time.Second
	// idleTimeout is how long an unused connection is kept. A node keeps it longer.
	idleTimeout = 15 * time.Second
	// responseMax limits one response, in bytes. Lists are fetched in pages, but those of groups are not.
	responseMax = 256 << 20
)

// Options configure a Client. The zero value suits a node's loopback port.
type Options struct {
	// Identity is the key that the client shows on https addresses. Trust lists the nodes that it accepts there.
	Identity *endpoint.Identity
	Trust    *endpoint.Trust
	// Token is a bearer token to send with each request.
	Token string
	// Timeout bounds one request. The default is 45 s.
	Timeout time.Duration
	// Dial replaces the dialer of http addresses.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// NoKeepAlive opens a connection for each request. A caller that restarts nodes needs it, because net/http may
	// resend a change on a connection that a restart has broken.
	NoKeepAlive bool
}

// Client sends requests to one address, and moves to the next if it cannot connect. It is safe for concurrent use.
type Client struct {
	http  *http.Client
	token string

	mu        sync.Mutex
	addresses []string   // the first is in use
	discovery *discovery // nil unless the client learns the cluster's members
}

// New returns a client with default options. An address has the form http://HOST:PORT.
func New(addresses ...string) *Client { return Options{}.New(addresses...) }

// New returns a client for addresses of the form http://HOST:PORT or https://HOST:PORT.
func (o Options) New(addresses ...string) *Client {
	return o.newClient(client.Options{Identity: o.Identity, Trust: o.Trust}, addresses)
}

// Over returns a client that sends its requests through a transport, such as one to a node in the same process.
func Over(transport http.RoundTripper) *Client {
	return &Client{addresses: []string{"http://localhost"}, http: &http.Client{Transport: transport}}
}

func (o Options) newClient(keys client.Options, addresses []string) *Client {
	if o.Dial == nil {
		o.Dial = socket.Dial
	}
	return &Client{token: o.Token, addresses: slices.Clone(addresses), http: &http.Client{
		Timeout: cmp.Or(o.Timeout, requestTimeout),
		Transport: &http.Transport{ // it uses no proxy
			MaxIdleConnsPerHost: ParallelMax, IdleConnTimeout: idleTimeout, DisableKeepAlives: o.NoKeepAlive,
			DialContext: o.Dial, DialTLSContext: tlsDialer(keys),
		},
		// A node never redirects.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// At returns a client with the same options that uses only the given address.
func (c *Client) At(address string) *Client {
	return &Client{http: c.http, token: c.token, addresses: []string{address}}
}

// Address returns the address in use.
func (c *Client) Address() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.addresses[0]
}

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Request is a request for Do.
type Request struct {
	Method string // the default is GET
	Path   string // escaped
	Query  url.Values
	Header http.Header
	Body   []byte
	// ReadOnly marks a POST that changes nothing, so a lost response is not reported as indeterminate.
	ReadOnly bool

	endless bool // the response is a stream, so the timeout does not apply
}

func (r *Request) method() string { return cmp.Or(r.Method, http.MethodGet) }

func (r *Request) changes() bool { return r.method() != http.MethodGet && !r.ReadOnly }

// Response is a node's response.
type Response struct {
	Status int
	Body   []byte
}

// deliver sends a request to the first address to which it can connect.
func (c *Client) deliver(ctx context.Context, r Request) (response Response, err error) {
	c.mu.Lock()
	attempts := len(c.addresses)
	c.mu.Unlock()
	for range attempts {
		var address string
		if address, err = c.choose(ctx); err != nil {
			break
		}
		if response, err = c.exchange(ctx, address, r); !DialFailed(err) {
			break
		}
		c.giveUp(address)
	}
	return response, err
}

// giveUp moves to the next address, unless a concurrent request has done so.
func (c *Client) giveUp(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.addresses[0] != address {
		return
	}
	c.addresses = append(c.addresses[1:], address)
	if c.discovery != nil {
		c.discovery.chosen = false
	}
}

// exchange sends a request to one address and reads the response.
func (c *Client) exchange(ctx context.Context, address string, r Request) (Response, error) {
	response, err := c.send(ctx, address, r)
	if err != nil {
		return Response{}, err
	}
	defer func() { _ = response.Body.Close() }() // read only
	return r.read(address, response)
}

func (c *Client) send(ctx context.Context, address string, r Request) (*http.Response, error) {
	if err := r.checkNames(); err != nil {
		return nil, err
	}
	target := address + r.Path
	if len(r.Query) > 0 {
		target += "?" + r.Query.Encode()
	}
	request, err := http.NewRequestWithContext(ctx, r.method(), target, bytes.NewReader(r.Body))
	if err != nil {
		return nil, err
	}
	if r.method() != http.MethodGet {
		request.Header.Set("X-Weida", "1")
		request.Header.Set("Content-Type", "application/json")
	}
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	maps.Copy(request.Header, r.Header)
	sender := *c.http
	if r.endless {
		sender.Timeout = 0
	}
	response, err := sender.Do(request)
	if err != nil {
		return nil, r.unanswered(address, err)
	}
	return response, nil
}

func (r *Request) read(address string, response *http.Response) (Response, error) {
	b, err := io.ReadAll(io.LimitReader(response.Body, responseMax+1))
	if err != nil {
		return Response{}, r.unanswered(address, err)
	}
	if len(b) > responseMax {
		return Response{}, r.undecodable(address, fmt.Errorf("response exceeds %d bytes", responseMax))
	}
	read := Response{response.StatusCode, b}
	refused := &Error{Status: read.Status}
	switch {
	case read.Status/100 == 2:
		return read, nil
	case json.Unmarshal(b, refused) == nil && refused.Code != 0 && refused.Message != "":
		return read, refused
	case read.Status/100 == 5:
		return read, r.undecodable(address, errors.New(response.Status))
	}
	return read, &BadResponseError{address, errors.New(response.Status)}
}

// checkNames refuses a path or query with a name that is too long. A node could say only that the request is too long.
func (r *Request) checkNames() error {
	names := slices.Concat(r.Query["to"], r.Query["from"])
	path, _, _ := strings.Cut(r.Path, "?")
	for segment := range strings.SplitSeq(path, "/") {
		name, _ := url.PathUnescape(segment) // the caller has escaped it
		names = append(names, name)
	}
	return checkNameLength(slices.MaxFunc(names, func(a, b string) int { return len(a) - len(b) }))
}

func checkNameLength(name string) error {
	if len(name) <= control.NameMax {
		return nil
	}
	detail := fmt.Sprintf("metadata.name has %d bytes: the name exceeds %d bytes", len(name), control.NameMax)
	return &wire.Error{Code: wire.InvalidResource, Detail: detail}
}

// Raw holds a response as it was received, including the fields that this build does not know.
type Raw struct {
	JSON json.RawMessage `json:"-"`
}

func (r *Raw) keep(b []byte) { r.JSON = bytes.Clone(bytes.TrimSpace(b)) }

// decode unmarshals b. If T embeds Raw, it also keeps b.
func decode[T any](b []byte) (*T, error) {
	v := new(T)
	if err := json.Unmarshal(b, v); err != nil {
		return nil, err
	}
	if raw, ok := any(v).(interface{ keep([]byte) }); ok {
		raw.keep(b)
	}
	return v, nil
}

// call sends a request and decodes the response.
func call[T any](ctx context.Context, c *Client, r Request) (*T, error) {
	response, err := c.Do(ctx, r)
	if err != nil {
		return nil, err
	}
	v, err := decode[T](response.Body)
	if err != nil {
		return nil, r.undecodable(c.Address(), err)
	}
	return v, nil
}

func get[T any](ctx context.Context, c *Client, path string) (*T, error) {
	return call[T](ctx, c, Request{Path: path})
}

// post returns a POST request with a JSON body.
func post[T any](path string, q url.Values, body T) Request {
	return Request{Method: http.MethodPost, Path: path, Query: q, Body: encode(body)}
}

func encode[T any](v T) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("bug: adminclient: encode a request: " + err.Error())
	}
	return b
}

// set adds a parameter to q, unless value is the zero value. It writes true as 1.
func set[T comparable](q url.Values, name string, value T) url.Values {
	var zero T
	if value == zero {
		return q
	}
	q.Set(name, fmt.Sprint(value))
	if _, flag := any(value).(bool); flag {
		q.Set(name, "1")
	}
	return q
}

func dryQuery(dry bool) url.Values { return set(url.Values{}, "dryRun", dry) }
