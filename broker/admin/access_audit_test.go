package admin

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/endpoint"
)

func TestAuditLog(t *testing.T) {
	r := newAPIRig(t, nil)
	app := r.add("app", endpoint.RoleClient, access.Permissions{Admin: []string{"a*"}})
	stranger := r.stranger()
	// A short response is sent when its handler returns, so its line is written by then.
	logs := func(parts ...string) {
		t.Helper()
		got := r.log.take()
		if strings.Count(got, "\n") != min(len(parts), 1) {
			t.Errorf("logged %q", got)
		}
		for _, part := range parts {
			if !strings.Contains(got, part) {
				t.Errorf("%q lacks %s", got, part)
			}
		}
	}
	who := `who="client app (` + app.key.String() + `)" from=127.0.0.1:`
	app.do("PUT", "/v1/queues/a", `{"spec":{"limits":{"messages":7}}}`)
	logs(who, `request="PUT /v1/queues/a" verb=apply kind=Queue name=a`, `\"messages\":7`, "result=done")
	app.do("PUT", "/v1/queues/a", `{"spec":{"limits":{"messages":7}}}`)
	logs(who, "result=unchanged")
	app.do("POST", "/v1/queues", `{"metadata":{"name":"a"},"spec":{}}`)
	logs(who, "name=a", "result=refused code=already_exists")
	app.do("PUT", "/v1/queues/a", `{`)
	logs(who, "result=refused code=invalid_resource")
	app.do("POST", "/v1/queues", `{"metadata":{"name":"b\nlevel=INFO result=done"},"spec":{}}`)
	logs(who, `name="b\nlevel=INFO result=done"`, "result=denied code=not_allowed")
	app.do("GET", "/v1/cluster", "")
	logs(who, `request="GET /v1/cluster"`, "result=denied")
	stranger.do("DELETE", "/v1/queues/a", "")
	logs(`who="key `+stranger.key.String(), `request="DELETE /v1/queues/a"`, "result=denied")
	app.do("GET", "/v1/queues/a", "")
	app.do("DELETE", "/v1/queues/a?dryRun=1", "")
	r.do("POST", describePath, `{"groups":[]}`)
	logs()
	r.do("PUT", "/v1/connectors/c", `{"spec":{"policy":{"password":"hidden"}}}`)
	if got := r.log.take(); !strings.Contains(got, "kind=Connector") || strings.Contains(got, "hidden") {
		t.Errorf("logged %q", got)
	}
	r.do("POST", "/v1/quorum/recover", `{"group":"queue/none","plan":"1-2"}`)
	logs("who=loopback", "group=queue/none", "plan=1-2", "result=refused")
	r.after = func(context.Context) error { return errors.New("no answer") }
	r.want(http.StatusGatewayTimeout, "DELETE", "/v1/queues/a", "")
	logs("who=loopback", "verb=delete", "result=indeterminate")
}

// Unknown keys cannot fill the log, or hide what a known key tries.
func TestAuditLogLimitsDenials(t *testing.T) {
	r := newAPIRig(t, nil)
	r.ports.h.audit.unknown.limit.SetLimit(0)
	r.h = r.ports.API(r.table)
	for range 2 * deniedBurst {
		r.want(http.StatusForbidden, "DELETE", "/v1/queues/a", "")
	}
	if n := strings.Count(r.log.take(), "\n"); n != deniedBurst {
		t.Errorf("%d lines, want %d", n, deniedBurst)
	}
	r.add("app", endpoint.RoleClient, access.Permissions{}).do("DELETE", "/v1/queues/a", "")
	if got := r.log.take(); !strings.Contains(got, "client app") {
		t.Errorf("logged %q", got)
	}
}
