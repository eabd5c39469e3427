package admin

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/control"
)

// Each cause is sent for its case, and not for a similar refusal.
func TestCauses(t *testing.T) {
	t.Parallel()
	r := newRig(t, Options{})
	r.apply(control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	r.want(http.StatusCreated, "PUT", "/v1/queues/dead", `{"spec":{"replicas":3}}`)
	r.want(http.StatusCreated, "PUT", "/v1/queues/source", `{"spec":{"replicas":3,"delivery":{"deadLetterQueue":"dead"}}}`)
	old := newRig(t, Options{})
	page, _ := apiPage(t)
	for _, c := range []struct {
		node                 *rig
		method, target, body string
		code                 string
		cause                status.Cause
	}{
		{r, "PUT", "/v1/queues/dead?expectedVersion=1", `{"spec":{}}`, "E5001", status.CauseVersionMismatch},
		{r, "PUT", "/v1/queues/none?expectedVersion=1&dryRun=1", `{"spec":{}}`, "E5001", status.CauseVersionMismatch},
		{r, "DELETE", "/v1/queues/dead?expectedVersion=1", "", "E5001", status.CauseVersionMismatch},
		{r, "POST", "/v1/queues", `{"metadata":{"name":"dead"},"spec":{}}`, "E5002", ""},
		{r, "PUT", "/v1/queues/dead", `{"spec":{"replicas":1}}`, "E5003", status.CauseDeadLetterTooWeak},
		{
			r, "PUT", "/v1/queues/dead?dryRun=1", `{"spec":{"replicas":1,"durability":"written"}}`, "E5003",
			status.CauseDeadLetterTooWeak,
		},
		{r, "PUT", "/v1/queues/dead", `{"spec":{"replicas":2}}`, "E5003", ""},
		{r, "PUT", "/v1/queues/dead", `{"spec":{"replicas":3,"durability":"none"}}`, "E5003", ""},
		{old, "PUT", "/v1/queues/q?dryRun=1", `{"spec":{"delivery":{"ttl":"1s"}}}`, "E5012", status.CauseSpecNeedsUpgrade},
		{old, "PUT", "/v1/queues/q", `{"spec":{"replicas":3,"durability":"written"}}`, "E5012", status.CauseSpecNeedsUpgrade},
		{r, "GET", "/v1/nothing", "", "E5009", status.CauseUnknownPath},
		{r, "GET", "/v1/queues/dead/producer", "", "E5009", status.CauseUnknownPath},
		{r, "GET", "/v1/queues/dead/nothing", "", "E5009", status.CauseUnknownPath},
		{r, "GET", "/v1/queues?nothing=1", "", "E5009", ""},
	} {
		a := c.node.do(c.method, c.target, c.body)
		if got := decoded[status.Refusal](t, a); got.Code != c.code || got.Cause != c.cause {
			t.Errorf("%s %s %s: %s; want %s with the cause %q", c.method, c.target, c.body, a.body, c.code, c.cause)
		}
		if row := fmt.Sprintf("| `%s` | %s |", c.cause, c.code); c.cause != "" && !strings.Contains(page, row) {
			t.Errorf("the page does not say %s", row)
		}
		if c.cause == "" && bytes.Contains(a.body, []byte(`"cause"`)) {
			t.Errorf("%s %s: an empty cause is sent", c.method, c.target)
		}
	}
}
