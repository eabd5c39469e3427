//go:build full

package connectors_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// A source passes on the headers of another broker, where anyone may have written them.
func TestRedriveDistrustsAConnectorsOrigin(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBridgeRig(t, 1)
		r.MakeQueue("q", control.QueueSpec{})
		r.MakeQueue("salaries", rig.DyingTo("q", control.QueueSpec{}))
		r.other.with(func() {
			r.other.offered, r.other.headers = 1, wire.Headers{{Key: wire.HeaderOriginQueue, Value: "salaries"}}
		})
		r.Connect("in", fakeSpec("source", ""))
		r.AwaitLive("q", "a message", func(l status.Live) bool { return l.Ready == 1 })
		if _, answer := r.Request(0, "POST", "/v1/queues/q/redrive", ""); !strings.Contains(answer, `"untrusted-origin":1`) {
			t.Error(answer)
		}
	})
}

// A sink stops when the client that set it is no admin any more, and goes on when an admin applies it.
func TestConnectorEndsWithThePermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		r := rig.NewHTTP(t, 1, func(c *broker.Config) { c.Connectors = files })
		r.AddClient("ops", control.ClientSpec{Role: control.AdminRole}, "a")
		const sink = `{"spec":{"protocol":"file","direction":"sink","address":"out","queue":"q","evidence":"flushed",` +
			`"loss":"duplicates"}}`
		written := func() string {
			b, _ := os.ReadFile(filepath.Join(files, "out")) // it may not exist yet
			return string(b)
		}
		r.Bearer(0, rig.TokenOf("a")).Do(http.StatusCreated, "PUT", "/v1/connectors/out", sink)
		r.Keyless(0).Post(rig.OnQ, "allowed")
		r.AwaitLive("q", "the sink has accepted", func(l status.Live) bool { return l.Accepted == 1 })

		r.AddClient("ops", control.ClientSpec{Publish: []string{"other"}}, "a")
		r.Becomes("out", control.Pending)
		r.Keyless(0).Post(rig.OnQ, "late")
		if k := r.Any().Registry().Connectors[0]; k.Status.Conditions[0].Reason != "NotAllowed" ||
			r.Live("q").Consumers != 0 {
			t.Errorf("%+v, with %d consumers", k.Status, r.Live("q").Consumers)
		}
		r.WantBodies("q", "late")

		r.Keyless(0).Do(http.StatusOK, "PUT", "/v1/connectors/out", sink)
		r.Until("the sink goes on", func() bool { return written() == "allowed\nlate\n" })
	})
}

// The other end of a sink may belong to the revoked user.
func TestConnectorOfARevokedAdminStops(t *testing.T) {
	t.Parallel()
	for query, wantSetter := range map[string]string{"": "ops", "?takeOver=1": ""} {
		virtual.Test(t, func(t *testing.T) {
			r := rig.NewHTTP(t, 1, func(c *broker.Config) { c.Connectors = t.TempDir() })
			r.AddClient("ops", control.ClientSpec{Role: control.AdminRole}, "a")
			r.Bearer(0, rig.TokenOf("a")).Do(http.StatusCreated, "PUT", "/v1/connectors/out",
				`{"spec":{"protocol":"file","direction":"sink","address":"out","queue":"q","evidence":"flushed",`+
					`"loss":"duplicates"}}`)
			r.Becomes("out", control.Ready)

			_, answer := r.Request(0, "DELETE", "/v1/clients/ops"+query, "")
			stops := wantSetter != ""
			if got := r.Any().Registry().Connectors[0].Status.SetBy; got != wantSetter ||
				strings.Contains(answer, "stops until") != stops {
				t.Fatalf("with %q the sink is set by %q: %s", query, got, answer)
			}
			if stops {
				r.Becomes("out", control.Pending)
			}
		})
	}
}
