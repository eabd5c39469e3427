package rig

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/pubresult"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

// HTTP is a cluster whose nodes serve messages on both HTTP ports. It has the queue q, on every node.
type HTTP struct {
	*Cluster
	Roots *x509.CertPool
}

func NewHTTP(t *testing.T, nodes int, changes ...inprocess.Option) *HTTP {
	t.Helper()
	r := &HTTP{Roots: x509.NewCertPool()}
	r.Cluster = NewCluster(t, nodes, func(c *broker.Config) {
		c.Admin, c.API, c.AdminMessages = "127.0.0.1:0", "127.0.0.1:0", true
		StallHTTPAfter(c, inprocess.Timeout)
		if authority, err := c.Identity.Authority(); err != nil || !r.Roots.AppendCertsFromPEM(authority) {
			t.Fatal(err)
		}
		for _, change := range changes {
			change(c)
		}
	})
	r.MakeQueue("q", control.QueueSpec{Replicas: nodes})
	return r
}

// HTTPUser calls one port of one node.
type HTTPUser struct {
	R       *HTTP
	addr    string
	Secure  *tls.Config // nil on the keyless port
	Headers []string    // names and values, in pairs
	client  *http.Client
}

func (r *HTTP) User(addr net.Addr, secure *tls.Config, headers ...string) *HTTPUser {
	u := &HTTPUser{r, addr.String(), secure, headers, &http.Client{Transport: &http.Transport{
		DialContext: socket.Dial, TLSClientConfig: secure, MaxIdleConnsPerHost: 16,
	}}}
	r.T.Cleanup(u.client.CloseIdleConnections)
	return u
}

func (r *HTTP) Keyless(node int) *HTTPUser {
	return r.User(r.Nodes[node].AdminAddr(), nil, admin.Header, "1")
}

// Bearer returns a user that verifies the node as any HTTP client does, and shows a token.
func (r *HTTP) Bearer(node int, token string) *HTTPUser {
	return r.User(r.Nodes[node].APIAddr(), &tls.Config{RootCAs: r.Roots}, "Authorization", "Bearer "+token)
}

// TokenOf returns a token that looks like a real one.
func TokenOf(name string) string {
	return control.TokenPrefix + strings.Repeat(strings.ToUpper(name), 16)
}

// AddClient applies a client that has TokenOf each name.
func (r *HTTP) AddClient(name string, spec control.ClientSpec, tokens ...string) {
	r.T.Helper()
	spec.Tokens = []control.Token{}
	for _, token := range tokens {
		spec.Tokens = append(spec.Tokens, control.Token{Name: token, Hash: control.HashToken(TokenOf(token))})
	}
	r.SetClient(name, name, &spec)
}

// HTTPAnswer has the fields of every answer of the message routes.
type HTTPAnswer struct {
	Status int    `json:"-"`
	Text   string `json:"-"`
	pubresult.PublishResult
	httpmsg.PeekedMessages
	Results []pubresult.PublishResult `json:"results"`
	Copies  []pubresult.PublishResult `json:"copies"`
	Seconds *float64                  `json:"seconds"`
	Field   string                    `json:"field"`
	Cursor  string                    `json:"cursor"`
	Gap     httpmsg.Gap               `json:"gap"`
}

const OnQ = "/v1/queues/q/messages"

func readAnswer(res *http.Response, err error) (a HTTPAnswer, _ error) {
	if err != nil {
		return a, err
	}
	b, err := io.ReadAll(res.Body)
	if a.Status, a.Text = res.StatusCode, fmt.Sprintf("%d %.600s", res.StatusCode, b); err == nil {
		err = json.Unmarshal(b, &a)
	}
	return a, errors.Join(err, res.Body.Close())
}

