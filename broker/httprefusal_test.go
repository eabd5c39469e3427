package broker_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed/virtual"
)

// bothPorts returns a user of each port of the first node.
func (r *httpRig) bothPorts() []*httpUser {
	r.addClient("app", control.ClientSpec{Publish: []string{"*"}, Consume: []string{"*"}}, "a")
	return []*httpUser{r.keyless(0), r.bearer(0, tokenOf("a"))}
}

func (r *httpRig) wantNothingStored() {
	r.T.Helper()
	if a := r.keyless(0).post(onQ, ""); *a.Offset != 0 {
		r.T.Errorf("%d messages were stored", *a.Offset)
	}
}

// The node never stalls a body in this test, so each refusal comes without waiting for the rest of its request.
func TestHTTPMalformedRequests(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		const head = "POST " + onQ + " HTTP/1.1\r\nHost: localhost\r\n"
		users := r.bothPorts()
		for _, u := range users {
			u.dial().send("nonsense\r\n\r\n").want(http.StatusBadRequest, wire.BadRequest)
			u.dial().send(head+"Content-Length: -1\r\n\r\n").want(http.StatusBadRequest, wire.BadRequest)
			u.dial().send(head+"Bad Name: x\r\n\r\n").want(http.StatusBadRequest, wire.BadRequest)
			u.dial().send(head+"Transfer-Encoding: gzip\r\n\r\n").want(http.StatusNotImplemented, wire.BadRequest)
			u.dial().send(head+"Expect: more\r\n\r\n").want(http.StatusExpectationFailed, wire.BadRequest)
			u.dial().send(head+"Weida-Header-A: "+strings.Repeat("x", 24<<10)).
				want(http.StatusRequestHeaderFieldsTooLarge, wire.HeadersTooLarge)
			reused := u.begin(receiveNow, 0)
			reused.want(http.StatusOK, wire.OK)
			reused.send("nonsense\r\n\r\n").want(http.StatusBadRequest, wire.BadRequest)

			for _, length := range []int{10, 300 << 10, 2 << 20} {
				u.begin(onQ, length).send(strings.Repeat("x", length-1)).halfClose().want(http.StatusBadRequest, wire.BodyBroken)
			}
			u.begin(onQ, -1).send("3\r\nabc\r\n").halfClose().want(http.StatusBadRequest, wire.BodyBroken)
			u.begin(onQ, -1).send("3\r\nabc\r\nxyz\r\n").want(http.StatusBadRequest, wire.BodyBroken)
			u.begin(onQ, 1<<30+1).want(http.StatusRequestEntityTooLarge, wire.TooLarge)
			u.begin(onQ, 1<<63-1).want(http.StatusRequestEntityTooLarge, wire.TooLarge)
			u.begin(onQ+"?seq=1", 10).want(http.StatusBadRequest, wire.BadRequest)
			// Many clients read the answer only after they have sent the whole body.
			u.begin("/v1/queues/absent/messages", 1<<20).send(strings.Repeat("x", 1<<20)).
				want(http.StatusNotFound, wire.UnknownQueue)
		}
		const over = 16<<20 + 1
		users[0].begin(onQ, -1).send(fmt.Sprintf("%x\r\n%s\r\n", over, make([]byte, over))).
			want(http.StatusRequestEntityTooLarge, wire.TooLarge)
		r.user(r.Nodes[0].APIAddr(), nil, admin.Header, "1").begin(onQ, 0).want(http.StatusBadRequest, wire.BadRequest)
		r.wantNothingStored()
	})
}

func TestHTTPSlowSenders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1, func(c *broker.Config) { broker.StallHTTPAfter(c, 100*time.Millisecond) })
		var slow []*rawConn
		for _, u := range r.bothPorts() {
			trickling := u.begin(onQ, 1<<20)
			go func() {
				for err := error(nil); err == nil; time.Sleep(20 * time.Millisecond) {
					_, err = trickling.Write([]byte("x"))
				}
			}()
			trickling.want(http.StatusRequestTimeout, wire.SlowRequest)
			slow = append(slow,
				u.dial().send("POST "+onQ+" HTTP/1.1\r\nHost: local"),
				u.begin(onQ, 10).send("part"),
				u.begin(onQ, 2<<20).send("part"),
				u.begin(onQ, -1).send("4\r\npart\r\n"),
				u.begin(onQ+"/batch", 100).send(`{"messages":[{"body":"x"}]}`),
			)
		}
		for _, c := range slow {
			c.want(http.StatusRequestTimeout, wire.SlowRequest)
		}
		r.wantNothingStored()
	})
}

// A receiver that does not read is cut off, and its message returns long before its deadline.
func TestHTTPSlowReader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		r.keyless(0).post(onQ, string(make([]byte, 12<<20))) // more than the sockets hold
		r.Stop(0)
		broker.StallHTTPAfter(&r.Configs[0], 50*time.Millisecond)
		r.Start(0)
		r.Check(r.Nodes[0].AwaitQueue(r.Ctx, "q"))
		c := r.keyless(0).begin(longPoll, 0)
		c.firstBytes()
		if got := r.keyless(0).begin(longPoll, 0); !strings.Contains(got.firstBytes(), `"attempt":1,`) {
			t.Error("the message that was cut off has used an attempt")
		}
		if a, err := c.answer(); err == nil {
			t.Errorf("the answer is complete: %s", a.text)
		}
	})
}

