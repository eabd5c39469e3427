//go:build full

package http_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

const onX = "/v1/exchanges/x/messages"

// newHTTPExchangeRig has the topic exchange x. Every key reaches the queue q if it begins with "a.", and the queue
// small, which takes one message, if it ends with ".b".
func newHTTPExchangeRig(t *testing.T, nodes int) *rig.HTTP {
	t.Helper()
	r := rig.NewHTTP(t, nodes)
	r.AwaitNewestVersion()
	r.MakeQueue("small", control.QueueSpec{
		Replicas: 1, Durability: control.Written, Limits: control.QueueLimits{Messages: 1},
		Deduplication: control.Deduplication{Window: control.Duration(time.Hour)},
	})
	r.MakeExchange("x", control.ExchangeTopic,
		control.Binding{Queue: "q", Key: "a.#"}, control.Binding{Queue: "small", Key: "#.b"})
	return r
}

// expectCopies compares the outcome of a message, and then its offset or code in each queue.
func expectCopies(r *rig.HTTP, a rig.HTTPAnswer, want string) {
	r.T.Helper()
	got := a.Outcome
	for _, c := range a.Copies {
		if got += " " + c.Queue + ":" + c.Code; c.Offset != nil {
			got += fmt.Sprint(*c.Offset)
		}
	}
	if got != want {
		r.T.Errorf("got %q, want %q: %s", got, want, a.Text)
	}
}

// A repeat through another node adds only the copy that a full queue has refused.
func TestHTTPExchangeCompletesAPartialPublish(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPExchangeRig(t, 3)
		u, other := r.Keyless(0), r.Keyless(1)
		const both, small = onX + "?routingKey=a.b", "/v1/queues/small/messages"
		a := u.Post(both, "first")
		expectCopies(r, a, "ok q:0 small:0")
		if a.Evidence.Level != "stored" || a.Copies[0].Evidence.N < 2 {
			t.Error(a.Text)
		}
		for i, repeatable := range []struct {
			target  string
			headers []string
		}{{both, []string{"Idempotency-Key", "k"}}, {both + "&producer=p&seq=7", nil}} {
			a = u.Want(http.StatusFailedDependency, wire.PartlyStored, "POST", repeatable.target, "x", repeatable.headers...)
			expectCopies(r, a, fmt.Sprintf("partial q:%d small:E1011", i+1))
			if a.Evidence != nil || !strings.Contains(a.Detail, `"small"`) {
				t.Error(a.Text)
			}
			m := u.Post(small+"/receive?wait=5m&ackTimeout=1h", "").Messages[0]
			u.Post(small+"/settle", rig.Settlement(m.Receipt, "accept", ""))
			expectCopies(r, other.Post(repeatable.target, "x", repeatable.headers...), fmt.Sprintf("ok q:%d small:%[1]d", i+1))
		}
		if a = u.Post(both, "x", "Idempotency-Key", "k"); !a.Repeat {
			t.Error(a.Text)
		}
		u.Want(http.StatusConflict, wire.KeyConflict, "POST", both, "other", "Idempotency-Key", "k")
		expectCopies(r, u.Want(http.StatusTooManyRequests, wire.QueueFull, "POST", onX+"?routingKey=b", ""),
			"refused small:E1011")
		u.Want(http.StatusBadRequest, wire.NotOffered, "POST", both+"&want=replicated:2", "")
		if a = u.Get(rig.OnQ); len(a.Messages) != 3 {
			t.Error(a.Text)
		}
	})
}

func TestHTTPExchangeMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPExchangeRig(t, 1)
		u := r.Keyless(0)
		large := strings.Repeat("x", 2*wire.InlineMax)
		u.Post(rig.OnQ, "plain")
		u.Post(rig.OnQ+"?priority=1", "direct")
		u.Post(onX+"?routingKey=a.%C3%BC+%26&priority=31", large)
		a := u.Want(http.StatusFailedDependency, wire.OK, "POST", onX+"/batch?producer=p&seq=1", `{"messages": [
		{"body": "one", "routingKey": "a.b", "priority": 2}, {"body": "two", "routingKey": "a.b"}, {"body": "lost"}]}`)
		for i, want := range []string{"ok ", "partial E1025", "refused E1024"} {
			if res := a.Results[i]; res.Outcome+" "+res.Code != want || res.Seq != uint64(i+1) {
				t.Errorf("message %d has %+v, want %s", i, res, want)
			}
		}
		if m := u.Get(rig.OnQ).Messages[2]; m.Priority != 31 || m.Exchange != "x" || m.RoutingKey != "a.ü &" {
			t.Errorf("a peek shows %d, %q and %q", m.Priority, m.Exchange, m.RoutingKey)
		}
		for _, want := range []string{"31 x a.ü & " + large, "2 x a.b one", "1   direct", "0   plain", "0 x a.b two"} {
			m := u.Post(rig.OnQ+"/receive?wait=5m&ackTimeout=1h", "").Messages[0]
			if got := fmt.Sprint(m.Priority, " ", m.Exchange, " ", m.RoutingKey, " ", *m.Body); got != want {
				t.Errorf("got %.40q, want %.40q", got, want)
			}
		}

		// Concurrent requests share a producer, and each keeps its own key and choice.
		var requests sync.WaitGroup
		for range 10 {
			for query, want := range map[string]int{
				"routingKey=a.c": http.StatusOK, "allowUnroutable=1": http.StatusOK, "": http.StatusUnprocessableEntity,
			} {
				requests.Go(func() {
					a, err := u.Try("POST", onX+"?"+query, nil)
					if routed := query == "routingKey=a.c"; err != nil || a.Status != want || (len(a.Copies) == 1) != routed ||
						(a.Evidence != nil) != routed {
						t.Errorf("%q: %s, %v", query, a.Text, err)
					}
				})
			}
		}
		requests.Wait()
	})
}