func (u *HTTPUser) Try(method, target string, body io.Reader, headers ...string) (HTTPAnswer, error) {
	scheme := "http://"
	if u.Secure != nil {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(u.R.Ctx, method, scheme+u.addr+target, body)
	if err != nil {
		return HTTPAnswer{}, err
	}
	for _, pairs := range [][]string{u.Headers, headers} {
		for i := 0; i < len(pairs); i += 2 {
			req.Header.Add(pairs[i], pairs[i+1])
		}
	}
	return readAnswer(u.client.Do(req))
}

// Expect checks an answer's status, and its code or that of its first result.
func (r *HTTP) Expect(a HTTPAnswer, status int, code wire.Code) HTTPAnswer {
	r.T.Helper()
	got, want := a.Code, fmt.Sprintf("E%d", uint64(code))
	if len(a.Results) > 0 {
		got = a.Results[0].Code
	}
	if a.Status != status || code == wire.OK && got != "" || code != wire.OK && got != want {
		r.T.Fatalf("the answer is %s, want %d and %v", a.Text, status, code)
	}
	return a
}

func (u *HTTPUser) Want(status int, code wire.Code, method, target, body string, headers ...string) HTTPAnswer {
	u.R.T.Helper()
	a, err := u.Try(method, target, strings.NewReader(body), headers...)
	u.R.Check(err)
	return u.R.Expect(a, status, code)
}

func (u *HTTPUser) Post(target, body string, headers ...string) HTTPAnswer {
	u.R.T.Helper()
	return u.Want(http.StatusOK, wire.OK, "POST", target, body, headers...)
}

func (u *HTTPUser) Get(target string) HTTPAnswer {
	u.R.T.Helper()
	return u.Want(http.StatusOK, wire.OK, "GET", target, "")
}

// Insist repeats a POST while its answer says that it may succeed later, as a client of a cluster must.
func (u *HTTPUser) Insist(target, body string) (a HTTPAnswer, err error) {
	for {
		if a, err = u.Try("POST", target, strings.NewReader(body)); err != nil || a.Status < 500 {
			return a, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func Settlement(receipt, verb, more string) string {
	return fmt.Sprintf(`{"settlements":[{"receipt":%q,"verb":%q%s}]}`, receipt, verb, more)
}

// RawConn is a connection on which a test writes HTTP itself.
type RawConn struct {
	net.Conn
	U  *HTTPUser
	In *bufio.Reader
}

func (u *HTTPUser) Dial() *RawConn {
	u.R.T.Helper()
	c, err := virtual.Dial("tcp", u.addr)
	u.R.Check(err)
	u.R.T.Cleanup(func() { _ = c.Close() }) // a test may have closed it
	u.R.Check(c.SetDeadline(time.Now().Add(inprocess.Timeout)))
	if u.Secure == nil {
		return &RawConn{c, u, bufio.NewReader(c)}
	}
	config := u.Secure.Clone()
	config.ServerName = virtual.Host(u.R.T)
	secure := tls.Client(c, config)
	return &RawConn{secure, u, bufio.NewReader(secure)}
}

func (c *RawConn) Send(text string) *RawConn {
	c.U.R.T.Helper()
	_, err := io.WriteString(c, text)
	c.U.R.Check(err)
	return c
}

func (c *RawConn) Answer() (HTTPAnswer, error) { return readAnswer(http.ReadResponse(c.In, nil)) }

func (c *RawConn) Want(status int, code wire.Code) HTTPAnswer {
	c.U.R.T.Helper()
	a, err := c.Answer()
	c.U.R.Check(err)
	return c.U.R.Expect(a, status, code)
}

func (a HTTPAnswer) Says(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(a.Text, text) {
			t.Errorf("no %q in %s", text, a.Text)
		}
	}
}

const OnStream = "/v1/queues/s"

const (
	ReceiveNow = OnQ + "/receive?ackTimeout=1h"
	LongPoll   = ReceiveNow + "&wait=5m"
	SettleOnQ  = OnQ + "/settle"
)

// Do sends a request whose answer need not be that of a message route.
func (u *HTTPUser) Do(status int, method, target, body string) (text string) {
	u.R.T.Helper()
	a, _ := u.Try(method, target, strings.NewReader(body), u.change()...) // another answer may not decode
	if a.Status != status {
		u.R.T.Fatalf("%s %s: %s, want %d", method, target, a.Text, status)
	}
	return a.Text
}

// change returns the header that a change needs, unless the user always sends it.
func (u *HTTPUser) change() []string {
	if u.Secure == nil {
		return nil
	}
	return []string{admin.Header, "1"}
}

// bodiesOf returns the bodies of a queue's messages, separated by spaces.
func (r *HTTP) bodiesOf(queue string) string {
	r.T.Helper()
	var bodies []string
	for _, m := range r.Keyless(0).Get("/v1/queues/" + queue + "/messages?count=1000").Messages {
		bodies = append(bodies, *m.Body)
	}
	return strings.Join(bodies, " ")
}

func (r *HTTP) WantBodies(queue, want string) {
	r.T.Helper()
	if got := r.bodiesOf(queue); got != want {
		r.T.Fatalf("%s holds %q, want %q", queue, got, want)
	}
}
