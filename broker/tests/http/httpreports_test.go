//go:build full

package http_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func TestSlashInANameGetsTheEscapedPath(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AwaitNewestVersion()
		r.AddClient("shop", control.ClientSpec{Publish: []string{"*"}}, "t")
		for path, likely := range map[string]string{
			"/v1/queues/shop/py/messages":          "/v1/queues/shop%2Fpy/messages",
			"/v1/queues/shop/py/mesages":           "/v1/queues/shop%2Fpy/messages",
			"/v1/queues/shop/eu/py/messages/batch": "/v1/queues/shop%2Feu%2Fpy/messages/batch",
			"/v1/exchanges/shop/x/messages":        "/v1/exchanges/shop%2Fx/messages",
			"/v1/queues/shop/mesages":              "/v1/queues/shop/messages",
		} {
			for _, u := range []*rig.HTTPUser{r.Bearer(0, rig.TokenOf("t")), r.Keyless(0)} {
				a := u.Want(http.StatusNotFound, wire.BadRequest, "POST", path, "hello")
				if !strings.Contains(a.Text, "did you mean "+likely+"?") {
					t.Errorf("%s: %s", path, a.Text)
				}
			}
		}
		r.Bearer(0, rig.TokenOf("t")).Want(http.StatusForbidden, wire.BadRequest, "DELETE", "/v1/queues/q", "")
	})
}

func TestPeekListsADamagedBody(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		virtual.Run(t, fmt.Sprint(nodes), func(t *testing.T) {
			r := rig.NewHTTP(t, nodes)
			r.AwaitNewestVersion()
			for i := range 5 {
				r.Keyless(0).Post(rig.OnQ, fmt.Sprint("the body of message ", i))
			}
			leader := 0
			if nodes > 1 {
				leader = r.Leads("q")
			}
			r.Flip(leader, "the body of message 2")
			a := r.Keyless((leader + 1) % nodes).Get(rig.OnQ)
			if len(a.Messages) != 5 || a.More {
				t.Fatal(a.Text)
			}
			for i, m := range a.Messages {
				if damaged := i == 2; (m.BodyError != "") != damaged || (m.Body == nil) != damaged {
					t.Errorf("message %d: %+v", i, m)
				}
			}
		})
	}
}
