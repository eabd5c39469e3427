//go:build system

package clients

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fuzz/testbed/driver"
	"weida/internal/host/certs"
)

func (s *scene) awaitLogged(text string) {
	s.t.Helper()
	await(s.t, func() error {
		if !s.logged(text) {
			return fmt.Errorf("the log lacks %q", text)
		}
		return nil
	})
}

// steadyLeases returns a client whose leases last an hour, whatever it asks for. No load on the machine can end them.
func (s *scene) steadyLeases(ackTimeout string) *driver.Client {
	c, _ := s.through(func(x *exchange) {
		x.request.URL.RawQuery = strings.ReplaceAll(x.request.URL.RawQuery, "ackTimeout="+ackTimeout, "ackTimeout=1h")
		x.body = []byte(strings.ReplaceAll(string(x.body), `"`+ackTimeout+`"`, `"1h"`))
		x.request.ContentLength = int64(len(x.body))
		x.pass()
	})
	return c
}

// A handler that hangs keeps its own job. The rest of its batch returns, and has lost no attempt.
func (s *scene) hungHandler() {
	s.fill(s.begin(oneAttempt), 8)
	handle, begun, finish := holding()
	w := s.steadyLeases("500ms").Work(s.queue, driver.Options{Batch: 8, AckTimeoutMS: 500}, handle)
	next(s.t, begun)
	s.awaitLogged("7 messages return to the queue")
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Ready == 7 && l.Unsettled == 1 })
	close(finish)
	for range 7 {
		if j := next(s.t, begun); j.Attempt != 1 {
			s.t.Errorf("offset %d comes in attempt %d", j.Offset, j.Attempt)
		}
	}
	s.stop(w)
	s.expectSettled(8, 0)
}

// A lease ends after the limit, although the handler still runs. With a negative limit, it is never extended.
func (s *scene) extendLimit() {
	c := s.begin(oneAttempt)
	for i, limit := range []int{1500, -1} {
		s.fill(c, 1)
		var extended atomic.Bool
		limited, _ := s.through(func(x *exchange) {
			if strings.Contains(string(x.body), `"extend"`) {
				extended.Store(true)
			}
			x.pass()
		})
		handle, begun, finish := holding()
		w := limited.Work(s.queue, driver.Options{AckTimeoutMS: 300, ExtendLimitMS: limit}, handle)
		next(s.t, begun)
		// A cancelled asyncio handler releases its message. After a late extension, that comes before the timeout.
		s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.TimedOut+l.Released == uint64(i+1) })
		s.awaitLogged(fmt.Sprintf("the lease of offset %d has ended", i))
		close(finish)
		if s.stop(w); limit < 0 && extended.Load() {
			s.t.Error("a worker with a negative limit has extended a lease")
		}
	}
	const years = 400 * 24 * 3600_000
	s.expect(next(s.t, c.Work(s.queue, driver.Options{ExtendLimitMS: years}, nil).Result), "Argument", "extend")
}

// setTokens gives a client these tokens, and waits until each node accepts them and refuses the earlier ones.
func (s *scene) setTokens(name string, spec control.ClientSpec, revoked string, tokens ...string) {
	for i, token := range tokens {
		spec.Tokens = append(spec.Tokens, control.Token{Name: fmt.Sprint("t", i), Hash: control.HashToken(token)})
	}
	await(s.t, func() error {
		_, err := s.api.Apply(s.t.Context(), adminclient.NewManifest(control.KindClient, name, spec),
			adminclient.ChangeOptions{})
		return err
	})
	accepts := func(node, token string) bool {
		as := *s.cluster
		as.token = token
		return as.get(s.t, node+"/v1/members", &status.MemberList{}) == nil
	}
	for _, node := range s.urls {
		await(s.t, func() error {
			if !accepts(node, tokens[len(tokens)-1]) || revoked != "" && accepts(node, revoked) {
				return errors.New(node + " has the earlier tokens")
			}
			return nil
		})
	}
}

