package admin

import (
	"net/http"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
)

func TestQueueAdminKeepsARouteFromDefaults(t *testing.T) {
	r := newAPIRig(t, nil)
	r.apply(control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	app := r.add("app", endpoint.RoleClient, access.Permissions{Admin: []string{"a*"}})
	r.want(http.StatusCreated, "PUT", "/v1/queuedefaults/d",
		`{"spec":{"match":"a*","queue":{"delivery":{"maxAttempts":20,"deadLetterQueue":"failed"}}}}`)
	app.want(http.StatusCreated, "POST", "/v1/queues?defaults=1", `{"metadata":{"name":"a"},"spec":{}}`)
	const changed = `{"spec":{"delivery":{"maxAttempts":5,"deadLetterQueue":"failed"}}}`
	q := decoded[status.Queue](t, app.want(http.StatusOK, "PUT", "/v1/queues/a", changed))
	if q.Spec.Delivery.MaxAttempts != 5 || q.Status.SetBy != "" {
		t.Errorf("the queue is %+v", q)
	}
	app.want(http.StatusForbidden, "PUT", "/v1/queues/a", strings.Replace(changed, "failed", "other", 1))
	app.want(http.StatusForbidden, "PUT", "/v1/queues/a2", changed)
	app.want(http.StatusConflict, "PUT", "/v1/queues/a", `{"spec":{}}`)
	body := app.want(http.StatusOK, "PUT", "/v1/queues/a?yes=1", `{"spec":{}}`).body
	if !strings.Contains(string(body), "it loses delivery.deadLetterQueue") {
		t.Errorf("there is no warning about the route: %s", body)
	}
	app.want(http.StatusForbidden, "PUT", "/v1/queues/a", changed)
}
