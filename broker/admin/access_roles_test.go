package admin

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
)

// httpsRig calls the handler of the https port. Each client has a token that is its name.
type httpsRig struct{ *apiRig }

func newHTTPSRig(t *testing.T, prepare func(*handler)) httpsRig {
	r := httpsRig{newAPIRig(t, prepare)}
	r.h = httpapi.MarkHTTPS(WithPage(r.ports.API(r.table)))
	return r
}

func (r httpsRig) addToken(name string, role endpoint.Role, p access.Permissions) {
	tokens := []control.Token{{Name: "t", Hash: control.HashToken(name)}}
	r.set(access.Principal{Key: r.newKey().Fingerprint(), Name: name, Role: role, Permissions: p, Tokens: tokens})
}

// as sends a request with a token, unless that is "".
func (r httpsRig) as(token, method, target, body string, headers ...string) answer {
	req := sent(method, target, strings.NewReader(body), headers...)
	req.TLS = new(tls.ConnectionState)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return r.serve(req)
}

// ownPage has the headers of a request from the node's page, behind a proxy that changes Host.
var ownPage = []string{"Origin", "https://mq.example.com", "Sec-Fetch-Site", "same-origin", "Host", "upstream"}

// Each role reaches exactly the routes of its permissions. No route that a viewer reaches changes anything, or is about
// messages.
func TestEveryRouteForEveryRole(t *testing.T) {
	r := newHTTPSRig(t, func(h *handler) {
		for i := range h.routes {
			h.routes[i].Serve = func(w http.ResponseWriter, _ *httpapi.Call) error {
				w.WriteHeader(http.StatusTeapot)
				return nil
			}
		}
	})
	q := []string{"q"}
	roles := map[string]struct {
		role  endpoint.Role
		lists access.Permissions
		has   []httpapi.Need
	}{
		"admin":  {role: endpoint.RoleAdmin},
		"viewer": {role: access.RoleViewer, has: viewerNeeds},
		"none":   {role: endpoint.RoleClient, has: []httpapi.Need{httpapi.AnyKey}},
		"publisher": {
			endpoint.RoleClient,
			access.Permissions{Publish: q},
			[]httpapi.Need{httpapi.AnyKey, httpapi.QueueUser, httpapi.QueuePublisher},
		},
		"consumer": {
			endpoint.RoleClient,
			access.Permissions{Consume: q},
			[]httpapi.Need{httpapi.AnyKey, httpapi.QueueUser, httpapi.QueueConsumer, httpapi.ReadersViewer},
		},
		"keeper": {
			endpoint.RoleClient,
			access.Permissions{Admin: q},
			[]httpapi.Need{httpapi.AnyKey, httpapi.QueueUser, httpapi.QueueAdmin, httpapi.QueueViewer},
		},
	}
	for name, c := range roles {
		r.addToken(name, c.role, c.lists)
	}
	for _, rt := range r.ports.h.routes {
		id, target := rt.Method+" "+rt.Path, strings.ReplaceAll(rt.Path, "{name}", "q")
		if slices.ContainsFunc(pageRoutes(), func(file httpapi.Route) bool { return file.Path == rt.Path }) {
			continue // see TestLogin
		}
		if a := r.as("", rt.Method, target, "", ownPage...); a.status != http.StatusUnauthorized {
			t.Errorf("%s without a token: %d", id, a.status)
		}
		for name, c := range roles {
			want := http.StatusForbidden
			if c.role == endpoint.RoleAdmin || slices.Contains(c.has, openRoutes[id]) {
				want = http.StatusTeapot
			}
			got := r.as(name, rt.Method, target, "", ownPage...).status
			if got != want {
				t.Errorf("%s as %s: %d, want %d", id, name, got, want)
			}
			hasMessages := httpmsg.IsRoute(&rt) && !strings.HasPrefix(rt.Path, "/v1/queues/{name}/readers")
			harmless := (rt.Method == "GET" || rt.Path == describePath) && !hasMessages
			if name == "viewer" && got == http.StatusTeapot && !harmless {
				t.Errorf("a viewer reaches %s", id)
			}
		}
	}
}

