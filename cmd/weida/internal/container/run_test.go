package container

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/container/ready"
)

// node is a running container.
type node struct {
	ready.Ports
	stop func()
}

func onLoopback(t *testing.T, dir string, f files, environment ...string) Options {
	t.Helper()
	f["rabbitmq/conf.d/ports.conf"] = "listeners.tcp.default = 127.0.0.1:0\nmanagement.tcp.ip = 127.0.0.1\n" +
		"management.tcp.port = 0"
	return Options{Root: f.mount(t), Environment: environment, Dir: dir, Stdout: io.Discard, Stderr: io.Discard}
}

func startNode(t *testing.T, dir string, f files, environment ...string) node {
	t.Helper()
	return startWith(t, onLoopback(t, dir, f, environment...))
}

func startWith(t *testing.T, o Options) node {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, o) }()
	stop := sync.OnceFunc(func() {
		cancel()
		must(t, <-ended)
	})
	for {
		ports, err := ready.Check(ctx, o.Dir)
		if err == nil {
			t.Cleanup(stop)
			return node{ports, stop}
		}
		select {
		case err := <-ended:
			t.Fatalf("the node has ended: %v", err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// expect sends a request, such as "GET /" or "POST / body", as through a mapped port. headers are names and values.
func (n node) expect(t *testing.T, login, request string, status int, headers ...string) string {
	t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	r, err := http.NewRequestWithContext(t.Context(), parts[0], "http://"+n.HTTP+parts[1], strings.NewReader(parts[2]))
	must(t, err)
	r.Host, r.Close = "rabbit:8080", true
	if user, password, given := strings.Cut(login, ":"); given {
		r.SetBasicAuth(user, password)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	response, err := http.DefaultTransport.RoundTrip(r)
	must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != status {
		t.Fatalf("%s as %q: %s, %v, %s; want %d", request, login, response.Status, err, body, status)
	}
	return string(body)
}

func TestHTTPNeedsTheLogin(t *testing.T) {
	dir := t.TempDir()
	n := startNode(t, dir, files{"weida/q.yaml": "kind: Queue\nmetadata: {name: jobs}\nspec: {replicas: 3}"})
	const publish = "POST /v1/queues/jobs/messages?want=stored:flushed hello"
	n.expect(t, "", "GET /", http.StatusOK)
	for _, request := range []string{"GET /api/overview", "GET /v1/queues", publish} {
		n.expect(t, "", request, http.StatusUnauthorized)
		n.expect(t, "guest:wrong", request, http.StatusUnauthorized)
		n.expect(t, "guest:guest", request, http.StatusOK)
	}
	n.expect(t, "guest:guest", publish, http.StatusOK, "X-Weida", "1", "Origin", "http://rabbit:8080")
	n.expect(t, "guest:guest", publish, http.StatusForbidden, "X-Weida", "1", "Origin", "http://other:8080")
	n.stop()
	if _, err := ready.Check(t.Context(), dir); err == nil {
		t.Error("a stopped node is ready")
	}

	// Another login replaces the first, and the queue stays.
	n = startNode(t, dir, files{}, "RABBITMQ_DEFAULT_USER=app", "RABBITMQ_DEFAULT_PASS=first")
	n.expect(t, "guest:guest", "GET /api/overview", http.StatusUnauthorized)
	n.expect(t, "app:first", publish, http.StatusOK)
	n.stop()
	n = startNode(t, dir, files{}, "RABBITMQ_DEFAULT_USER=app", "RABBITMQ_DEFAULT_PASS=second")
	n.expect(t, "app:first", "GET /api/overview", http.StatusUnauthorized)
	n.expect(t, "app:second", "GET /api/overview", http.StatusOK)
}

func rabbitHash(password string) string {
	sum := sha256.Sum256([]byte("salt" + password))
	return base64.StdEncoding.EncodeToString(append([]byte("salt"), sum[:]...))
}

func TestUsersOfDefinitions(t *testing.T) {
	dir := t.TempDir()
	n := startNode(t, dir, files{
		conf: "load_definitions = /etc/defs",
		"defs/users.json": fmt.Sprintf(`{"rabbit_version": "4.1.0", "users": [{"name": "shop", "password_hash": %q},
			{"name": "boss", "password": "b", "tags": "administrator"},
			{"name": "agent", "password": "a", "tags": ["monitoring"]}]}`, rabbitHash("s")),
		"defs/shop.json": `{"queues": [{"name": "orders", "vhost": "shop"}],
			"permissions": [{"user": "shop", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}]}`,
	})
	n.expect(t, "shop:s", "GET /api/queues/shop/orders", http.StatusOK)
	for login, role := range map[string]string{"shop:s": "client", "boss:b": "admin", "agent:a": "viewer"} {
		if got := n.expect(t, login, "GET /v1/whoami", http.StatusOK); !strings.Contains(got, `"`+role+`"`) {
			t.Errorf("%s is %s; want the role %s", login, got, role)
		}
	}
	n.expect(t, "guest:guest", "GET /api/overview", http.StatusUnauthorized)
	n.stop()

	n = startNode(t, dir, files{
		definitionsFile: `{"users": [{"name": "guest", "password": "own", "tags": "administrator"}]}`,
	}, "RABBITMQ_DEFAULT_PASS=guest")
	n.expect(t, "guest:own", "GET /api/overview", http.StatusOK)
	n.expect(t, "guest:guest", "GET /api/overview", http.StatusUnauthorized)
}

func TestRefusedManifestEndsTheStart(t *testing.T) {
	var out strings.Builder
	o := onLoopback(t, t.TempDir(), files{
		"weida/e.yaml": "kind: Exchange\nmetadata: {name: events}\nspec: {type: fanout, bindings: [{queue: absent}]}",
	})
	o.Stdout = &out
	err := Run(t.Context(), o)
	if err == nil || !strings.Contains(err.Error(), "absent") || out.Len() > 0 {
		t.Errorf("got %v and the output %q; want an error about the queue, and no output", err, &out)
	}
}

func TestRedoFileIsUsedAndCounted(t *testing.T) {
	o := onLoopback(t, t.TempDir(), files{
		"weida/a.yaml": "kind: Queue\nmetadata: {name: a}\nspec: {}",
		"weida/b.yaml": "kind: Queue\nmetadata: {name: b}\nspec: {}",
	})
	o.Redo = true
	n := startWith(t, o)
	var s struct{ Counters status.Counters }
	c := &s.Counters
	for began := time.Now(); c.Redo.Rounds < 10 || c.Redo.UsedBytes == 0; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("the redo file is hardly used: %+v", c.Redo)
		}
		for _, q := range []string{"a", "b"} {
			n.expect(t, "guest:guest", "POST /v1/queues/"+q+"/messages?want=stored:flushed hello", http.StatusOK)
		}
		must(t, json.Unmarshal([]byte(n.expect(t, "guest:guest", "GET /v1/status", http.StatusOK)), &s))
	}
	if c.Disk.Redo != status.RedoOn || c.Redo.Bytes != 64<<20 || c.Redo.Age <= 0 {
		t.Errorf("the redo file is %q: %+v", c.Disk.Redo, c.Redo)
	}
	if c.FlushRounds < c.FlushSeconds.Count {
		t.Errorf("%d flush rounds are counted, and %d are timed", c.FlushRounds, c.FlushSeconds.Count)
	}
}
