package broker_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed/tier"
	"weida/internal/testbed/virtual"
)

func (a httpAnswer) says(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(a.text, text) {
			t.Errorf("no %q in %s", text, a.text)
		}
	}
}

func TestMessageThatCanNeverFit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{Bytes: 2000}})
		u := r.keyless(0)
		const target, tooLarge = "/v1/queues/small/messages", http.StatusRequestEntityTooLarge
		body := strings.Repeat("x", 3000)
		// The repeat of a sequence takes another path, because it may be a duplicate.
		for _, query := range []string{"", "?producer=p&seq=1", "?producer=p&seq=1"} {
			u.want(tooLarge, wire.TooLarge, "POST", target+query, body).says(t, "3000 bytes", "2000", "limits.bytes")
		}
		fits := body[:2000-control.MessageOverhead]
		u.want(tooLarge, wire.TooLarge, "POST", target, fits+"x")
		u.want(tooLarge, wire.TooLarge, "POST", target, fits, "Weida-Header-A", "b")
		u.post(target+"?producer=p&seq=2", fits)
		u.want(http.StatusTooManyRequests, wire.QueueFull, "POST", target, "x")

		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{Bytes: 1000}})
		u.post(target+"?producer=p&seq=2", fits) // it is stored already
		u.begin(onQ, 1<<30+1).want(tooLarge, wire.TooLarge).says(t, "messageMax in the node file")
	})
}

func TestHalfClosedConnections(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 3)
		r.addClient("ops", control.ClientSpec{Role: control.AdminRole}, "ops")
		for i, u := range []*httpUser{r.keyless(0), r.bearer(0, tokenOf("ops"))} {
			_, err := u.insist(onQ, "first")
			r.Check(err)
			half := func(method, target, body string) *rawConn {
				head := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: localhost\r\nX-Weida: 1\r\n", method, target)
				if u.secure != nil {
					head += "Authorization: Bearer " + tokenOf("ops") + "\r\n"
				}
				return u.dial().send(fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", head, len(body), body)).halfClose()
			}
			half("POST", onQ, "small").want(http.StatusOK, wire.OK)
			half("POST", onQ, strings.Repeat("x", 2<<20)).want(http.StatusOK, wire.OK)
			half("POST", onQ+"/batch", `{"messages":[{"body":"x"}]}`).want(http.StatusOK, wire.OK)
			half("GET", onQ+"?count=1", "").want(http.StatusOK, wire.OK).says(t, `"offset"`)
			got := half("POST", onQ+"/receive", "").want(http.StatusOK, wire.OK)
			half("POST", settleOnQ, settlement(got.Messages[0].Receipt, "accept", "")).want(http.StatusOK, wire.OK)
			half("GET", "/v1/queues/q/subscriptions", "").want(http.StatusOK, wire.OK)
			half("POST", "/v1/queues/q/redrive?dryRun=1", "").want(http.StatusOK, wire.OK)
			name := fmt.Sprint("new", i)
			half("PUT", "/v1/queues/"+name, `{"spec":{}}`).want(http.StatusCreated, wire.OK)
			r.MakeQueue(name, control.QueueSpec{})
			half("POST", "/v1/queues/"+name+"/messages/receive?wait=1m", "").want(http.StatusBadRequest, wire.BadRequest).
				says(t, "closed its side")
			half("DELETE", "/v1/queues/"+name, "").want(http.StatusAccepted, wire.OK)
			r.Until("the other nodes count", func() bool {
				return strings.Contains(half("GET", "/v1/check/can-stop/n1", "").want(http.StatusOK, wire.OK).text, `"ok":true`)
			})
			events, err := io.ReadAll(half("GET", "/v1/queues?watch=1", "").in)
			if !strings.Contains(string(events), "closed its side") {
				t.Errorf("a watch ends with %q, %v", events, err)
			}
		}
	})
}

func TestOversizedFieldsAreNamed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPRig(t, 1)
		u, huge := r.keyless(0), strings.Repeat("x", 500_000)
		u.dial().send("GET /v1/queues/"+huge[:24<<10]).
			want(http.StatusRequestURITooLong, wire.BadRequest).says(t, "512 bytes")
		u.dial().send("GET / HTTP/1.1\r\nCookie: "+huge[:24<<10]).
			want(http.StatusRequestHeaderFieldsTooLarge, wire.BadRequest)
		for _, row := range []struct{ method, target, body, text string }{
			{"POST", "/v1/queues", `{"metadata":{"name":"@"},"spec":{}}`, "metadata.name has 500000 bytes"},
			{"PUT", "/v1/queues/q", `{"spec":{"delivery":{"deadLetterQueue":"@"}}}`, "deadLetterQueue has 500000 bytes"},
			{"PUT", "/v1/queues/q", `{"spec":{"drainDeadline":"@"}}`, "is not a duration"},
			{"PUT", "/v1/clients/c", `{"spec":{"tokens":[{"name":"@","hash":"a"}]}}`, "spec.tokens"},
			{"PUT", "/v1/clients/c", `{"spec":{"fingerprint":"@"}}`, "fingerprint"},
			{"POST", "/v1/nodes", `{"metadata":{"name":"n9"},"spec":{"fingerprint":"@"}}`, "is not a fingerprint"},
		} {
			u.want(http.StatusBadRequest, wire.InvalidResource, row.method, row.target, strings.Replace(row.body, "@", huge, 1)).
				says(t, row.text)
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
		u := newHTTPRig(t, 1).keyless(0)
		u.post(onQ+"?ttl=7d&delay=1d", "x")
		u.post(onQ+"/batch", `{"messages":[{"body":"y","ttl":"2d"}]}`)
		if m := u.get(onQ).Messages[0]; int(m.TTLSeconds/3600+0.5) != 7*24 || int(m.DelaySeconds/3600+0.5) != 24 {
			t.Errorf("%+v", m)
		}
		receipt := u.post(onQ+"/receive?ackTimeout=1d", "").Messages[0].Receipt
		u.post(settleOnQ, settlement(receipt, "release", `,"delay":"1d"`))
		u.want(http.StatusOK, wire.OK, "DELETE", "/v1/queues/q/producers?idle=30d", "")
		u.want(http.StatusOK, wire.OK, "PUT", "/v1/queues/q", `{"spec":{"delivery":{"ttl":"7d"}}}`).says(t, "168h")
		u.want(http.StatusAccepted, wire.OK, "DELETE", "/v1/queues/q?drainDeadline=1d", "")
	})
}