// A worker and a publisher go on with the token that has replaced theirs in the folder.
func (s *scene) replacedToken() {
	s.create(s.t, s.queue, control.QueueSpec{})
	name := "rotated-" + string(s.form)
	key, err := endpoint.NewIdentity(name)
	must(s.t, err)
	spec := control.ClientSpec{
		Fingerprint: key.Fingerprint().String(), Publish: []string{s.queue}, Consume: []string{s.queue},
	}
	token := func(i int) string { return fmt.Sprint(control.TokenPrefix, name, "-0123456789abcdefghijklmnop-", i) }
	folder := s.folderOf(s.urls[0], s.caFile)
	file := filepath.Join(folder, "token")
	write(s.t, file, token(1))
	s.setTokens(name, spec, "", token(1))
	publisher := s.open(driver.Options{}, folder)
	handle, begun, finish := holding()
	w := s.open(driver.Options{}, folder).Work(s.queue, driver.Options{Concurrency: 2}, handle)
	s.publish(publisher, text("before"))
	next(s.t, begun)

	write(s.t, file, token(2))
	s.setTokens(name, spec, token(1), token(2))
	s.publish(publisher, text("after"))
	close(finish)
	select {
	case <-begun:
	case r := <-w.Result:
		s.t.Fatalf("the worker has ended: %+v", r)
	}
	s.awaitLive(s.t, s.queue, func(l status.Live) bool { return l.Accepted == 2 })

	// `weida client rotate` writes the file after the revocation. The proxy denies as the nodes then do.
	var denials atomic.Int64
	p := s.proxy(s.t, 0, func(x *exchange) {
		switch {
		case x.route == "members":
			fmt.Fprint(x, `{"members": [], "features": ["idempotency-keys"]}`)
		case x.request.Header.Get("Authorization") == "Bearer "+s.token:
			x.pass()
		case denials.Add(1) == 1:
			write(s.t, file, "")
			x.refuse(http.StatusUnauthorized, "E1201")
		default:
			write(s.t, file, s.token)
			x.refuse(http.StatusUnauthorized, "E1201")
		}
	})
	s.stop(w)
	write(s.t, filepath.Join(folder, "https.json"), read(s.t, s.folderOf(p.url, p.options.CAFile), "https.json"))
	s.publish(s.open(driver.Options{}, folder), text("late"))

	// A token that nothing replaces still ends a worker.
	write(s.t, file, token(2))
	write(s.t, filepath.Join(folder, "https.json"), read(s.t, s.folderOf(s.urls[0], s.caFile), "https.json"))
	jobs, w := s.collect(s.open(driver.Options{}, folder), driver.Options{})
	next(s.t, jobs)
	s.setTokens(name, spec, token(2), token(3))
	s.expect(next(s.t, w.Result), "Refused", "does not accept the token")
}

// forwardProxy starts a proxy that makes and counts tunnels to the nodes, for one login. It returns its host.
func (s *scene) forwardProxy(login string, tunnels *atomic.Int64) string {
	var copying sync.WaitGroup
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			s.t.Error("the proxy has seen the token")
		}
		if r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(login)) {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		target := strings.Replace(r.Host, hiddenHost, "localhost", 1)
		if r.Method != http.MethodConnect || !slices.Contains(s.urls, "https://"+target) {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		node, err := net.DialTimeout("tcp", target, time.Minute)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			s.t.Error(errors.Join(err, node.Close()))
			return
		}
		tunnels.Add(1)
		fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
		for from, to := range map[net.Conn]net.Conn{client: node, node: client} {
			context.AfterFunc(s.t.Context(), func() { from.Close() })
			copying.Go(func() {
				_, _ = io.Copy(to, from) // either side may break the tunnel
				to.Close()
			})
		}
	}))
	s.t.Cleanup(func() {
		server.Close()
		copying.Wait()
	})
	return server.Listener.Addr().String()
}

// hiddenHost is in the certificate of every node, and only the forward proxy can resolve it.
const hiddenHost = certs.SharedName

func (s *scene) throughForwardProxy() {
	const password = "p@ss:wörd/secret"
	s.begin(control.QueueSpec{})
	var tunnels atomic.Int64
	proxy := url.URL{Scheme: "http", User: url.UserPassword("shop", password)}
	proxy.Host = s.forwardProxy("shop:"+password, &tunnels)
	o := driver.Options{Token: s.token, CAFile: s.caFile, Proxy: proxy.String()}
	node := strings.Replace(s.urls[0], "localhost", hiddenHost, 1)
	c := s.open(o, node)
	s.publish(c, driver.Message{Bytes: make([]byte, 2<<20)})
	jobs, w := s.collect(c, driver.Options{})
	if j := next(s.t, jobs); len(j.Body) != 2<<20 || tunnels.Load() == 0 {
		s.t.Errorf("the job has %d bytes, after %d tunnels", len(j.Body), tunnels.Load())
	}
	s.stop(w)

	refused := func(o driver.Options, target, says string) {
		r := s.open(o, target).Publish(s.queue, text("x"), driver.Options{TimeoutMS: 3600_000})
		if s.expect(r, "Refused", says); strings.Contains(r.Detail, "secret") {
			s.t.Errorf("the error has the proxy's password: %s", r.Detail)
		}
	}
	refused(o, downURL(s.t), "the proxy answered with status 403")
	o.CAFile = s.proxy(s.t, 0, (*exchange).pass).options.CAFile
	refused(o, node, "is not trusted")
	o.Proxy = "http://shop:wrong-secret@" + proxy.Host
	refused(o, node, "the proxy answered with status 407")
	for _, bad := range []string{"", proxy.Host, "socks5://shop:secret@" + proxy.Host + "/path"} {
		_, r := s.driver.Open(s.folder, driver.Options{Proxy: bad + " "})
		if s.expect(r, "Error", "the proxy is not a URL"); strings.Contains(r.Detail, "secret") {
			s.t.Errorf("the error has the proxy's password: %s", r.Detail)
		}
	}
}

// A tracing library gives each call another traceparent.
func (s *scene) repeatInAnotherTrace() {
	c := s.begin(control.QueueSpec{})
	for i, span := range []string{"00f067aa0ba902b7", "b7ad6b7169203331"} {
		headers := map[string]string{"traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-" + span + "-01"}
		if r := s.publish(c, driver.Message{Text: "x", Key: "k", Headers: headers}); r.Repeat != (i > 0) {
			s.t.Errorf("publish %d has %+v", i+1, r)
		}
	}
	s.expectStored(1)
}