func TestLogin(t *testing.T) {
	r := newHTTPSRig(t, nil)
	r.addToken("root", endpoint.RoleAdmin, access.Permissions{})
	check := func(what string, a answer, want int) {
		t.Helper()
		h := a.header
		if a.status != want || h.Get("Cache-Control") != "no-store" || h.Get("X-Content-Type-Options") != "nosniff" ||
			!strings.Contains(h.Get("Content-Security-Policy"), "frame-ancestors 'none'") || h["Set-Cookie"] != nil ||
			(h.Get("WWW-Authenticate") == "Bearer") != (want == http.StatusUnauthorized) { // Basic would open a dialog
			t.Errorf("%s: status %d, want %d; headers %v", what, a.status, want, h)
		}
	}
	for _, path := range []string{"/", "/page.js", "/page.css", "/modules/api.js"} {
		check(path, r.as("", "GET", path, "", "Sec-Fetch-Site", "cross-site"), http.StatusOK) // a link from another site
	}
	check("no such file", r.as("", "GET", "/modules/../../v1/queues", ""), http.StatusNotFound)
	if log := r.log.take(); log != "" {
		t.Errorf("the page's files are logged: %s", log)
	}
	check("a change of a file", r.as("", "POST", "/", ""), http.StatusUnauthorized)
	check("the own page", r.as("root", "PUT", "/v1/queues/a", `{"spec":{}}`, ownPage...), http.StatusCreated)
	for _, headers := range [][]string{
		{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Sec-Fetch-Site", ""},
	} {
		for _, method := range []string{"GET", "DELETE"} {
			check(method+" with "+headers[1], r.as("root", method, "/v1/queues/a", "", append(ownPage, headers...)...),
				http.StatusForbidden)
		}
	}
	check("no "+Header, r.as("root", "DELETE", "/v1/queues/a", "", append(ownPage, Header, "")...), http.StatusForbidden)

	r.log.take()
	r.ports.h.audit.unknown.limit.SetLimit(0)
	for range 2 * deniedBurst {
		check("a wrong token", r.as("guess", "GET", "/version", "", ownPage...), http.StatusUnauthorized)
	}
	log := r.log.take()
	if n := strings.Count(log, "result=denied"); n == 0 || n > deniedBurst || strings.Contains(log, "guess") {
		t.Errorf("%d failed logins are logged: %.300s", n, log)
	}
	r.revoke("root")
	check("a revoked token", r.as("root", "GET", "/version", "", ownPage...), http.StatusUnauthorized)
}

// The api port has no public files, and compares Origin with Host if a browser shows a key.
func TestPageOnTheAPIPort(t *testing.T) {
	r := newAPIRig(t, nil)
	r.stranger().want(http.StatusForbidden, "GET", "/", "")
	root := r.add("root", endpoint.RoleAdmin, access.Permissions{})
	put := func(want int, origin string) {
		root.want(want, "PUT", "/v1/queues/a", `{"spec":{}}`, "Origin", origin, "Sec-Fetch-Site", "same-origin")
	}
	put(http.StatusForbidden, "https://other.example")
	put(http.StatusCreated, "https://weida.example:7443")
}

func TestWhoami(t *testing.T) {
	r := newAPIRig(t, nil)
	trusted := r.stranger()
	r.set(access.Trusted(trusted.key, endpoint.RoleClient))
	for want, a := range map[string]answer{
		"{loopback admin {[*] [*] [*]} {[*] [*] [*]} false false}": r.do("GET", "/v1/whoami", ""),
		"{root admin {[*] [*] [*]} {[*] [*] [*]} false false}": r.add("root", endpoint.RoleAdmin, access.Permissions{}).
			do("GET", "/v1/whoami", ""),
		"{eve viewer {[] [] []} {[] [] []} false false}": r.add("eve", access.RoleViewer, access.Permissions{}).
			do("GET", "/v1/whoami", ""),
		"{app client {[a b*] [] []} {[] [] []} false false}": r.add("app", endpoint.RoleClient,
			access.Permissions{Publish: []string{"a", "b*"}}).do("GET", "/v1/whoami", ""),
		"{" + trusted.key.String() + " client {[*] [*] []} {[] [] []} false false}": trusted.do("GET", "/v1/whoami", ""),
	} {
		if got := fmt.Sprint(decoded[status.Caller](t, a)); got != want || strings.Contains(string(a.body), "null") {
			t.Errorf("got %s, want %s", a.body, want)
		}
	}
}

// secretsNode has a client and a connector, in which all that only an admin may see is the word SECRET.
type secretsNode struct{ *clusterNode }

func newSecretsNode(t *testing.T) secretsNode {
	n := secretsNode{newClusterNode(t, 0)}
	const why = `the header "SECRET" is refused`
	meta := control.Metadata{Name: "x", UID: 77}
	reg := &n.Cluster.Registry
	reg.Version = 1
	reg.Clients = []control.Client{{Metadata: meta, Spec: control.ClientSpec{
		Tokens: []control.Token{{Hash: "SECRET"}}, Passwords: []control.Password{{Hash: "SECRET"}},
	}}}
	reg.Connectors = []control.Connector{{
		Metadata: meta, Spec: control.ConnectorSpec{Policy: map[string]string{"user": "SECRET"}},
		Status: control.Status{
			Phase: control.Degraded, Conditions: []control.Condition{{Message: why}},
			Placement: []control.Replica{{Number: 1}},
		},
	}}
	n.Facts[0].Failures = []status.Failure{{UID: meta.UID, Message: why}}
	n.Facts[0].Connectors = []status.ConnectorActivity{{UID: meta.UID, Reason: "MessageUnfit", Message: why}}
	return n
}

func (n secretsNode) Changes(after uint64, _ int) status.Changes {
	if after > 0 {
		return status.Changes{UpTo: 1}
	}
	return status.Changes{UpTo: 1, List: []status.Change{
		{Version: 1, Kind: control.KindClient, Object: &n.Cluster.Registry.Clients[0]},
		{Version: 1, Kind: control.KindConnector, Object: &n.Cluster.Registry.Connectors[0]},
	}}
}

func TestViewerGetsNoSecrets(t *testing.T) {
	node := newSecretsNode(t)
	r := newAPIRig(t, func(h *handler) { h.observer.node = node })
	viewer := r.add("eve", access.RoleViewer, access.Permissions{})
	root := r.add("root", endpoint.RoleAdmin, access.Permissions{})
	// read returns a whole response, or the first event of a watch.
	read := func(u *user, target string) (text string) {
		res, err := u.open("GET", target, nil)
		r.check(err)
		defer res.Body.Close()
		for lines := bufio.NewScanner(res.Body); !strings.Contains(text, "data: ") && lines.Scan(); {
			text += lines.Text()
		}
		return text
	}
	targets := []string{"/v1/clients?watch=1&resourceVersion=0", "/v1/connectors?watch=1&resourceVersion=0"}
	for _, rt := range r.ports.h.routes {
		if rt.Method == "GET" {
			targets = append(targets, strings.ReplaceAll(rt.Path, "{name}", "x"))
		}
	}
	var withSecrets []string
	for _, target := range targets {
		if text := read(viewer, target); strings.Contains(text, "SECRET") {
			t.Errorf("a viewer reads from %s: %s", target, text)
		}
		if strings.Contains(read(root, target), "SECRET") {
			withSecrets = append(withSecrets, target)
		}
	}
	if len(withSecrets) != 9 { // three of each kind, the cluster, the local groups and the overview
		t.Errorf("an admin reads the secrets from %q", withSecrets)
	}
	if text := read(viewer, "/v1/connectors/x"); !strings.Contains(text, `"user":"(hidden)"`) ||
		!strings.Contains(text, "the header …") {
		t.Errorf("a viewer reads %s", text)
	}
}

// A client's overview has its own queues, their sums and their problems, and nothing else.
func TestOverviewOfAClient(t *testing.T) {
	node := newClusterNode(t, 40)
	for _, g := range node.Facts[0].Groups[2:] {
		g.Live.DeadLetterTrouble = "trouble of " + g.Queue
	}
	node.counters.Connections = 7
	r := newAPIRig(t, func(h *handler) { h.observer.node = node })
	app := r.add("app", endpoint.RoleClient, access.Permissions{Publish: []string{"q00037"}, Admin: []string{"q00038*"}})
	a := app.want(http.StatusOK, "GET", "/v1/overview", "")
	o := decoded[status.Overview](t, a)
	if o.QueueCount != 2 || o.Matched != 2 || o.Totals.Depth != 37%7+38%7 || o.Counts[status.Healthy] != 2 ||
		o.ProblemCount != 2 || o.Problems[1].Why != "trouble of q00038" || len(o.Nodes) != 0 ||
		o.Counters.Connections != 0 || o.Counters.Refusals == nil || o.Counters.FlushSeconds.Bounds == nil ||
		strings.Count(string(a.body), "q000") != 8 {
		t.Errorf("a client gets %s", a.body)
	}
	if o := decoded[status.Overview](t, app.want(http.StatusOK, "GET", "/v1/overview?search=q00001", "")); o.Matched != 0 {
		t.Errorf("a search finds %+v", o.Queues)
	}
	app.want(http.StatusOK, "GET", "/v1/overview/queues/q00037", "")
	app.want(http.StatusForbidden, "GET", "/v1/overview/queues/q00001", "")
	o = decoded[status.Overview](t, r.add("eve", access.RoleViewer, access.Permissions{}).do("GET", "/v1/overview", ""))
	if o.QueueCount != 41 || o.ProblemCount < 40 || len(o.Nodes) != 3 || o.Counters.Connections != 7 {
		t.Errorf("a viewer gets %+v", o)
	}
}

// Every action of the console is logged with its user. An application's requests for messages are not.
func TestConsoleIsAudited(t *testing.T) {
	r := newHTTPSRig(t, func(h *handler) {
		for i := range h.routes {
			h.routes[i].Serve = func(http.ResponseWriter, *httpapi.Call) error { return nil }
		}
	})
	r.addToken("ann", endpoint.RoleAdmin, access.Permissions{})
	for _, request := range []string{
		"POST /v1/queues", "PUT /v1/queues/q", "DELETE /v1/queues/q", "POST /v1/queues/q/purge",
		"POST /v1/queues/q/redrive", "POST /v1/queues/q/acknowledge-loss", "POST /v1/clients", "PUT /v1/clients/c",
		"DELETE /v1/clients/c", "POST /v1/queues/q/messages", "GET /v1/queues/q/messages",
	} {
		method, target, _ := strings.Cut(request, " ")
		for from, headers := range map[string][]string{"page": ownPage, "ui": {consoleHeader, "1"}, "program": nil} {
			r.as("ann", method, target, "a secret body", headers...)
			log := r.log.take()
			logged := strings.Contains(log, `who="client ann (token t)"`) && strings.Contains(log, request)
			if want := from != "program" || !strings.HasSuffix(target, "/messages"); logged != want ||
				strings.Contains(log, "secret") {
				t.Errorf("%s from the %s logs %q", request, from, log)
			}
		}
	}
}
