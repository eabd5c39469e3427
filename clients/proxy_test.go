//go:build system

package clients

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"path/filepath"
	"sync"
	"testing"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/driver"
)

// exchange is a request at a proxy.
type exchange struct {
	http.ResponseWriter
	request *http.Request
	route   string // the last part of the path, such as "batch" or "members"
	number  int    // among the proxy's requests of that route, from 1
	body    []byte
	node    http.Handler
}

// forward returns the node's answer, and does not pass it on.
func (x *exchange) forward() *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	x.request.Body = io.NopCloser(bytes.NewReader(x.body))
	x.node.ServeHTTP(answer, x.request)
	return answer
}

func (x *exchange) reply(answer *httptest.ResponseRecorder) {
	maps.Copy(x.Header(), answer.Header())
	x.Header().Del("Content-Length")
	x.WriteHeader(answer.Code)
	_, _ = x.Write(answer.Body.Bytes()) // the client may have left
}

func (x *exchange) pass() { x.reply(x.forward()) }

// loseAnswer lets the node serve the request, and then breaks the client's connection.
func (x *exchange) loseAnswer() {
	x.forward()
	panic(http.ErrAbortHandler)
}

// refuse answers as a node does that has changed nothing.
func (x *exchange) refuse(status int, code string) {
	http.Error(x, `{"outcome": "refused", "code": "`+code+`", "message": "The test refuses."}`, status)
}

// proxy serves TLS in front of one node. All proxies have the same certificate.
type proxy struct {
	url     string
	options driver.Options // of a client that trusts the proxy

	mu     sync.Mutex
	counts map[string]int // guarded by mu; the requests by route
}

func (c *cluster) proxy(t *testing.T, node int, serve func(*exchange)) *proxy {
	target, err := url.Parse(c.urls[node])
	must(t, err)
	transport, quiet := c.transport(t), log.New(io.Discard, "", 0)
	upstream := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }, Transport: transport, ErrorLog: quiet,
	}
	p := &proxy{counts: make(map[string]int)}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := &exchange{ResponseWriter: w, request: r, route: path.Base(r.URL.Path), node: upstream}
		var err error
		if x.body, err = io.ReadAll(r.Body); err != nil {
			panic(http.ErrAbortHandler)
		}
		p.mu.Lock()
		p.counts[x.route]++
		x.number = p.counts[x.route]
		p.mu.Unlock()
		serve(x)
	}))
	s.Config.ErrorLog, s.TLS = quiet, &tls.Config{MinVersion: tls.VersionTLS12}
	s.StartTLS()
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
		transport.CloseIdleConnections()
	})
	p.url, p.options = s.URL, driver.Options{Token: c.token, CAFile: filepath.Join(t.TempDir(), "proxy.pem")}
	write(t, p.options.CAFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	return p
}

func (p *proxy) count(route string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts[route]
}

// silentURL returns the URL of a port that takes connections and never answers.
func silentURL(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { must(t, l.Close()) })
	return "https://" + l.Addr().String()
}

// downURL returns the URL of a reserved port on which nobody listens.
func downURL(t *testing.T) string {
	ports, err := testbed.FreePorts(1)
	must(t, err)
	return "https://" + ports[0].TCP
}
