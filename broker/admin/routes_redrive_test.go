package admin

import (
	"context"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// redrivingNode records the redrives that it is asked for.
type redrivingNode struct {
	asked chan status.Redrive
}

// Redrive moves two messages. With a count, the target is then full.
func (n redrivingNode) Redrive(_ context.Context, r status.Redrive) (status.RedriveResponse, error) {
	if n.asked <- r; r.Count != 0 {
		return status.RedriveResponse{Moved: 2}, &wire.Error{Code: wire.QueueFull, Detail: "it is full"}
	}
	return status.RedriveResponse{Moved: 2, Done: true}, nil
}

func newPolicyRig(t *testing.T, prepare func(*handler)) *apiRig {
	r := newAPIRig(t, prepare)
	r.apply(control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	return r
}

func TestRedriveRoute(t *testing.T) {
	t.Parallel()
	asked := make(chan status.Redrive, 1)
	r := newPolicyRig(t, func(h *handler) { h.queue.redriver = redrivingNode{asked} })
	uid := make(map[string]uint64)
	for name, target := range map[string]string{"d": "", "mine": "d", "theirs": "d", "other": ""} {
		a := r.want(http.StatusCreated, "PUT", "/v1/queues/"+name, `{"spec":{"delivery":{"deadLetterQueue":"`+target+`"}}}`)
		uid[name] = decoded[status.Queue](t, a).Metadata.UID
	}
	app := r.add("app", endpoint.RoleClient, access.Permissions{
		Admin: []string{"d", "theirs"}, Consume: []string{"d"}, Publish: []string{"mine", "o*"},
	})
	app.want(http.StatusForbidden, "POST", "/v1/queues/theirs/redrive?to=mine", "") // it may not consume them
	for _, c := range []struct {
		query  string
		status int
		want   *status.Redrive
	}{
		{"", http.StatusOK, &status.Redrive{Allowed: []uint64{uid["mine"]}, Denied: []uint64{uid["theirs"]}}},
		{"to=other&from=x&start=3&end=9&dryRun=1", http.StatusOK, &status.Redrive{
			To: uid["other"], From: "x", Start: 3, End: 9, DryRun: true,
		}},
		{"to=theirs", http.StatusForbidden, nil},
		{"to=absent", http.StatusForbidden, nil},
		{"to=old", http.StatusNotFound, nil},
		{"to=d", http.StatusBadRequest, nil},
		{"to=", http.StatusBadRequest, nil},
		{"count=0", http.StatusBadRequest, nil},
		{"start=-1", http.StatusBadRequest, nil},
	} {
		app.want(c.status, "POST", "/v1/queues/d/redrive?"+c.query, "")
		if c.want != nil {
			c.want.Queue = uid["d"]
			if got := <-asked; !reflect.DeepEqual(got, *c.want) {
				t.Errorf("%s: asked for %+v", c.query, got)
			}
		} else if len(asked) > 0 {
			t.Fatalf("%s was carried out", c.query)
		}
	}
	r.log.take()
	a := app.want(http.StatusConflict, "POST", "/v1/queues/d/redrive?to=other&count=5", "")
	if body := string(a.body); !strings.Contains(body, `"code":"E1011"`) || !strings.Contains(body, `"moved":2`) {
		t.Error(body)
	}
	if got := r.log.take(); !strings.Contains(got, `redrive?to=other&count=5" moved=2 result=refused code=queue_full`) {
		t.Errorf("logged %q", got)
	}
}

func TestDeadLetterQueueNeedsPermission(t *testing.T) {
	t.Parallel()
	r := newPolicyRig(t, nil)
	app := r.add("app", endpoint.RoleClient, access.Permissions{
		Admin: []string{"*"}, Consume: []string{"q"}, Publish: []string{"mine"},
	})
	for _, query := range []string{"", "?dryRun=1"} {
		app.want(http.StatusForbidden, "PUT", "/v1/queues/q"+query, `{"spec":{"delivery":{"deadLetterQueue":"theirs"}}}`)
		app.want(http.StatusForbidden, "PUT", "/v1/queues/unread"+query, `{"spec":{"delivery":{"deadLetterQueue":"mine"}}}`)
	}
	app.want(http.StatusCreated, "PUT", "/v1/queues/q", `{"spec":{"delivery":{"deadLetterQueue":"mine"}}}`)
}

func TestPolicyIsReadStrictly(t *testing.T) {
	t.Parallel()
	r := newPolicyRig(t, nil)
	for policy, want := range map[string]string{
		`{"backoff":5}`:                               `backoff: a string such as "5s", or an object with initial and max`,
		`{"backoff":"soon"}`:                          `backoff: "soon" is not a duration`,
		`{"backoff":null}`:                            `backoff: null is not allowed`,
		`{"backoff":{"initial":"1s","maxi":"2s"}}`:    `backoff.maxi: unknown field; did you mean spec.delivery.backoff.max?`,
		`{"backoff":{"initial":1}}`:                   `backoff.initial: a string such as "30s" or "5m" is expected, not 1`,
		`{"backoff":{"initial":"1s","initial":"2s"}}`: `backoff.initial: the field appears twice`,
		`{"backoff":{"max":"1s"}}`:                    `backoff.initial is missing`,
		`{"maxAttempts":-1}`:                          `maxAttempts: a whole number from 0`,
		`{"singleActiveConsumer":"yes"}`:              `singleActiveConsumer: true or false is expected, not "yes"`,
	} {
		e := r.refused(http.StatusBadRequest, "E5003", "PUT", "/v1/queues/q", `{"spec":{"delivery":`+policy+`}}`)
		if !strings.HasPrefix(e.Detail, "spec.delivery."+want) {
			t.Errorf("%s: %s", policy, e.Detail)
		}
	}
}
