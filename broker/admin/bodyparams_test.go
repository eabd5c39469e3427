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
		for _, body := range bodies {
			if got := string(r.want(http.StatusBadRequest, "POST", path, body).body); !strings.Contains(got, "in the query") {
				t.Errorf("%s with %s gave %s", path, body, got)
			}
		}
		plain := string(r.do("POST", path, "").body)
		for _, body := range []string{"{}", "null", `{"dryRun":false}`, `{"why":"old"}`} {
			if got := string(r.do("POST", path, body).body); got != plain {
				t.Errorf("%s with %s gave %s", path, body, got)
			}
		}
	}
}
