//go:build full

package http_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"

	"weida/broker/admin/httpmsg"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

func bodyOfMessage(t *testing.T, m httpmsg.Message) []byte {
	t.Helper()
	if m.Body != nil {
		return []byte(*m.Body)
	}
	b, err := base64.StdEncoding.DecodeString(*m.BodyBase64)
	rig.Must(t, err)
	return b
}

// Bodies around each threshold come back whole, with and without a Content-Length, as text where that is promised.
func TestHTTPBodies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		for _, size := range []int{0, 1, wire.InlineMax, wire.InlineMax + 1, 256 << 10, 256<<10 + 1, 1<<20 + 1} {
			for _, sized := range []bool{true, false} {
				body := bytes.Repeat([]byte("text\n"), size/5+1)[:size]
				var from io.Reader = bytes.NewReader(body)
				if !sized {
					_, _ = rand.NewChaCha8([32]byte{1}).Read(body) // it never fails
					body = append(body[:max(size-1, 0)], 0xff)[:size]
					from = io.MultiReader(bytes.NewReader(body))
				}
				sent, err := u.Try("POST", rig.OnQ, from, "Weida-Header-Size", fmt.Sprint(size))
				r.Check(err)
				r.Expect(sent, http.StatusOK, wire.OK)
				m := u.Post(rig.OnQ+"/receive?wait=5m&ackTimeout=1h", "").Messages[0]
				text := size == 0 || sized && size <= 256<<10
				if m.Offset != *sent.Offset || m.Size != int64(size) || m.Truncated || m.Headers["size"] != fmt.Sprint(size) ||
					(m.Body != nil) != text || !bytes.Equal(bodyOfMessage(t, m), body) {
					t.Errorf("%d bytes, with a length: %t: offset %d, size %d, text %t", size, sized, m.Offset, m.Size, m.Body != nil)
				}
			}
		}
	})
}

func TestHTTPPublishOutcomes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		var tooManyHeaders []string
		for i := range wire.HeaderCountMax + 1 {
			tooManyHeaders = append(tooManyHeaders, fmt.Sprint("Weida-Header-H", i), "1")
		}
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{Messages: 1, MessageBytes: 4}})
		u := r.Keyless(0)
		a := u.Post(rig.OnQ, "x", "Content-Type", "text/csv", "Weida-Header-Trace.ID", "a b", "Weida-Header-Raw", "\xff")
		if a.Queue != "q" || a.Seq != 1 || *a.Offset != 0 || a.Outcome != "ok" || a.Evidence.Level != "stored" ||
			!*a.Evidence.Flushed {
			t.Error(a.Text)
		}
		u.Post(rig.OnQ+"?delay=1h&ttl=2h", "äö", "Content-Type", "application/x-www-form-urlencoded")
		a = u.Get(rig.OnQ + "?count=1")
		if m := a.Messages[0]; !maps.Equal(m.Headers, map[string]string{"content-type": "text/csv", "trace.id": "a b"}) ||
			m.HeadersBase64["raw"] != "/w==" || m.Receipt != "" || !a.More || a.Next != 1 {
			t.Error(a.Text)
		}
		a = u.Get(rig.OnQ + "?from=1&count=1&maxBodyBytes=3")
		if m := a.Messages[0]; len(m.Headers) > 0 || *m.Body != "ä" || !m.Truncated || m.Size != 4 || m.DelaySeconds == 0 ||
			m.TTLSeconds <= m.DelaySeconds || a.More {
			t.Error(a.Text)
		}

		const small = "/v1/queues/small/messages"
		u.Post(small, "x")
		for _, c := range []struct {
			status       int
			code         wire.Code
			target, body string
			headers      []string
		}{
			{404, wire.UnknownQueue, "/v1/queues/absent/messages", "x", nil},
			{404, wire.UnknownQueue, "/v1/queues/" + strings.Repeat("q", wire.QueueMax+1) + "/messages", "x", nil},
			{413, wire.TooLarge, small, "12345", nil},
			{413, wire.TooLarge, small + "?producer=p&seq=1", strings.Repeat("x", 100<<10), nil},
			{429, wire.QueueFull, small, "x", nil},
			{400, wire.NotOffered, rig.OnQ + "?want=replicated:2", "x", nil},
			{400, wire.NoLevel, rig.OnQ + "?want=stored", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?want=", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?producer=p", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?seq=1", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?producer=p&seq=0", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?producer=p&seq=18446744073709551615", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?producer=&seq=1", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?delay=5", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?ttl=90000h", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "?delay=1h&ttl=1h", "x", nil},
			{400, wire.BadRequest, rig.OnQ + "/batch", `{"messages": [{"body": "x", "delay": "1h", "ttl": "1s"}]}`, nil},
			{415, wire.BadRequest, rig.OnQ, "x", []string{"Content-Encoding", "gzip"}},
			{400, wire.BadHeaders, rig.OnQ, "x", []string{"Weida-Header-A", "1", "Weida-Header-A", "2"}},
			{400, wire.BadHeaders, rig.OnQ, "x", []string{"Weida-Header-A!", "1"}},
			{431, wire.HeadersTooLarge, rig.OnQ, "x", tooManyHeaders},
		} {
			if a := u.Want(c.status, c.code, "POST", c.target, c.body, c.headers...); a.Outcome != "refused" {
				t.Errorf("%s: %s", c.target, a.Text)
			}
		}
		if n := len(u.Get(rig.OnQ).Messages) + len(u.Get(small).Messages); n != 3 {
			t.Errorf("the queues have %d messages", n)
		}
	})
}

