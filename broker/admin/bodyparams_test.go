package admin

import (
	"net/http"
	"strings"
	"testing"
)

func TestParameterInABodyIsRefused(t *testing.T) {
	r := newRig(t, Options{})
	for path, bodies := range map[string][]string{
		"/v1/queues/q/purge":           {`{"dryRun":true}`, "dryRun=1", `{"history":1}`},
		"/v1/queues/q/purge?history=1": {`{"before":0}`},
		"/v1/queues/q/redrive":         {`{"count":1}`, `{"to":"other"}`},
	} {
		long := `{"offsets":[` + strings.Repeat("1,", paramsBodyMax) + "1]}"
		for _, body := range append(bodies, `{"offsets":[1]}`, `{"dryRun":false}`, long) {
			if got := string(r.want(http.StatusBadRequest, "POST", path, body).body); !strings.Contains(got, "in the query") {
				t.Errorf("%s with %s gave %s", path, body, got)
			}
		}
		plain := string(r.do("POST", path, "").body)
		for _, body := range []string{"{}", "null", " { } "} {
			if got := string(r.do("POST", path, body).body); got != plain {
				t.Errorf("%s with %s gave %s", path, body, got)
			}
		}
	}
}

func TestOnlyADestructiveRouteRefusesUnknownMembers(t *testing.T) {
	r := newRig(t, Options{})
	r.want(http.StatusBadRequest, "DELETE", "/v1/queues/q/subscriptions?idle=0s", `{"ids":["a"]}`)
	const pause = "/v1/queues/q/pause"
	if got, want := r.do("POST", pause, `{"why":"old"}`).body, r.do("POST", pause, "").body; string(got) != string(want) {
		t.Errorf("a pause with a body gave %s", got)
	}
}
