//go:build full

package packaging_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// testDevConsole logs in with Chromium, and makes a change. Browsers trust localhost, and send other headers to any
// other name. With WEIDA_SCREENSHOT, the test saves a picture in that file.
func testDevConsole(t *testing.T, e *engine) {
	e.run(t, "podman run -d --name c -p 15672:15672 $IMAGE && podman exec c rabbitmqctl await_startup")
	// The browser runs outside the host's network. The relay keeps the headers, with Host.
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "127.0.0.1:15672"})
	relay.Transport = &http.Transport{DialContext: e.dial, DisableKeepAlives: true}
	front := httptest.NewServer(relay)
	defer front.Close()

	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]), chromedp.DisableGPU,
		chromedp.Flag("host-resolver-rules", "MAP localhost 127.0.0.1, MAP rabbit.test 127.0.0.1, MAP * ~NOTFOUND"),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("disable-component-update", true),
		chromedp.WindowSize(1280, 800), chromedp.StartTimeout(hangTimeout))
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	ctx, stopBrowser := chromedp.NewExecAllocator(ctx, options...)
	defer stopBrowser()
	ctx, closeTab := chromedp.NewContext(ctx)
	defer closeTab()
	await := func(expression string) {
		t.Helper()
		eventually(t, func() error {
			shown, err := chromedp.Run(ctx, chromedp.Evaluate[string](expression+` ? "" : "shown: " + document.body.innerText`))
			must(t, err)
			if shown != "" {
				return fmt.Errorf("not true: %s; %s", expression, shown)
			}
			return nil
		})
	}
	fill := func(field, text string) {
		t.Helper()
		must(t, chromedp.Do(ctx, chromedp.Focus(chromedp.CSS(field)), chromedp.KeyEvent(text)))
	}
	for _, name := range []string{"localhost", "rabbit.test"} {
		must(t, chromedp.Do(ctx, chromedp.Navigate(strings.Replace(front.URL, "127.0.0.1", name, 1))))
		await(`!document.getElementById("login").hidden`)
		fill("#login-name", "guest")
		fill("#login-token", "guest\r")
		await(`document.getElementById("health")?.innerText.includes("Healthy")`)
		await(`document.getElementById("queue-create")?.checkVisibility()`)
		fill("#queue-create", "\r")
		await(`document.querySelector("dialog[open] input")`)
		fill("dialog[open] input", "from-"+name+"\r")
		await(`!document.querySelector("dialog[open]") && document.body.innerText.includes("from-` + name + `")`)
		e.run(t, "podman exec c weida get queue from-"+name)
	}
	if file := os.Getenv("WEIDA_SCREENSHOT"); file != "" {
		picture, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
		must(t, err)
		must(t, os.WriteFile(file, picture, 0o600))
	}
}
