package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
)

// newBindingRig returns a rig with the fanout exchanges events and secret, and the queues mine and secret. Its client
// app may bind mine to events.
func newBindingRig(t *testing.T) (r *apiRig, app *user) {
	r = newAPIRig(t, nil)
	r.apply(control.Command{Raise: &control.Raise{To: control.MaxClusterVersion}})
	for _, name := range []string{"events", "secret"} {
		r.want(http.StatusCreated, "PUT", "/v1/exchanges/"+name, `{"spec":{"type":"fanout"}}`)
	}
	r.want(http.StatusCreated, "PUT", "/v1/queues/mine", `{"spec":{}}`)
	r.want(http.StatusCreated, "PUT", "/v1/queues/secret", `{"spec":{}}`)
	r.want(http.StatusCreated, "PUT", "/v1/clients/app",
		`{"spec":{"fingerprint":"k","admin":["mine"],"exchanges":{"consume":["events"]}}}`)
	app = r.stranger()
	r.set(access.Principal{
		Key: app.key, Name: "app", Role: endpoint.RoleClient,
		Permissions: access.Permissions{Admin: []string{"mine"}, Publish: []string{"other"}, Consume: []string{"other"}},
		Exchanges:   access.Permissions{Consume: []string{"events"}},
	})
	return r, app
}

func TestBindNeedsBothEnds(t *testing.T) {
	r, app := newBindingRig(t)
	version := r.version()
	for _, path := range []string{"/v1/exchanges/events/bindings", "/v1/exchanges/events/unbind"} {
		for _, kind := range []string{"queue", "exchange"} {
			try := func(name string) string {
				body := fmt.Sprintf(`{"bindings":[{"queue":"mine"},{%q:%q}]}`, kind, name)
				return strings.ReplaceAll(string(app.want(http.StatusForbidden, "POST", path, body).body), name, "NAME")
			}
			if there, absent := try("secret"), try("absent"); there != absent {
				t.Errorf("%s discloses a resource:\n%s%s", path, there, absent)
			}
		}
		for _, target := range []string{`"queue":"other"`, `"exchange":"mine"`, `"exchange":"events"`} {
			app.want(http.StatusForbidden, "POST", path, `{"bindings":[{`+target+`}]}`)
		}
		app.want(http.StatusBadRequest, "POST", path, `{"bindings":[{"queue":"secret","exchange":"mine"}]}`)
		fromSecret := strings.Replace(path, "events", "secret", 1)
		app.want(http.StatusForbidden, "POST", fromSecret, `{"bindings":[{"queue":"mine"}]}`)
	}
	const path = "/v1/exchanges/events/bindings"
	app.want(http.StatusForbidden, "POST", path, `{"bindings":[{"queue":"mine","createdBy":["root"]}]}`)
	app.want(http.StatusForbidden, "POST", path, `{"bindings":[{"queue":"mine"}],"restore":true}`)
	app.want(http.StatusForbidden, "DELETE", "/v1/exchanges/events", "")
	app.want(http.StatusForbidden, "POST", "/v1/exchanges", `{"metadata":{"name":"mine"},"spec":{}}`)
	if r.version() != version {
		t.Error("a refused request made an entry")
	}
	r.log.take()
	app.want(http.StatusOK, "POST", path, `{"bindings":[{"queue":"mine"}]}`)
	if line := r.log.take(); !strings.Contains(line, "verb=bind kind=Exchange name=events") ||
		!strings.Contains(line, "count=1 result=done") {
		t.Errorf("the audit log has %q", line)
	}
}

func TestQueueWithoutBindings(t *testing.T) {
	r := newRig(t, Options{})
	r.want(http.StatusCreated, "PUT", "/v1/queues/q", `{"spec":{}}`)
	list := decoded[status.BindingList](t, r.want(http.StatusOK, "GET", "/v1/queues/q/bindings", ""))
	if list.Items == nil || len(list.Items) > 0 {
		t.Errorf("the bindings are %#v", list.Items)
	}
	r.want(http.StatusNotFound, "GET", "/v1/queues/absent/bindings", "")
}

func TestBindingsShowOnlyWhatTheCallerMaySee(t *testing.T) {
	r, app := newBindingRig(t)
	app.want(http.StatusOK, "POST", "/v1/exchanges/events/bindings", `{"bindings":[{"queue":"mine"}]}`)
	for _, exchange := range []string{"events", "secret"} {
		r.want(http.StatusOK, "POST", "/v1/exchanges/"+exchange+"/bindings", `{"bindings":[{"queue":"secret"},
			{"exchange":"secret"},{"exchange":"events"},{"queue":"mine","key":"k","createdBy":["secret"]}]}`)
	}
	for _, path := range []string{
		"/v1/exchanges", "/v1/exchanges/events/bindings", "/v1/exchanges/events/bindings?incoming=1",
		"/v1/exchanges/events/route", "/v1/queues/mine/bindings",
	} {
		all, own := string(r.want(http.StatusOK, "GET", path, "").body), string(app.want(http.StatusOK, "GET", path, "").body)
		if !strings.Contains(all, "secret") || strings.Contains(own, "secret") || !strings.Contains(own, "events") {
			t.Errorf("%s shows an admin\n%sand the client\n%s", path, all, own)
		}
	}
	var got []string
	for after := ""; after != "" || got == nil; {
		page := decoded[status.BindingList](t,
			app.want(http.StatusOK, "GET", "/v1/exchanges/events/bindings?limit=1&after="+after, ""))
		got, after = append(got, fmt.Sprint(page.Items[0].Binding, page.Items[0].Routes)), page.Next
	}
	want := "[{mine   [app] map[]  map[] false} true {mine  k [] map[]  map[] false} false " +
		"{ events  [] map[]  map[] false} true]"
	if fmt.Sprint(got) != want {
		t.Errorf("the pages have %v, want %s", got, want)
	}
	app.want(http.StatusBadRequest, "GET", "/v1/queues/mine/bindings?after=x", "")
}

func TestDryRunOfADeletionNamesVisibleLosses(t *testing.T) {
	r, app := newBindingRig(t)
	for _, name := range []string{"events", "secret"} {
		r.want(http.StatusOK, "POST", "/v1/exchanges/"+name+"/bindings", `{"bindings":[{"queue":"mine"}]}`)
	}
	r.want(http.StatusOK, "PUT", "/v1/queues/secret", `{"spec":{"delivery":{"deadLetterQueue":"mine"}}}`)
	for path, wants := range map[string][]string{
		"/v1/queues/mine":      {"removes 2 bindings", "queue/secret loses its dead-letter queue"},
		"/v1/exchanges/events": {"removes 1 binding: exchange/events"},
	} {
		got := string(r.want(http.StatusOK, "DELETE", path+"?dryRun=1", "").body)
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %s lacks %q", path, got, want)
			}
		}
	}
	got := string(app.want(http.StatusOK, "DELETE", "/v1/queues/mine?dryRun=1", "").body)
	if !strings.Contains(got, "removes 2 bindings") || !strings.Contains(got, "and 1 that you may not see") ||
		strings.Contains(got, "secret") {
		t.Errorf("a client got %s", got)
	}
}