func TestHTTPBatch(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		const batch, good = rig.OnQ + "/batch", `{"messages":[{"body":"x"},`
		many := func(n int) string { return `{"messages":[` + strings.Repeat(`{"body":""},`, n-1) + `{"body":""}]}` }
		for body, field := range map[string]string{
			"": "", good: "", `[]`: "", `{}`: "messages", many(1001): "messages", many(50_000): "",
			good + `{}]}`:                            "messages[1].body",
			good + `{"body":"","bodyBase64":""}]}`:   "messages[1].body",
			good + `{"body":{"a":1}}]}`:              "messages[1].body",
			good + `{"bodyBase64":"*"}]}`:            "messages[1].bodyBase64",
			good + `{"body":"","delay":"-1s"}]}`:     "messages[1].delay",
			good + `{"body":"","headers":{"a":1}}]}`: "messages[1].headers.a",
			good + `{"body":"","dellay":"1s"}]}`:     "messages[1].dellay",
		} {
			if a := u.Want(http.StatusBadRequest, wire.BadRequest, "POST", batch, body); a.Field != field {
				t.Errorf("%.80s: %s", body, a.Text)
			}
		}
		u.Want(http.StatusBadRequest, wire.BadHeaders, "POST", batch, good+`{"body":"","headers":{"a":"","A":""}}]}`)
		begin(u, batch, 8<<20+1).Want(http.StatusRequestEntityTooLarge, wire.TooLarge)

		large := strings.Repeat("y", wire.InlineMax+1)
		body := good + `{"bodyBase64":"/w==","headers":{"B":"1","a":"2"}},{"body":"` + large + `"}]}`
		for range 2 {
			for i, res := range u.Post(batch+"?producer=p&seq=7", body).Results {
				if *res.Offset != uint64(i) || res.Seq != uint64(7+i) {
					t.Errorf("message %d: %+v", i, res)
				}
			}
		}
		if a := u.Post(rig.OnQ+"?producer=p&seq=8", "\xff", "Weida-Header-A", "2", "Weida-Header-B", "1"); *a.Offset != 1 {
			t.Errorf("one message of the batch again: %s", a.Text)
		}
		for range 2 {
			if results := u.Post(batch+"?producer=p&seq=10", many(1000)).Results; *results[999].Offset != 1002 {
				t.Errorf("the largest batch: %+v", results[999])
			}
		}

		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{Messages: 2}})
		a := u.Want(http.StatusFailedDependency, wire.OK, "POST", "/v1/queues/small/messages/batch", many(3))
		if a.Results[1].Outcome != "ok" || a.Results[2].Outcome != "refused" || a.Results[2].Code != "E1011" {
			t.Error(a.Text)
		}
		u.Want(http.StatusTooManyRequests, wire.QueueFull, "POST", "/v1/queues/small/messages/batch", many(2))
	})
}

func TestHTTPSequenceWindow(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		u := r.Keyless(0)
		at := func(seq int) string { return fmt.Sprint(rig.OnQ, "?want=accepted&producer=p&seq=", seq) }
		for i, seq := range []int{2, 1025, 3} {
			if a := u.Post(at(seq), "x"); *a.Offset != uint64(i) || a.Seq != uint64(seq) {
				t.Error(a.Text)
			}
		}
		// The id belongs to the keyless port.
		p, err := r.Client().Producer(r.Ctx, "q", client.ProducerOptions{ID: "p", Want: wire.Accepted()})
		if err == nil {
			t.Fatalf("another identity got the id, at sequence %d", p.Next())
		}
		for range 2 {
			if a := u.Post(at(2), "x"); *a.Offset != 0 {
				t.Error(a.Text)
			}
			u.Want(http.StatusConflict, wire.SequenceRetired, "POST", at(1), "x")
			u.Want(http.StatusConflict, wire.SequenceConflict, "POST", at(3), "other")
			r.Restart(0)
			r.Check(r.Nodes[0].AwaitQueue(r.Ctx, "q"))
			u = r.Keyless(0)
		}
		// After an admin has ended the id, its old sequences are refused, also on the producer that the node has kept.
		u.Post(at(3), "x")
		u.Want(http.StatusOK, wire.OK, "DELETE", "/v1/queues/q/producers?id=p", "")
		u.Want(http.StatusConflict, wire.SequenceRetired, "POST", at(3), "x")
		u.Post(at(1026), "x")
		if n := len(u.Get(rig.OnQ).Messages); n != 4 {
			t.Errorf("%d messages are stored", n)
		}
	})
}

