//go:build full

package http_test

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
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// bothPorts returns a user of each port of the first node.
func bothPorts(r *rig.HTTP) []*rig.HTTPUser {
	r.AddClient("app", control.ClientSpec{Publish: []string{"*"}, Consume: []string{"*"}}, "a")
	return []*rig.HTTPUser{r.Keyless(0), r.Bearer(0, rig.TokenOf("a"))}
}

func wantNothingStored(r *rig.HTTP) {
	r.T.Helper()
	if a := r.Keyless(0).Post(rig.OnQ, ""); *a.Offset != 0 {
		r.T.Errorf("%d messages were stored", *a.Offset)
	}
}

// The node never stalls a body in this test, so each refusal comes without waiting for the rest of its request.
func TestHTTPMalformedRequests(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		const head = "POST " + rig.OnQ + " HTTP/1.1\r\nHost: localhost\r\n"
		users := bothPorts(r)
		for _, u := range users {
			u.Dial().Send("nonsense\r\n\r\n").Want(http.StatusBadRequest, wire.BadRequest)
			u.Dial().Send(head+"Content-Length: -1\r\n\r\n").Want(http.StatusBadRequest, wire.BadRequest)
			u.Dial().Send(head+"Bad Name: x\r\n\r\n").Want(http.StatusBadRequest, wire.BadRequest)
			u.Dial().Send(head+"Transfer-Encoding: gzip\r\n\r\n").Want(http.StatusNotImplemented, wire.BadRequest)
			u.Dial().Send(head+"Expect: more\r\n\r\n").Want(http.StatusExpectationFailed, wire.BadRequest)
			u.Dial().Send(head+"Weida-Header-A: "+strings.Repeat("x", 24<<10)).
				Want(http.StatusRequestHeaderFieldsTooLarge, wire.HeadersTooLarge)
			reused := begin(u, rig.ReceiveNow, 0)
			reused.Want(http.StatusOK, wire.OK)
			reused.Send("nonsense\r\n\r\n").Want(http.StatusBadRequest, wire.BadRequest)

			for _, length := range []int{10, 300 << 10, 2 << 20} {
				halfClose(begin(u, rig.OnQ, length).Send(strings.Repeat("x", length-1))).Want(http.StatusBadRequest,
					wire.BodyBroken)
			}
			halfClose(begin(u, rig.OnQ, -1).Send("3\r\nabc\r\n")).Want(http.StatusBadRequest, wire.BodyBroken)
			begin(u, rig.OnQ, -1).Send("3\r\nabc\r\nxyz\r\n").Want(http.StatusBadRequest, wire.BodyBroken)
			begin(u, rig.OnQ, 1<<30+1).Want(http.StatusRequestEntityTooLarge, wire.TooLarge)
			begin(u, rig.OnQ, 1<<63-1).Want(http.StatusRequestEntityTooLarge, wire.TooLarge)
			begin(u, rig.OnQ+"?seq=1", 10).Want(http.StatusBadRequest, wire.BadRequest)
			// Many clients read the answer only after they have sent the whole body.
			begin(u, "/v1/queues/absent/messages", 1<<20).Send(strings.Repeat("x", 1<<20)).
				Want(http.StatusNotFound, wire.UnknownQueue)
		}
		const over = 16<<20 + 1
		begin(users[0], rig.OnQ, -1).Send(fmt.Sprintf("%x\r\n%s\r\n", over, make([]byte, over))).
			Want(http.StatusRequestEntityTooLarge, wire.TooLarge)
		begin(r.User(r.Nodes[0].APIAddr(), nil, admin.Header, "1"), rig.OnQ, 0).Want(http.StatusBadRequest, wire.BadRequest)
		wantNothingStored(r)
	})
}

func TestHTTPSlowSenders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1, func(c *broker.Config) { rig.StallHTTPAfter(c, 100*time.Millisecond) })
		var slow []*rig.RawConn
		for _, u := range bothPorts(r) {
			trickling := begin(u, rig.OnQ, 1<<20)
			go func() {
				for err := error(nil); err == nil; time.Sleep(20 * time.Millisecond) {
					_, err = trickling.Write([]byte("x"))
				}
			}()
			trickling.Want(http.StatusRequestTimeout, wire.SlowRequest)
			slow = append(slow,
				u.Dial().Send("POST "+rig.OnQ+" HTTP/1.1\r\nHost: local"),
				begin(u, rig.OnQ, 10).Send("part"),
				begin(u, rig.OnQ, 2<<20).Send("part"),
				begin(u, rig.OnQ, -1).Send("4\r\npart\r\n"),
				begin(u, rig.OnQ+"/batch", 100).Send(`{"messages":[{"body":"x"}]}`),
			)
		}
		for _, c := range slow {
			c.Want(http.StatusRequestTimeout, wire.SlowRequest)
		}
		wantNothingStored(r)
	})
}

// A receiver that does not read is cut off, and its message returns long before its deadline.
func TestHTTPSlowReader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.Keyless(0).Post(rig.OnQ, string(make([]byte, 12<<20))) // more than the sockets hold
		r.Stop(0)
		rig.StallHTTPAfter(&r.Configs[0], 50*time.Millisecond)
		r.Start(0)
		r.Check(r.Nodes[0].AwaitQueue(r.Ctx, "q"))
		c := begin(r.Keyless(0), rig.LongPoll, 0)
		firstBytes(c)
		if got := begin(r.Keyless(0), rig.LongPoll, 0); !strings.Contains(firstBytes(got), `"attempt":1,`) {
			t.Error("the message that was cut off has used an attempt")
		}
		if a, err := c.Answer(); err == nil {
			t.Errorf("the answer is complete: %s", a.Text)
		}
	})
}

