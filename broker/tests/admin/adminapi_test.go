//go:build full

package admin_test

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A request that arrives as soon as the admin API listens is answered. With -race this detects a node that is not fully
// set up by then.
func TestAdminAnswersFromTheFirstMoment(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		addr := virtual.FreeAddr(t)
		stop := make(chan struct{})
		var asking sync.WaitGroup
		for range 4 {
			asking.Go(func() {
				reached := false
				for {
					select {
					case <-stop:
						return
					default:
					}
					answer, err := virtual.HTTP(nil).Get("http://" + addr + "/readyz")
					switch {
					case err == nil:
						reached = true
						if err := answer.Body.Close(); err != nil {
							t.Error(err)
						}
					case reached:
						t.Errorf("no answer: %v", err)
						return
					}
				}
			})
		}
		r := rig.NewFrames(t, func(c *broker.Config) { c.Admin = addr })
		close(stop)
		asking.Wait()
		r.Close()
	})
}

// rawRequest sends a request to the admin port without the checks of the admin client, and returns the status and body.
func rawRequest(r *rig.Frames, method, path, body string, header map[string]string) (int, string) {
	r.T.Helper()
	q, err := http.NewRequestWithContext(r.Ctx, method, r.Admin(0).Address()+path, strings.NewReader(body))
	r.Check(err)
	q.Header.Set(admin.Header, "1")
	for k, v := range header {
		q.Header.Set(k, v)
	}
	q.Host = header["Host"]
	answer, err := virtual.HTTP(nil).Transport.RoundTrip(q)
	r.Check(err)
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	r.Check(err)
	return answer.StatusCode, string(b)
}

// A name is never treated as a path. It names one queue, the same over HTTP and the wire protocol.
func TestNamesAreNoPaths(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t, inprocess.AdminPort)
		for _, name := range []string{
			"a/b", "/", "//", ".", "..", "../../etc", "a%2Fb", "%", "a b", "+", "?x=1", "#", "\u00e9", "e\u0301", "日本", "~x",
			"-o", "\"", "\\", "<b>", strings.Repeat("n", 512), strings.Repeat("/", 512),
		} {
			path := "/v1/queues/" + url.PathEscape(name)
			made, answer := rawRequest(r, http.MethodPut, path, `{"spec":{}}`, nil)
			if made >= 400 && made < 500 {
				t.Logf("%.20q: %d %.100s", name, made, answer)
				if status, _ := rawRequest(r, http.MethodGet, path, "", nil); status != http.StatusNotFound {
					t.Errorf("%.20q was refused, and is there: %d", name, status)
				}
				continue
			}
			if made != http.StatusCreated {
				t.Errorf("%.20q: %d %.200s", name, made, answer)
				continue
			}
			r.Until("it takes messages", func() bool { q := r.Replica(name); return q != nil && q.Ready() })
			p := r.Ask(&wire.OpenProducer{Queue: name, Want: wire.Stored(wire.Written)}).Admitted()
			if e := p.Put(1, "x"); e.Offset != 0 {
				t.Errorf("%.20q is another queue: %+v", name, e)
			}
			if status, answer := rawRequest(r, http.MethodGet, path, "", nil); status != http.StatusOK {
				t.Errorf("%.20q: %d %.200s", name, status, answer)
			}
		}
		before := r.Nodes[0].Registry().Version
		for _, c := range []struct {
			method, path, body string
			header             map[string]string
		}{
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Host": "evil.example"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Host": "127.0.0.1.evil.example"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Host": "localhost@evil.example"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Origin": "http://127.0.0.1"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}` + strings.Repeat(" ", 2<<20), nil},
			{"PUT", "/v1/queues/evil", `{"spec":{},"spec":{}}`, nil},
			{"PUT", "/v1/queues/evil", `{"spec":{}}{"spec":{}}`, nil},
			{"PUT", "/v1/queues/evil", `{"spec":` + strings.Repeat("[", 100_000), nil},
			{"PUT", "/v1/queues/a%00b", `{"spec":{}}`, nil},
			{"PUT", "/v1/queues/%ff", `{"spec":{}}`, nil},
			{"PUT", "/v1/queues/" + strings.Repeat("n", 513), `{"spec":{}}`, nil},
			{"DELETE", "/v1/queues/demo?drainDeadline=-1s", "", nil},
			{"DELETE", "/v1/queues/demo?drainDeadline=9999999h", "", nil},
			{"DELETE", "/v1/queues/demo?drainDeadline=1s&drainDeadline=2s", "", nil},
			{"POST", "/v1/queues/demo", `{"spec":{}}`, nil},
		} {
			status, answer := rawRequest(r, c.method, c.path, c.body, c.header)
			if status < 400 || status >= 500 {
				t.Errorf("%s %.40s %.40s %v: %d %.200s", c.method, c.path, c.body, c.header, status, answer)
			}
		}
		for _, q := range r.Nodes[0].Registry().Queues {
			if q.Metadata.DeletionTimestamp != 0 || q.Metadata.ResourceVersion > before {
				t.Errorf("%+v", q.Metadata)
			}
		}
	})
}
