//go:build system

package pagetest

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"testing"

	"github.com/chromedp/chromedp"

	"weida/fuzz/testbed/tier"
)

// inSearch lists the matching elements of the search dialog, which is in a shadow root.
func inSearch(selector string) string {
	return "[...document.body.children].flatMap((e) => [...e.shadowRoot?.querySelectorAll(" + literal(selector) +
		") ?? []])"
}

// The site of the manual builds strictly, and its search leads to the right section. A request to another host fails
// the test, because the browser resolves no name and logs that.
func TestManualSite(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	out, err := exec.CommandContext(t.Context(), "../../../packaging/site/build", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(server.Close)
	p := openTab(t, server.URL)
	p.shows(".md-tabs", "Use", "Operate", "Reference", "Internals")

	for _, c := range []struct{ query, page, section string }{
		{"lost majority", "/docs/operations/recovery.html", "#recover-a-lost-majority"},
		{"--skip-expired", "/docs/reference/cli.html", "#replay"},
		{"weida_peer_dials_total", "/docs/reference/metrics.html", "#by-default"},
	} {
		p.await(inSearch("input") + ".length")
		p.run(element(".md-search__button") + ".click()")
		p.await(inSearch("input") + ".some((e) => e.getRootNode().activeElement === e)")
		p.do(chromedp.KeyEvent(c.query))
		p.await(inSearch(`a[href*="`+c.page+`"][href$="`+c.section+`"]`) + ".length")
		p.load(server.URL + c.page) // with a fragment, Chromium would log that it skips the dialog's autofocus
		p.await(visible(c.section))
	}
}
