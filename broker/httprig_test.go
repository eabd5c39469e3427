package broker_test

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
	"weida/broker/control"
	"weida/broker/internal/httpmsg"
	"weida/broker/wire"
	"weida/internal/host/socket"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
)

// httpRig is a cluster whose nodes serve messages on both HTTP ports. It has the queue q, on every node.
type httpRig struct {
	*clusterRig
	roots *x509.CertPool
}

func newHTTPRig(t *testing.T, nodes int, changes ...inprocess.Option) *httpRig {
	t.Helper()
	r := &httpRig{roots: x509.NewCertPool()}
	r.clusterRig = newCluster(t, nodes, func(c *broker.Config) {
		c.Admin, c.API, c.AdminMessages = "127.0.0.1:0", "127.0.0.1:0", true
		broker.StallHTTPAfter(c, inprocess.Timeout)
		if authority, err := c.Identity.Authority(); err != nil || !r.roots.AppendCertsFromPEM(authority) {
			t.Fatal(err)
		}
		for _, change := range changes {
			change(c)
		}
	})
	r.MakeQueue("q", control.QueueSpec{Replicas: nodes})
	return r
}

// httpUser calls one port of one node.
type httpUser struct {
	r       *httpRig
	addr    string
	secure  *tls.Config // nil on the keyless port
	headers []string    // names and values, in pairs
	client  *http.Client
}

func (r *httpRig) user(addr net.Addr, secure *tls.Config, headers ...string) *httpUser {
	u := &httpUser{r, addr.String(), secure, headers, &http.Client{Transport: &http.Transport{
		DialContext: socket.Dial, TLSClientConfig: secure, MaxIdleConnsPerHost: 16,
	}}}
	r.T.Cleanup(u.client.CloseIdleConnections)
	return u
}

func (r *httpRig) keyless(node int) *httpUser {
	return r.user(r.Nodes[node].AdminAddr(), nil, admin.Header, "1")
}

// bearer returns a user that verifies the node as any HTTP client does, and shows a token.
func (r *httpRig) bearer(node int, token string) *httpUser {
	return r.user(r.Nodes[node].APIAddr(), &tls.Config{RootCAs: r.roots}, "Authorization", "Bearer "+token)
}

// tokenOf returns a token that looks like a real one.
func tokenOf(name string) string {
	return control.TokenPrefix + strings.Repeat(strings.ToUpper(name), 16)
}

// addClient applies a client that has tokenOf each name.
func (r *httpRig) addClient(name string, spec control.ClientSpec, tokens ...string) {
	r.T.Helper()
	spec.Tokens = []control.Token{}
	for _, token := range tokens {
		spec.Tokens = append(spec.Tokens, control.Token{Name: token, Hash: control.HashToken(tokenOf(token))})
	}
	r.setClient(name, name, &spec)
}

// httpAnswer has the fields of every answer of the message routes.
type httpAnswer struct {
	status int
	text   string
	admin.PublishResult
	admin.PeekedMessages
	Results []admin.PublishResult `json:"results"`
	Copies  []admin.PublishResult `json:"copies"`
	Seconds *float64              `json:"seconds"`
	Field   string                `json:"field"`
	Cursor  string                `json:"cursor"`
	Gap     httpmsg.Gap           `json:"gap"`
}

const onQ = "/v1/queues/q/messages"

func readAnswer(res *http.Response, err error) (a httpAnswer, _ error) {
	if err != nil {
		return a, err
	}
	b, err := io.ReadAll(res.Body)
	if a.status, a.text = res.StatusCode, fmt.Sprintf("%d %.600s", res.StatusCode, b); err == nil {
		err = json.Unmarshal(b, &a)
	}
	return a, errors.Join(err, res.Body.Close())
}

