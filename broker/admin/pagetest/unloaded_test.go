//go:build system

package pagetest

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"weida/broker/admin"
	"weida/fuzz/testbed/tier"
)

func TestBrowserScriptFailsToLoad(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	node := admin.NewHandler(newFakeNode(1), admin.Options{Node: "n1"})
	var failing atomic.Pointer[string]
	failing.Store(new(""))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == *failing.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p := openTab(t, "about:blank")
	p.allowFailingRequests()
	for _, script := range []string{"/page.js", "/modules/chart.js"} {
		failing.Store(&script)
		p.load(server.URL)
		p.await(`document.body.innerText.includes("could not load its scripts")`)
		p.assert(`!document.body.innerText.includes("Connecting")`)
	}
	failing.Store(new(""))
	p.load(server.URL)
	p.await(visible("#health"))
	p.assert("!" + element("#unloaded"))
}