func TestHTTPKeylessPort(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u, own := r.keyless(0), "http://"+r.Nodes[0].AdminAddr().String()
		r.user(r.Nodes[0].AdminAddr(), nil).want(http.StatusForbidden, wire.BadRequest, "POST", onQ, "x")
		for _, target := range []string{onQ, onQ + "/batch", onQ + "/receive", settleOnQ} {
			u.want(http.StatusForbidden, wire.BadRequest, "POST", target, "x", "Origin", "http://localhost:1",
				"Sec-Fetch-Site", "same-site")
		}
		u.want(http.StatusForbidden, wire.BadRequest, "GET", onQ, "", "Sec-Fetch-Site", "cross-site")
		u.dial().send("GET "+onQ+" HTTP/1.1\r\nHost: rebound.example\r\n\r\n").want(http.StatusForbidden, wire.BadRequest)
		r.wantNothingStored()
		u.post(onQ, "x", "Origin", own, "Sec-Fetch-Site", "same-origin")
		u.want(http.StatusOK, wire.OK, "GET", onQ, "", "Sec-Fetch-Site", "same-origin")

		for _, enabled := range []bool{true, false} {
			r.Stop(0)
			r.Configs[0].AdminMessages = enabled
			r.Start(0)
			_, status := r.request(0, "GET", "/v1/status", "")
			if !strings.Contains(status, fmt.Sprint(`"messages":`, enabled)) {
				t.Error(status)
			}
		}
		u = r.keyless(0)
		u.want(http.StatusForbidden, wire.MessagesDisabled, "GET", onQ, "")
		for _, target := range []string{onQ, onQ + "/batch", onQ + "/receive", settleOnQ} {
			u.want(http.StatusForbidden, wire.MessagesDisabled, "POST", target, "")
		}
		r.Check(r.Nodes[0].AwaitQueue(r.Ctx, "q"))
		r.bothPorts()[1].post(onQ, "x")
	})
}

func TestHTTPTokens(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(logCapture)
		r := newHTTPRig(t, 1, said.attach)
		spec := control.ClientSpec{Publish: []string{"q"}, Consume: []string{"q"}}
		r.addClient("app", spec, "kept", "leaked")
		kept, leaked := r.bearer(0, tokenOf("kept")), r.bearer(0, tokenOf("leaked"))
		kept.want(http.StatusForbidden, wire.NotAllowed, "POST", "/v1/queues/other/messages", "x")
		kept.want(http.StatusForbidden, wire.NotAllowed, "GET", "/v1/clients", "")
		kept.want(http.StatusForbidden, wire.BadRequest, "POST", onQ, "x", "Origin", "https://other.example")
		r.bearer(0, tokenOf("wrong")).want(http.StatusUnauthorized, wire.NotAllowed, "POST", onQ, "x")
		r.bearer(0, control.HashToken(tokenOf("kept"))).want(http.StatusUnauthorized, wire.NotAllowed, "POST", onQ, "x")
		anonymous := r.user(r.Nodes[0].APIAddr(), &tls.Config{RootCAs: r.roots})
		anonymous.want(http.StatusForbidden, wire.NotAllowed, "POST", onQ+"?access_token="+tokenOf("kept"), "x")

		const size = 300 << 10
		polling, uploading := leaked.begin(longPoll, 0), leaked.begin(onQ, size).send(strings.Repeat("x", size-1))
		r.Until("both wait", func() bool { return r.Live("q").Consumers == 1 && r.Nodes[0].Counters().BodyBytes > 0 })
		r.addClient("app", spec, "kept")
		polling.want(http.StatusUnauthorized, wire.NotAllowed)
		if a, err := uploading.send("x").answer(); err == nil && a.status != http.StatusUnauthorized {
			t.Errorf("the upload was answered: %s", a.text)
		}
		leaked.want(http.StatusUnauthorized, wire.NotAllowed, "POST", onQ, "x")

		// The key and the token are one identity, also after a rotation and a restart.
		key, err := tls.LoadX509KeyPair(filepath.Join(r.Dir, "app.crt"), filepath.Join(r.Dir, "app.key"))
		r.Check(err)
		r.user(r.Nodes[0].APIAddr(), &tls.Config{RootCAs: r.roots, Certificates: []tls.Certificate{key}}).
			post(onQ+"?producer=p&seq=1", "x")
		r.setClient("app", "rotated", &spec)
		r.Restart(0)
		r.Check(r.Nodes[0].AwaitQueue(r.Ctx, "q"))
		if a := r.bearer(0, tokenOf("kept")).post(onQ+"?producer=p&seq=1", "x"); *a.Offset != 0 {
			t.Error(a.text)
		}

		r.Stop(0)
		if s := said.String(); !strings.Contains(s, "client app (token kept)") || !strings.Contains(s, "access_token=") ||
			strings.Contains(s, "KEPT") || strings.Contains(s, "LEAKED") || strings.Contains(s, "WRONG") {
			t.Errorf("the log:\n%s", s)
		}
	})
}
