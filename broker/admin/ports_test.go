package admin

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/endpoint"
)

func TestMonitorServesOnlyMetricsAndProbes(t *testing.T) {
	r := newRig(t, Options{})
	ports := NewPorts(r, Options{Profile: true})
	r.h = ports.Monitor()
	version := r.version()
	for _, rt := range append([]httpapi.Route{{Method: "GET", Path: profilePath}}, ports.h.routes...) {
		want := http.StatusNotFound
		if slices.Contains([]string{"/metrics", "/livez", "/readyz"}, rt.Path) {
			want = http.StatusOK
			r.want(http.StatusMethodNotAllowed, "POST", rt.Path, "")
			r.want(http.StatusForbidden, "GET", rt.Path, "", "Origin", "http://other.example")
			r.want(want, "GET", rt.Path, "", "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate")
		}
		for _, host := range []string{"localhost", "weida-0.weida.svc:7444", "192.0.2.1:7444"} {
			r.want(want, rt.Method, strings.ReplaceAll(rt.Path, "{name}", "a"), `{"spec":{}}`, "Host", host)
		}
	}
	if a := r.want(http.StatusOK, "GET", "/livez", ""); a.header.Get("Connection") != "close" {
		t.Error("the connection takes more requests")
	}
	if r.version() != version {
		t.Error("a request made an entry")
	}
}

// A browser that holds an admin's key shows it for any page.
func TestAPIRefusesWebPages(t *testing.T) {
	r := newAPIRig(t, nil)
	root := r.add("root", endpoint.RoleAdmin, access.Permissions{})
	for _, headers := range [][]string{
		{"Origin", "https://other.example"}, {"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"},
	} {
		root.want(http.StatusForbidden, "GET", "/v1/queues", "", headers...)
		root.want(http.StatusForbidden, "PUT", "/v1/queues/a", `{"spec":{}}`, headers...)
	}
	root.want(http.StatusForbidden, "PUT", "/v1/queues/a", `{"spec":{}}`, Header, "")
	root.want(http.StatusForbidden, "PUT", "/v1/queues/a", `{"spec":{}}`, "Sec-Fetch-Site", "same-origin")
	root.want(http.StatusOK, "GET", "/", "", "Sec-Fetch-Site", "none")
	root.want(http.StatusNotFound, "GET", "/v1/queues/a", "", "Sec-Fetch-Site", "same-origin")
}

func TestClientsLeaveWatchesForAdmins(t *testing.T) {
	r := newAPIRig(t, nil)
	watch := func(u *user, want int) {
		t.Helper()
		res, err := u.open("GET", "/v1/queues?watch=1", nil)
		r.check(err)
		t.Cleanup(func() { res.Body.Close() })
		if res.StatusCode != want {
			t.Fatalf("%s, want %d", res.Status, want)
		}
	}
	app := r.add("app", endpoint.RoleClient, access.Permissions{})
	for range clientWatchesMax {
		watch(app, http.StatusOK)
	}
	watch(app, http.StatusServiceUnavailable)
	for i := range 8 {
		watch(r.add(fmt.Sprint("other", i), endpoint.RoleClient, access.Permissions{}), http.StatusOK)
	}
	watch(r.add("late", endpoint.RoleClient, access.Permissions{}), http.StatusServiceUnavailable)
	watch(r.add("root", endpoint.RoleAdmin, access.Permissions{}), http.StatusOK)
}

func TestClientRequestsAreBounded(t *testing.T) {
	var q clientRequests
	req := sent("GET", "/", nil)
	admitted := func(key byte) (n int) {
		for n <= clientRequestsMax && q.begin(req, endpoint.Fingerprint{key}) == nil {
			n++
		}
		return n
	}
	if a, b := admitted(1), admitted(2); a != keyRequestsMax || a+b != clientRequestsMax {
		t.Errorf("two keys got %d and %d requests", a, b)
	}
	for range keyRequestsMax {
		q.end(endpoint.Fingerprint{1})
	}
	if len(q.byKey) != 1 || admitted(3) != keyRequestsMax {
		t.Errorf("ended requests still count: %v", q.byKey)
	}
}

// connFrom is a connection with a given remote address.
type connFrom struct {
	net.Conn
	from *net.TCPAddr
}

func (c *connFrom) RemoteAddr() net.Addr { return c.from }

func TestOneHostEvictsOnlyItsOwnConnections(t *testing.T) {
	g := newConnTracker()
	enter := func(host byte) net.Conn {
		_, far := net.Pipe()
		c := &connFrom{far, &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}
		g.enter(t.Context(), c)
		return c
	}
	first := enter(1)
	for range 2 * connectionsMax {
		enter(2)
	}
	if g.all[first] == nil || len(g.all) != connectionsMax {
		t.Errorf("%d connections are open, and the first is %v", len(g.all), g.all[first])
	}
}
