//go:build full

package http_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

func TestMessageThatCanNeverFit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{Bytes: 2000}})
		u := r.Keyless(0)
		const target, tooLarge = "/v1/queues/small/messages", http.StatusRequestEntityTooLarge
		body := strings.Repeat("x", 3000)
		// The repeat of a sequence takes another path, because it may be a duplicate.
		for _, query := range []string{"", "?producer=p&seq=1", "?producer=p&seq=1"} {
			u.Want(tooLarge, wire.TooLarge, "POST", target+query, body).Says(t, "3000 bytes", "2000", "limits.bytes")
		}
		fits := body[:2000-control.MessageOverhead]
		u.Want(tooLarge, wire.TooLarge, "POST", target, fits+"x")
		u.Want(tooLarge, wire.TooLarge, "POST", target, fits, "Weida-Header-A", "b")
		u.Post(target+"?producer=p&seq=2", fits)
		u.Want(http.StatusTooManyRequests, wire.QueueFull, "POST", target, "x")

		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{Bytes: 1000}})
		u.Post(target+"?producer=p&seq=2", fits) // it is stored already
		begin(u, rig.OnQ, 1<<30+1).Want(tooLarge, wire.TooLarge).Says(t, "messageMax in the node file")
	})
}

func TestHalfClosedConnections(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3)
		r.AddClient("ops", control.ClientSpec{Role: control.AdminRole}, "ops")
		for i, u := range []*rig.HTTPUser{r.Keyless(0), r.Bearer(0, rig.TokenOf("ops"))} {
			_, err := u.Insist(rig.OnQ, "first")
			r.Check(err)
			half := func(method, target, body string) *rig.RawConn {
				head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: localhost\r\nX-Weida: 1\r\n", method, target)
				if u.Secure != nil {
					head += "Authorization: Bearer " + rig.TokenOf("ops") + "\r\n"
				}
				return halfClose(u.Dial().Send(fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", head, len(body), body)))
			}
			half("POST", rig.OnQ, "small").Want(http.StatusOK, wire.OK)
			half("POST", rig.OnQ, strings.Repeat("x", 2<<20)).Want(http.StatusOK, wire.OK)
			half("POST", rig.OnQ+"/batch", `{"messages":[{"body":"x"}]}`).Want(http.StatusOK, wire.OK)
			half("GET", rig.OnQ+"?count=1", "").Want(http.StatusOK, wire.OK).Says(t, `"offset"`)
			got := half("POST", rig.OnQ+"/receive", "").Want(http.StatusOK, wire.OK)
			half("POST", rig.SettleOnQ, rig.Settlement(got.Messages[0].Receipt, "accept", "")).Want(http.StatusOK, wire.OK)
			half("GET", "/v1/queues/q/subscriptions", "").Want(http.StatusOK, wire.OK)
			half("POST", "/v1/queues/q/redrive?dryRun=1", "").Want(http.StatusOK, wire.OK)
			name := fmt.Sprint("new", i)
			half("PUT", "/v1/queues/"+name, `{"spec":{}}`).Want(http.StatusCreated, wire.OK)
			r.MakeQueue(name, control.QueueSpec{})
			half("POST", "/v1/queues/"+name+"/messages/receive?wait=1m", "").Want(http.StatusBadRequest, wire.BadRequest).
				Says(t, "closed its side")
			half("DELETE", "/v1/queues/"+name, "").Want(http.StatusAccepted, wire.OK)
			r.Until("the other nodes count", func() bool {
				return strings.Contains(half("GET", "/v1/check/can-stop/n1", "").Want(http.StatusOK, wire.OK).Text, `"ok":true`)
			})
			events, err := io.ReadAll(half("GET", "/v1/queues?watch=1", "").In)
			if !strings.Contains(string(events), "closed its side") {
				t.Errorf("a watch ends with %q, %v", events, err)
			}
		}
	})
}

func TestOversizedFieldsAreNamed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u, huge := r.Keyless(0), strings.Repeat("x", 500_000)
		u.Dial().Send("GET /v1/queues/"+huge[:24<<10]).
			Want(http.StatusRequestURITooLong, wire.BadRequest).Says(t, "512 bytes")
		u.Dial().Send("GET / HTTP/1.1\r\nCookie: "+huge[:24<<10]).
			Want(http.StatusRequestHeaderFieldsTooLarge, wire.BadRequest)
		for _, row := range []struct{ method, target, body, text string }{
			{"POST", "/v1/queues", `{"metadata":{"name":"@"},"spec":{}}`, "metadata.name has 500000 bytes"},
			{"PUT", "/v1/queues/q", `{"spec":{"delivery":{"deadLetterQueue":"@"}}}`, "deadLetterQueue has 500000 bytes"},
			{"PUT", "/v1/queues/q", `{"spec":{"drainDeadline":"@"}}`, "is not a duration"},
			{"PUT", "/v1/clients/c", `{"spec":{"tokens":[{"name":"@","hash":"a"}]}}`, "spec.tokens"},
			{"PUT", "/v1/clients/c", `{"spec":{"fingerprint":"@"}}`, "fingerprint"},
			{"POST", "/v1/nodes", `{"metadata":{"name":"n9"},"spec":{"fingerprint":"@"}}`, "is not a fingerprint"},
		} {
			u.Want(http.StatusBadRequest, wire.InvalidResource, row.method, row.target, strings.Replace(row.body, "@", huge, 1)).
				Says(t, row.text)
		}
		_, err := r.Client().Producer(r.Ctx, "q", client.ProducerOptions{ID: huge, Want: wire.Accepted()})
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.OutOfRange {
			t.Errorf("a long producer id: %v", err)
		}
	})
}

func TestDaysInRequests(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		u := rig.NewHTTP(t, 1).Keyless(0)
		u.Post(rig.OnQ+"?ttl=7d&delay=1d", "x")
		u.Post(rig.OnQ+"/batch", `{"messages":[{"body":"y","ttl":"2d"}]}`)
		if m := u.Get(rig.OnQ).Messages[0]; int(m.TTLSeconds/3600+0.5) != 7*24 || int(m.DelaySeconds/3600+0.5) != 24 {
			t.Errorf("%+v", m)
		}
		receipt := u.Post(rig.OnQ+"/receive?ackTimeout=1d", "").Messages[0].Receipt
		u.Post(rig.SettleOnQ, rig.Settlement(receipt, "release", `,"delay":"1d"`))
		u.Want(http.StatusOK, wire.OK, "DELETE", "/v1/queues/q/producers?idle=30d", "")
		u.Want(http.StatusOK, wire.OK, "PUT", "/v1/queues/q?yes=1", `{"spec":{"delivery":{"ttl":"7d"}}}`).Says(t, "168h")
		u.Want(http.StatusAccepted, wire.OK, "DELETE", "/v1/queues/q?drainDeadline=1d&yes=1", "")
	})
}