func (u *httpUser) try(method, target string, body io.Reader, headers ...string) (httpAnswer, error) {
	scheme := "http://"
	if u.secure != nil {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(u.r.Ctx, method, scheme+u.addr+target, body)
	if err != nil {
		return httpAnswer{}, err
	}
	for _, pairs := range [][]string{u.headers, headers} {
		for i := 0; i < len(pairs); i += 2 {
			req.Header.Add(pairs[i], pairs[i+1])
		}
	}
	return readAnswer(u.client.Do(req))
}

// expect checks an answer's status, and its code or that of its first result.
func (r *httpRig) expect(a httpAnswer, status int, code wire.Code) httpAnswer {
	r.T.Helper()
	got, want := a.Code, fmt.Sprintf("E%d", uint64(code))
	if len(a.Results) > 0 {
		got = a.Results[0].Code
	}
	if a.status != status || code == wire.OK && got != "" || code != wire.OK && got != want {
		r.T.Fatalf("the answer is %s, want %d and %v", a.text, status, code)
	}
	return a
}

func (u *httpUser) want(status int, code wire.Code, method, target, body string, headers ...string) httpAnswer {
	u.r.T.Helper()
	a, err := u.try(method, target, strings.NewReader(body), headers...)
	u.r.Check(err)
	return u.r.expect(a, status, code)
}

func (u *httpUser) post(target, body string, headers ...string) httpAnswer {
	u.r.T.Helper()
	return u.want(http.StatusOK, wire.OK, "POST", target, body, headers...)
}

func (u *httpUser) get(target string) httpAnswer {
	u.r.T.Helper()
	return u.want(http.StatusOK, wire.OK, "GET", target, "")
}

// insist repeats a POST while its answer says that it may succeed later, as a client of a cluster must.
func (u *httpUser) insist(target, body string) (a httpAnswer, err error) {
	for {
		if a, err = u.try("POST", target, strings.NewReader(body)); err != nil || a.status < 500 {
			return a, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func settlement(receipt, verb, more string) string {
	return fmt.Sprintf(`{"settlements":[{"receipt":%q,"verb":%q%s}]}`, receipt, verb, more)
}

// rawConn is a connection on which a test writes HTTP itself.
type rawConn struct {
	net.Conn
	u  *httpUser
	in *bufio.Reader
}

func (u *httpUser) dial() *rawConn {
	u.r.T.Helper()
	c, err := virtual.Dial("tcp", u.addr)
	u.r.Check(err)
	u.r.T.Cleanup(func() { _ = c.Close() }) // a test may have closed it
	u.r.Check(c.SetDeadline(time.Now().Add(inprocess.Timeout)))
	if u.secure == nil {
		return &rawConn{c, u, bufio.NewReader(c)}
	}
	config := u.secure.Clone()
	config.ServerName = virtual.Host(u.r.T)
	secure := tls.Client(c, config)
	return &rawConn{secure, u, bufio.NewReader(secure)}
}

func (c *rawConn) send(text string) *rawConn {
	c.u.r.T.Helper()
	_, err := io.WriteString(c, text)
	c.u.r.Check(err)
	return c
}

// begin sends the line and the header of a POST. A negative length is a chunked body.
func (u *httpUser) begin(target string, length int) *rawConn {
	u.r.T.Helper()
	size := fmt.Sprint("Content-Length: ", length)
	if length < 0 {
		size = "Transfer-Encoding: chunked"
	}
	return u.dial().send(fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\n%s: %s\r\n%s\r\n\r\n", target, u.headers[0],
		u.headers[1], size))
}

// firstBytes returns the beginning of the answer, and leaves it unread.
func (c *rawConn) firstBytes() string {
	c.u.r.T.Helper()
	b, err := c.in.Peek(1024)
	c.u.r.Check(err)
	return string(b)
}

func (c *rawConn) answer() (httpAnswer, error) { return readAnswer(http.ReadResponse(c.in, nil)) }

func (c *rawConn) want(status int, code wire.Code) httpAnswer {
	c.u.r.T.Helper()
	a, err := c.answer()
	c.u.r.Check(err)
	return c.u.r.expect(a, status, code)
}

// halfClose ends what the test sends, and leaves the connection open for the answer.
func (c *rawConn) halfClose() *rawConn {
	half, _ := c.Conn.(interface{ CloseWrite() error })
	c.u.r.Check(half.CloseWrite())
	return c
}