func TestHTTPExchangeRefusals(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPExchangeRig(t, 1)
		u, long := r.Keyless(0), strings.Repeat("k", wire.RoutingKeyMax+1)
		batch := func(fields string) string {
			return `{"messages": [{"body": "", "priority": 1}, {"body": "", ` + fields + `}]}`
		}
		var headers []string
		for i := range wire.HeaderCountMax {
			headers = append(headers, fmt.Sprintf(`"h%d": ""`, i))
		}
		full := `"headers": {` + strings.Join(headers, ",") + "}"
		for _, c := range []struct {
			status              int
			code                wire.Code
			target, body, field string
		}{
			{404, wire.UnknownExchange, "/v1/exchanges/q/messages", "", ""},
			{404, wire.UnknownExchange, "/v1/exchanges/%00/messages?allowUnroutable=1", "", ""},
			{404, wire.UnknownExchange, "/v1/exchanges/" + long + long + "/messages", "", ""},
			{422, wire.Unroutable, onX + "?routingKey=%FF", "", ""},
			{413, wire.TooLarge, onX + "?routingKey=a", strings.Repeat("x", wire.RoutedBodyMax+1), ""},
			{400, wire.BadRoutingKey, onX + "?routingKey=" + long, "", "routingKey"},
			{400, wire.BadRequest, onX + "?priority=256", "", ""},
			{400, wire.BadRequest, onX + "?allowUnroutable=yes", "", ""},
			{400, wire.BadRequest, onX + "?producer=p", "", ""},
			{400, wire.BadRequest, rig.OnQ + "?routingKey=a", "", ""},
			{400, wire.BadRequest, rig.OnQ + "?priority=-1", "", ""},
			{400, wire.BadRoutingKey, onX + "/batch", batch(`"routingKey": "` + long + `"`), "messages[1].routingKey"},
			{400, wire.BadRequest, onX + "/batch", batch(`"priority": 256`), "messages[1].priority"},
			{400, wire.BadRequest, rig.OnQ + "/batch", batch(`"routingKey": "a"`), "messages[1].routingKey"},
			{431, wire.HeadersTooLarge, onX + "/batch", batch(full), "messages[1].headers"},
			{431, wire.HeadersTooLarge, rig.OnQ + "/batch", batch(full + `, "priority": 1`), "messages[1].headers"},
		} {
			if a := u.Want(c.status, c.code, "POST", c.target, c.body); a.Outcome != "refused" || a.Field != c.field {
				t.Errorf("%.60s: %s", c.target, a.Text)
			}
		}
		for query, want := range map[string]string{
			"key=a": "did you mean routingKey?", "sek=1": "did you mean seq?",
			"allowUnroutable=true": "parameter allowUnroutable is 0 or 1",
		} {
			if a := u.Want(400, wire.BadRequest, "POST", onX+"?"+query, ""); !strings.Contains(a.Text, want) {
				t.Errorf("%s: %s", query, a.Text)
			}
		}
		if a := u.Get(rig.OnQ); len(a.Messages) > 0 {
			t.Error(a.Text)
		}
	})
}

func TestHTTPExchangePermissions(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newHTTPExchangeRig(t, 1)
		const window = "/v1/exchanges/x/key-window"
		all, x := []string{"*"}, []string{"x"}
		r.AddClient("a", control.ClientSpec{Exchanges: control.ExchangePermissions{Publish: x}}, "a")
		r.AddClient("b", control.ClientSpec{Publish: all, Exchanges: control.ExchangePermissions{Consume: x, Admin: x}}, "b")
		u, other := r.Bearer(0, rig.TokenOf("a")), r.Bearer(0, rig.TokenOf("b"))
		expectCopies(r, u.Post(onX+"?routingKey=a.b", ""), "ok q:0 small:0")
		u.Want(http.StatusForbidden, wire.NotAllowed, "POST", rig.OnQ, "")
		u.Want(http.StatusForbidden, wire.NotAllowed, "POST", "/v1/exchanges/y/messages", "")
		for _, target := range []string{onX, onX + "/batch", window} {
			other.Want(http.StatusForbidden, wire.NotAllowed, "POST", target, "", admin.Header, "1")
		}

		for keys, want := range map[string]float64{`"b"`: 3600, `"b", "a"`: 600, `"c"`: 0} {
			a := u.Post(window, `{"routingKeys": [`+keys+`]}`, admin.Header, "1")
			if (a.Seconds == nil) != (want == 0) || a.Seconds != nil && *a.Seconds != want {
				t.Errorf("%s: %s", keys, a.Text)
			}
		}
		u.Want(http.StatusBadRequest, wire.InvalidResource, "POST", window, `{"routingKeys": []}`, admin.Header, "1")
	})
}
