package admin

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/endpoint"
)

// A watch shows only the queues that its key may use at the time, and ends when the key is revoked.
func TestWatchFollowsPermissions(t *testing.T) {
	r := newAPIRig(t, nil)
	app := r.add("app", endpoint.RoleClient, access.Permissions{Consume: []string{"a*"}})
	res, err := app.open("GET", "/v1/queues?watch=1", nil)
	r.check(err)
	defer res.Body.Close()
	lines := bufio.NewReader(res.Body)
	next := func(hidden, shown string) {
		t.Helper()
		r.want(http.StatusCreated, "PUT", "/v1/queues/"+hidden, `{"spec":{}}`)
		r.want(http.StatusCreated, "PUT", "/v1/queues/"+shown, `{"spec":{}}`)
		for line := ""; !strings.Contains(line, `"name":"`+shown+`"`); {
			line, err = lines.ReadString('\n')
			r.check(err)
			if strings.Contains(line, `"`+hidden+`"`) {
				t.Fatalf("the watch shows %s", line)
			}
		}
	}
	next("b1", "a1")
	r.set(access.Principal{
		Key: app.key, Name: "app", Role: endpoint.RoleClient, Permissions: access.Permissions{Publish: []string{"b*"}},
	})
	next("a2", "b2")
	r.revoke("app")
	if rest, _ := io.ReadAll(lines); strings.Contains(string(rest), "object") { // the read may end in an error
		t.Errorf("after the revocation came %s", rest)
	}
}

// A response that ignores its context still ends, and the client can tell that it is incomplete.
func TestRevocationCutsLongResponse(t *testing.T) {
	r := newAPIRig(t, func(h *handler) {
		serve := func(w http.ResponseWriter, _ *httpapi.Call) error {
			for piece := make([]byte, 4096); ; {
				if _, err := w.Write(piece); err != nil {
					return nil
				}
			}
		}
		h.routes = append(h.routes, httpapi.Route{Method: "GET", Path: "/endless", Serve: serve})
	})
	root := r.add("root", endpoint.RoleAdmin, access.Permissions{})
	res, err := root.open("GET", "/endless", nil)
	r.check(err)
	defer res.Body.Close()
	r.set(access.Principal{Key: root.key, Name: "root", Role: endpoint.RoleClient})
	if _, err := io.Copy(io.Discard, res.Body); err == nil {
		t.Error("the response looks complete")
	}
}

func TestRevocationDuringChange(t *testing.T) {
	begun := make(chan struct{})
	r := newAPIRig(t, func(h *handler) {
		for i, rt := range h.routes {
			if rt.Method == "PUT" {
				h.routes[i].Serve = func(w http.ResponseWriter, c *httpapi.Call) error {
					close(begun)
					return rt.Serve(w, c)
				}
			}
		}
	})
	body, sender := io.Pipe()
	root := r.add("root", endpoint.RoleAdmin, access.Permissions{})
	go func() {
		<-begun
		r.revoke("root")
		_, err := io.WriteString(sender, `{"spec":{}}`)
		sender.CloseWithError(err)
	}()
	res, err := root.open("PUT", "/v1/queues/late", body)
	r.check(err)
	defer res.Body.Close()
	if n := len(r.Registry().Queues); res.StatusCode != http.StatusForbidden || n != 0 {
		t.Errorf("a body that came after the revocation got %s, and made %d queues", res.Status, n)
	}
}

// An admin that revokes its own key learns the result.
func TestChangeOutlivesItsKey(t *testing.T) {
	var r *apiRig
	r = newAPIRig(t, func(h *handler) {
		serve := func(w http.ResponseWriter, _ *httpapi.Call) error {
			r.table.SetClients(nil)
			httpapi.Write(w, http.StatusOK, textKind, []byte("revoked"))
			return nil
		}
		h.routes = append(h.routes, httpapi.Route{Method: "POST", Path: "/revoke", Serve: serve})
	})
	root := r.add("root", endpoint.RoleAdmin, access.Permissions{})
	if a := root.want(http.StatusOK, "POST", "/revoke", ""); string(a.body) != "revoked" {
		t.Errorf("the answer is %q", a.body)
	}
	root.want(http.StatusForbidden, "GET", "/version", "")
}

// A long poll that has sent nothing is refused, and not cut off.
func TestRevocationRefusesAWaitingRead(t *testing.T) {
	waiting := make(chan struct{})
	r := newAPIRig(t, func(h *handler) {
		serve := func(_ http.ResponseWriter, c *httpapi.Call) error {
			close(waiting)
			<-c.Context().Done()
			return httpapi.Bad("the wait has ended")
		}
		h.routes = append(h.routes, httpapi.Route{Method: "GET", Path: "/poll", Serve: serve})
	})
	root := r.add("root", endpoint.RoleAdmin, access.Permissions{})
	go func() {
		<-waiting
		r.set(access.Principal{Key: root.key, Name: "root", Role: endpoint.RoleClient})
	}()
	res, err := root.open("GET", "/poll", nil)
	r.check(err)
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); res.StatusCode != http.StatusForbidden || err != nil {
		t.Errorf("the answer is %d %s, %v", res.StatusCode, body, err)
	}
}
