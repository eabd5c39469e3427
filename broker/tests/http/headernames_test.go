//go:build full

package http_test

import (
	"fmt"
	"maps"
	"net/http"
	"testing"

	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// AMQP consumers get the names in weida-names. The name of a property stays in lower case, where it sets the property.
func TestHTTPKeepsTheCaseOfHeaderNames(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		u := rig.NewHTTP(t, 1).Keyless(0)
		u.Post(rig.OnQ+"/batch", `{"messages":[{"body":"","headers":{"__TypeId__":"x","B":"y","Reply-To":"z"}}]}`)
		u.Post(rig.OnQ, "", "Weida-Header-__TypeId__", "x", "Weida-Header-B", "y", "Weida-Header-Reply-To", "z",
			"Weida-Names", "B, __TypeId__")
		const keyed = `{"messages":[{"body":"","idempotencyKey":"k","headers":{"__TypeId__":"x","B":"y","Reply-To":"z"%s}}]}`
		u.Post(rig.OnQ+"/batch", fmt.Sprintf(keyed, ""), "Weida-Names", "B,__TypeId__")
		u.Post(rig.OnQ+"/batch", fmt.Sprintf(keyed, `,"X-B3-SpanId":"2"`), "Weida-Names", "B,__TypeId__,X-B3-SpanId")
		want := map[string]string{"__typeid__": "x", "b": "y", "reply-to": "z", "weida-names": "__typeid__=__TypeId__&b=B"}
		stored := u.Get(rig.OnQ).Messages
		if len(stored) != 3 {
			t.Fatalf("the queue has %d messages, want 3", len(stored))
		}
		for i, m := range stored {
			if !maps.Equal(m.Headers, want) {
				t.Errorf("message %d has the headers %v", i, m.Headers)
			}
		}
		u.Want(http.StatusBadRequest, wire.BadHeaders, "POST", rig.OnQ, "", "Weida-Names", "Absent")
	})
}
