package ui

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"weida/broker/api/adminclient"
)

const testSecret = "SECRET"

// startProxy returns the URL of a console whose only node is a handler.
func startProxy(t *testing.T, node http.HandlerFunc) string {
	upstream := httptest.NewServer(node)
	t.Cleanup(upstream.Close)
	proxy := httptest.NewServer(newHandler(adminclient.New(upstream.URL), testSecret))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// open sends a request with the secret. Headers come in pairs, and an empty value removes one.
func open(t *testing.T, method, url string, body io.Reader, headers ...string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, body)
	check(t, err)
	r.Header.Set("Authorization", "Bearer "+testSecret)
	for i := 0; i < len(headers); i += 2 {
		switch name, value := headers[i], headers[i+1]; {
		case name == "Host":
			r.Host = value
		case value == "":
			r.Header.Del(name)
		default:
			r.Header.Set(name, value)
		}
	}
	response, err := http.DefaultClient.Do(r)
	check(t, err)
	return response
}

func expect(t *testing.T, status int, text, method, url string, headers ...string) {
	t.Helper()
	response := open(t, method, url, nil, headers...)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	check(t, err)
	if response.StatusCode != status || !strings.Contains(string(body), text) {
		t.Errorf("%s %s with %q: %d %.300s, want %d and %q", method, url, headers, response.StatusCode, body, status, text)
	}
	if response.Header.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("%s %s has a CORS header", method, url)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOnlyThePageWithTheSecretReachesTheNode(t *testing.T) {
	var reached atomic.Int64
	url := startProxy(t, func(http.ResponseWriter, *http.Request) { reached.Add(1) })
	for _, method := range []string{"GET", "DELETE", "OPTIONS"} {
		for _, credential := range []string{"", "Bearer", "Bearer SECRE", "Bearer SECRET2", "Basic SECRET"} {
			expect(t, http.StatusUnauthorized, "has printed", method, url+"/v1/queues/a?token=SECRET",
				"Authorization", credential)
		}
		for _, header := range [][]string{
			{"Host", "other.example"},
			{"Host", "127.0.0.1.other.example:80"},
			{"Origin", "http://127.0.0.1:1"},
			{"Origin", "null"},
			{"Sec-Fetch-Site", "same-site"},
			{"Sec-Fetch-Site", "cross-site"},
		} {
			expect(t, http.StatusForbidden, "E5009", method, url+"/v1/queues/a", header...)
		}
	}
	expect(t, http.StatusForbidden, "E5009", "GET", url+"/", "Host", "other.example")
	expect(t, http.StatusOK, "<html", "GET", url+"/", "Authorization", "", "Sec-Fetch-Site", "cross-site")
	expect(t, http.StatusOK, "export", "GET", url+"/modules/api.js", "Authorization", "")
	if reached.Load() != 0 {
		t.Fatalf("%d requests reached the node", reached.Load())
	}
	expect(t, http.StatusOK, "", "DELETE", url+"/v1/queues/a", "Origin", url, "Sec-Fetch-Site", "same-origin")
	if reached.Load() != 1 {
		t.Error("the page's request did not reach the node")
	}
}

func TestNodeGetsTheRequestWithoutLocalHeaders(t *testing.T) {
	url := startProxy(t, func(w http.ResponseWriter, r *http.Request) {
		for _, name := range []string{"Authorization", "Cookie", "Origin", "Sec-Fetch-Site"} {
			if r.Header[name] != nil {
				t.Errorf("the node got %s", name)
			}
		}
		_, _ = io.WriteString(w, r.RequestURI+" "+r.Header.Get("Weida-Header-K")+r.Header.Get("X-Weida-Console"))
	})
	for _, target := range []string{"/v1/queues/eu%2Fa%20b/messages?want=stored%3Aflushed", "/v1/queues/../messages"} {
		expect(t, http.StatusOK, target+" v1", "POST", url+target, "Origin", url, "Sec-Fetch-Site", "same-origin",
			"Cookie", "other=program", "Weida-Header-K", "v")
	}
}

// The node gets the start of an upload before its end is sent, and the page gets an event before the response ends.
func TestBodiesAreStreamed(t *testing.T) {
	upload, sender := io.Pipe()
	url := startProxy(t, func(w http.ResponseWriter, r *http.Request) {
		body := bufio.NewReader(r.Body)
		line, _ := body.ReadString('\n')
		_ = sender.Close()
		_, _ = io.Copy(io.Discard, body)
		_, _ = io.WriteString(w, line)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	go func() { _, _ = io.WriteString(sender, "start\n") }()
	response := open(t, "POST", url+"/v1/queues/a/messages", upload)
	defer response.Body.Close()
	if line, err := bufio.NewReader(response.Body).ReadString('\n'); line != "start\n" {
		t.Errorf("read %q: %v", line, err)
	}
}

func TestLostAnswer(t *testing.T) {
	url := startProxy(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	expect(t, http.StatusBadGateway, "No node of the cluster answers", "GET", url+"/v1/queues")
	expect(t, http.StatusGatewayTimeout, `"outcome":"indeterminate"`, "POST", url+"/v1/queues/a/messages")
}

// lines passes each write to a channel.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

// The secret is not in the opener's arguments. It is in a private file, which is removed at the end.
func TestBrowserGetsAPrivateFile(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test replaces xdg-open")
	}
	dir := t.TempDir()
	script := "#!/bin/sh\nprintf %s \"$*\" > \"$0.args\"\nexit 3\n"
	check(t, os.WriteFile(filepath.Join(dir, "xdg-open"), []byte(script), 0o700))
	t.Setenv("PATH", dir)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}")
	}))
	defer node.Close()
	ctx, stop := context.WithCancel(t.Context())
	out, notes, ended := make(lines, 1), make(lines, 2), make(chan error)
	go func() { ended <- Run(ctx, adminclient.New(node.URL), Options{Browser: true, Out: out, Notes: notes}) }()
	url := strings.TrimSpace(<-out)
	if note := <-notes + <-notes; !strings.Contains(note, "no browser was opened: xdg-open: exit status 3") {
		t.Fatalf("the notes are %q", note)
	}
	file, err := os.ReadFile(filepath.Join(dir, "xdg-open.args"))
	check(t, err)
	page, err := os.ReadFile(string(file))
	check(t, err)
	info, err := os.Stat(string(file))
	check(t, err)
	if !strings.Contains(string(page), "url="+url) || info.Mode() != 0o600 ||
		!strings.HasPrefix(url, "http://127.0.0.1:") {
		t.Errorf("the file for %s has the mode %v: %s", url, info.Mode(), page)
	}
	stop()
	check(t, <-ended)
	if _, err := os.Stat(filepath.Dir(string(file))); !os.IsNotExist(err) {
		t.Errorf("the file's directory remains: %v", err)
	}
}