func TestHTTPKeylessPort(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u, own := r.Keyless(0), "http://"+r.Nodes[0].AdminAddr().String()
		r.User(r.Nodes[0].AdminAddr(), nil).Want(http.StatusForbidden, wire.BadRequest, "POST", rig.OnQ, "x")
		for _, target := range []string{rig.OnQ, rig.OnQ + "/batch", rig.OnQ + "/receive", rig.SettleOnQ} {
			u.Want(http.StatusForbidden, wire.BadRequest, "POST", target, "x", "Origin", "http://localhost:1",
				"Sec-Fetch-Site", "same-site")
		}
		u.Want(http.StatusForbidden, wire.BadRequest, "GET", rig.OnQ, "", "Sec-Fetch-Site", "cross-site")
		u.Dial().Send("GET "+rig.OnQ+" HTTP/1.1\r\nHost: rebound.example\r\n\r\n").Want(http.StatusForbidden, wire.BadRequest)
		wantNothingStored(r)
		u.Post(rig.OnQ, "x", "Origin", own, "Sec-Fetch-Site", "same-origin")
		u.Want(http.StatusOK, wire.OK, "GET", rig.OnQ, "", "Sec-Fetch-Site", "same-origin")

		for _, enabled := range []bool{true, false} {
			r.Stop(0)
			r.Configs[0].AdminMessages = enabled
			r.Start(0)
			_, status := r.Request(0, "GET", "/v1/status", "")
			if !strings.Contains(status, fmt.Sprint(`"messages":`, enabled)) {
				t.Error(status)
			}
		}
		u = r.Keyless(0)
		u.Want(http.StatusForbidden, wire.MessagesDisabled, "GET", rig.OnQ, "")
		for _, target := range []string{rig.OnQ, rig.OnQ + "/batch", rig.OnQ + "/receive", rig.SettleOnQ} {
			u.Want(http.StatusForbidden, wire.MessagesDisabled, "POST", target, "")
		}
		r.Check(r.Nodes[0].AwaitQueue(r.Ctx, "q"))
		bothPorts(r)[1].Post(rig.OnQ, "x")
	})
}

func TestHTTPTokens(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(rig.LogCapture)
		r := rig.NewHTTP(t, 1, said.Attach)
		spec := control.ClientSpec{Publish: []string{"q"}, Consume: []string{"q"}}
		r.AddClient("app", spec, "kept", "leaked")
		kept, leaked := r.Bearer(0, rig.TokenOf("kept")), r.Bearer(0, rig.TokenOf("leaked"))
		kept.Want(http.StatusForbidden, wire.NotAllowed, "POST", "/v1/queues/other/messages", "x")
		kept.Want(http.StatusForbidden, wire.NotAllowed, "GET", "/v1/clients", "")
		kept.Want(http.StatusForbidden, wire.BadRequest, "POST", rig.OnQ, "x", "Origin", "https://other.example")
		r.Bearer(0, rig.TokenOf("wrong")).Want(http.StatusUnauthorized, wire.NotAllowed, "POST", rig.OnQ, "x")
		r.Bearer(0, control.HashToken(rig.TokenOf("kept"))).Want(http.StatusUnauthorized, wire.NotAllowed, "POST", rig.OnQ,
			"x")
		anonymous := r.User(r.Nodes[0].APIAddr(), &tls.Config{RootCAs: r.Roots})
		anonymous.Want(http.StatusForbidden, wire.NotAllowed, "POST", rig.OnQ+"?access_token="+rig.TokenOf("kept"), "x")

		const size = 300 << 10
		polling, uploading := begin(leaked, rig.LongPoll, 0), begin(leaked, rig.OnQ, size).Send(strings.Repeat("x", size-1))
		r.Until("both wait", func() bool { return r.Live("q").Consumers == 1 && r.Nodes[0].Counters().BodyBytes > 0 })
		r.AddClient("app", spec, "kept")
		polling.Want(http.StatusUnauthorized, wire.NotAllowed)
		if a, err := uploading.Send("x").Answer(); err == nil && a.Status != http.StatusUnauthorized {
			t.Errorf("the upload was answered: %s", a.Text)
		}
		leaked.Want(http.StatusUnauthorized, wire.NotAllowed, "POST", rig.OnQ, "x")

		// The key and the token are one identity, also after a rotation and a restart.
		key, err := tls.LoadX509KeyPair(filepath.Join(r.Dir, "app.crt"), filepath.Join(r.Dir, "app.key"))
		r.Check(err)
		r.User(r.Nodes[0].APIAddr(), &tls.Config{RootCAs: r.Roots, Certificates: []tls.Certificate{key}}).
			Post(rig.OnQ+"?producer=p&seq=1", "x")
		r.SetClient("app", "rotated", &spec)
		r.Restart(0)
		r.Check(r.Nodes[0].AwaitQueue(r.Ctx, "q"))
		if a := r.Bearer(0, rig.TokenOf("kept")).Post(rig.OnQ+"?producer=p&seq=1", "x"); *a.Offset != 0 {
			t.Error(a.Text)
		}

		r.Stop(0)
		if s := said.String(); !strings.Contains(s, "client app (token kept)") || !strings.Contains(s, "access_token=") ||
			strings.Contains(s, "KEPT") || strings.Contains(s, "LEAKED") || strings.Contains(s, "WRONG") {
			t.Errorf("the log:\n%s", s)
		}
	})
}
