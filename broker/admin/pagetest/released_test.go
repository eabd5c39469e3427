//go:build system

package pagetest

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"weida/broker/admin"
	"weida/fuzz/testbed/tier"
)

// otherRelease is a node of another release than the page. It does not say who the user is, and its queues have a field
// that the page does not know. It answers the first change as if the queue's status had changed meanwhile.
type otherRelease struct {
	node http.Handler

	mu      sync.Mutex
	changes []string // guarded by mu; the query and the body of each PUT
}

const laterField = `"later":{"large":9007199254740993,"list":["a"]}`

func (o *otherRelease) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == "/v1/whoami":
		http.NotFound(w, r)
	case r.Method == http.MethodPost:
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"code":"E1201","message":%s}`, literal("Not for you "+markup))
	case r.URL.Query().Has("review"):
		w.WriteHeader(http.StatusBadRequest)
	case r.Method == http.MethodPut:
		o.change(w, r)
	case strings.HasPrefix(r.URL.Path, "/v1/overview/queues/"):
		answer := httptest.NewRecorder()
		o.node.ServeHTTP(answer, r)
		_, _ = w.Write(bytes.Replace(answer.Body.Bytes(), []byte(`"spec":{`), []byte(`"spec":{`+laterField+","), 1))
	default:
		o.node.ServeHTTP(w, r)
	}
}

func (o *otherRelease) change(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the test compares it
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.changes = append(o.changes, r.URL.RawQuery+" "+string(body)); len(o.changes) > 1 {
		fmt.Fprint(w, `{"changed":true}`)
		return
	}
	w.WriteHeader(http.StatusConflict)
	fmt.Fprintf(w, `{"code":"E5001","now":{"kind":"Queue","metadata":{"uid":10,"resourceVersion":77},"spec":%s}}`,
		fakeSpec)
}

const fakeSpec = `{` + laterField + `,"replicas":1,"durability":"",` +
	`"limits":{"messages":0,"bytes":0,"messageBytes":0},"placement":{},"drainDeadline":"0s"}`

// With a node of another release, the page offers every action and shows the refusals. An edit keeps unknown fields.
func TestBrowserOtherRelease(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := newFakeNode(1)
	n.registry.Queues[0].Metadata.ResourceVersion = 12
	other := &otherRelease{node: admin.NewHandler(n, admin.Options{Node: "n1"})}
	server := httptest.NewServer(other)
	t.Cleanup(server.Close)
	p := openTab(t, "about:blank")
	p.allowFailingRequests()
	p.load(server.URL + "/#/queues/q00000")
	p.open(action("purge"), "Purge q00000?")
	p.submit("Refused. Not for you " + markup)
	p.press("#dialog-cancel")

	p.open(action("edit"), "Edit queue q00000")
	p.set("spec.limits.messages", "7")
	p.submit("Saved q00000.")
	other.mu.Lock()
	defer other.mu.Unlock()
	body := `{"spec":` + strings.Replace(fakeSpec, `"messages":0`, `"messages":7`, 1) + "}"
	want := "expectedVersion=12 " + body + "\nexpectedVersion=77 " + body
	if got := strings.Join(other.changes, "\n"); got != want {
		t.Errorf("the page sent\n%s\nwant\n%s", got, want)
	}
}