// Each sequence is sent through every node at once, in a random order. It is stored once, and always gets that offset.
func TestHTTPRetriesThroughEveryNode(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3)
		r.AddClient("app", control.ClientSpec{Publish: []string{"q"}, Consume: []string{"q"}}, "a")
		const count, sendersPerNode = 30, 2
		var offsets sync.Map
		publish := func(u *rig.HTTPUser, seq int) {
			a, err := u.Insist(fmt.Sprint(rig.OnQ, "?producer=p&seq=", seq), fmt.Sprint(seq))
			if err != nil || a.Status != http.StatusOK {
				t.Errorf("sequence %d: %s, %v", seq, a.Text, err)
			} else if first, _ := offsets.LoadOrStore(seq, *a.Offset); first != *a.Offset {
				t.Errorf("sequence %d has the offsets %d and %d", seq, first, *a.Offset)
			}
		}
		var senders sync.WaitGroup
		for i := range 3 * sendersPerNode {
			u := r.Bearer(i%3, rig.TokenOf("a"))
			senders.Go(func() {
				for _, n := range rand.New(rand.NewPCG(1, uint64(i))).Perm(count) {
					publish(u, n+1)
				}
			})
		}
		senders.Wait()

		r.Stop(2)
		publish(r.Bearer(0, rig.TokenOf("a")), 1)
		publish(r.Bearer(1, rig.TokenOf("a")), count)
		a, err := r.Bearer(0, rig.TokenOf("a")).Insist(rig.OnQ+"?producer=p&seq=100&want=replicated:3&within=1ms", "weak")
		r.Check(err)
		if r.Expect(a, http.StatusFailedDependency, wire.NotReached); a.Outcome != "below_request" || *a.Offset != count {
			t.Error(a.Text)
		}

		// A lease from one node is settled through another.
		a, err = r.Bearer(0, rig.TokenOf("a")).Insist(rig.OnQ+"/receive?wait=5m&ackTimeout=1h", "")
		r.Check(err)
		extend := rig.Settlement(a.Messages[0].Receipt, "extend", `,"ackTimeout":"1h"`)
		a, err = r.Bearer(1, rig.TokenOf("a")).Insist(rig.SettleOnQ, extend)
		r.Check(err)
		r.Expect(a, http.StatusOK, wire.OK)
	})
}

// A Go producer and HTTP requests of the same client take an id from each other, and never store a sequence twice.
func TestHTTPAndGoProducerShareAnID(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AddClient("app", control.ClientSpec{Publish: []string{"q"}}, "a")
		u := r.Bearer(0, rig.TokenOf("a"))
		u.Post(rig.OnQ+"?producer=p&seq=1", "one")
		r.Key = r.Identity("app")
		p := r.Producer(r.Client(), "q", client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Flushed)})
		if res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("two")}); err != nil || res.Seq != 2 || res.Offset != 1 {
			t.Fatal(res, err)
		}
		if a := u.Post(rig.OnQ+"?producer=p&seq=2", "two"); *a.Offset != 1 {
			t.Error(a.Text)
		}
		if res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("three")}); err == nil && res.Outcome == client.OK {
			t.Errorf("the Go producer was not fenced: %+v", res)
		}
	})
}

func TestHTTPMistakes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		u := rig.NewHTTP(t, 1).Keyless(0)
		a := u.Want(http.StatusBadRequest, wire.BadRequest, "POST", rig.OnQ+"?dealy=5s", "x")
		if !strings.Contains(a.Text, "The HTTP request is invalid.") || !strings.Contains(a.Text, "mean delay? Nothing") {
			t.Error(a.Text)
		}
		a = u.Want(http.StatusNotFound, wire.BadRequest, "POST", rig.OnQ+"/receives", "")
		if !strings.Contains(a.Text, "did you mean "+rig.OnQ+"/receive?") {
			t.Error(a.Text)
		}
	})
}

// With a single active consumer, an open lease holds back every receive.
func TestHTTPSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.MakeQueue("one", control.QueueSpec{Delivery: control.DeliveryPolicy{SingleActiveConsumer: true}})
		const on = "/v1/queues/one/messages"
		u := r.Keyless(0)
		u.Post(on, "first")
		u.Post(on, "second")
		first := u.Post(on+"/receive?wait=5m&ackTimeout=1h", "").Messages[0]
		if a := u.Post(on+"/receive?wait=50ms", ""); len(a.Messages) != 0 {
			t.Error(a.Text)
		}
		u.Post(on+"/settle", rig.Settlement(first.Receipt, "accept", ""))
		if a := u.Post(on+"/receive?wait=5m", ""); *a.Messages[0].Body != "second" {
			t.Error(a.Text)
		}
	})
}
