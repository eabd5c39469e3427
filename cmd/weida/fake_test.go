package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
)

// fakeAdmin answers as docs/reference/http.md says, from a map, and badly where a name asks for it:
//
//	stuck     the answer does not come in time (504)
//	cut       the change is made and the connection ends without an answer
//	full      not committed (503)
//	proxy     something else answers, 502
type fakeAdmin struct {
	mu      sync.Mutex
	version uint64                // guarded by mu
	queues  map[string]*fakeQueue // guarded by mu
	asked   []string              // guarded by mu; method, path and query of each request
}

type fakeQueue struct {
	Kind     control.Kind      `json:"kind"`
	Metadata control.Metadata  `json:"metadata"`
	Spec     control.QueueSpec `json:"spec"`
	Status   fakeStatus        `json:"status"`
	Live     *status.Live      `json:"live"`
	Changed  *bool             `json:"changed,omitempty"`
}

type fakeStatus struct {
	control.Status
	Leader string `json:"leader"`
}

// startFake starts one and returns its address.
func startFake(t interface{ Defer(func()) }) (*fakeAdmin, string) {
	f := &fakeAdmin{queues: make(map[string]*fakeQueue)}
	srv := httptest.NewServer(f)
	t.Defer(srv.Close)
	return f, srv.URL
}

func (f *fakeAdmin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, r.Method+" "+r.URL.RequestURI())
	path, name, ok := strings.Cut(strings.TrimPrefix(r.URL.EscapedPath(), "/v1/"), "/")
	kind := slices.IndexFunc(kinds.All, func(k kinds.Row) bool { return k.Plural() == path })
	switch {
	case path != "queues" && kind >= 0 && !ok:
		fmt.Fprintf(w, `{"kind":"%sList","resourceVersion":1,"items":[]}`, kinds.All[kind].Name())
		return
	case path != "queues":
		f.refuse(w, 404, 5009, "There is no such path", "", nil)
		return
	}
	unescaped, err := unescape(name)
	if err != nil || r.Method != http.MethodGet && r.Header.Get("X-Weida") != "1" {
		f.refuse(w, 403, 5009, "A header is missing", "", nil)
		return
	}
	if r.URL.Query().Has("review") {
		fmt.Fprint(w, `{"harms":[]}`)
		return
	}
	switch r.Method {
	case http.MethodGet:
		f.get(w, r, unescaped, ok)
	case http.MethodDelete:
		f.remove(w, r, unescaped)
	default:
		f.put(w, r, unescaped)
	}
}

func unescape(s string) (string, error) {
	r, err := http.NewRequest(http.MethodGet, "http://x/"+s, nil)
	if err != nil {
		return "", err
	}
	return strings.TrimPrefix(r.URL.Path, "/"), nil
}

func (f *fakeAdmin) get(w http.ResponseWriter, r *http.Request, name string, one bool) {
	if name == "last-words" {
		panic(http.ErrAbortHandler) // as a node that dies after its answer to the change
	}
	if one {
		if q := f.queues[name]; q != nil {
			f.answer(w, 200, q)
			return
		}
		f.refuse(w, 404, wire.NoSuchResource, "Its name was "+strconv.Quote(name), "", nil)
		return
	}
	limit, _ := strconv.Atoi(r.URL.Query().Get("limit")) // absent is 0, all
	items, next := []*fakeQueue{}, ""
	for _, q := range f.queues {
		if q.Metadata.Name > r.URL.Query().Get("after") {
			items = append(items, q)
		}
	}
	slices.SortFunc(items, func(a, b *fakeQueue) int { return cmp.Compare(a.Metadata.Name, b.Metadata.Name) })
	if limit = min(limit, 2); limit > 0 && len(items) > limit { // small pages, so that there are several
		items = items[:limit]
		next = items[limit-1].Metadata.Name
	}
	f.answer(w, 200, map[string]any{"kind": "QueueList", "resourceVersion": f.version, "items": items, "next": next})
}

func (f *fakeAdmin) put(w http.ResponseWriter, r *http.Request, name string) {
	var body fakeQueue
	dec := json.NewDecoder(r.Body)
	dec.DisallowUnknownFields()
	if err := dec.Decode(&body); err != nil {
		f.refuse(w, 400, wire.InvalidResource, err.Error(), "spec", nil)
		return
	}
	if name == "" {
		name = body.Metadata.Name
	}
	old := f.queues[name]
	switch {
	case f.trouble(w, name), f.stale(w, r, old, body.Metadata.ResourceVersion):
	case r.Method == http.MethodPost && old != nil:
		f.refuse(w, 409, wire.AlreadyExists, "", "", old)
	case body.Spec.Replicas == 2:
		f.refuse(w, 400, wire.InvalidResource, "spec.replicas is 2: two copies cannot agree", "spec.replicas", nil)
	case old != nil && old.Metadata.DeletionTimestamp != 0:
		f.refuse(w, 409, wire.BeingDeleted, "", "", old)
	default:
		f.take(w, name, body.Spec, old)
	}
}

// take makes or changes a queue.
func (f *fakeAdmin) take(w http.ResponseWriter, name string, spec control.QueueSpec, old *fakeQueue) {
	spec.Replicas = max(spec.Replicas, 1)
	spec.Durability = cmp.Or(spec.Durability, control.Flushed)
	spec.DrainDeadline = cmp.Or(spec.DrainDeadline, control.Duration(5*time.Minute))
	changed, code := true, 200
	switch {
	case old == nil:
		f.version++
		old = &fakeQueue{Kind: control.KindQueue, Live: &status.Live{Leader: "n1", Term: 1}}
		old.Status.Leader = old.Live.Leader
		old.Metadata = control.Metadata{
			Name: name, UID: f.version, Generation: 1, ResourceVersion: f.version,
			CreationTimestamp: time.Now().UnixMilli(),
		}
		old.Status.Status = control.Status{
			ObservedGeneration: 1, Phase: control.Ready, Placement: []control.Replica{{Node: "4f1c", Disk: "9a02", Owner: true}},
		}
		f.queues[name] = old
		code = 201
	case fmt.Sprint(old.Spec) == fmt.Sprint(spec):
		changed = false
	default:
		f.version++
		old.Metadata.Generation++
		old.Metadata.ResourceVersion = f.version
		old.Status.ObservedGeneration = old.Metadata.Generation
	}
	old.Spec = spec
	with := *old
	with.Changed = &changed
	if name == "cut" {
		panic(http.ErrAbortHandler)
	}
	f.answer(w, code, with)
}

func (f *fakeAdmin) remove(w http.ResponseWriter, r *http.Request, name string) {
	old := f.queues[name]
	if f.trouble(w, name) || f.stale(w, r, old, 0) {
		return
	}
	if old == nil {
		f.refuse(w, 404, wire.NoSuchResource, "Its name was "+strconv.Quote(name), "", nil)
		return
	}
	drain := time.Duration(old.Spec.DrainDeadline)
	if s := r.URL.Query().Get("drainDeadline"); s != "" {
		d, err := time.ParseDuration(s)
		if err != nil {
			f.refuse(w, 400, 5009, err.Error(), "", nil)
			return
		}
		drain = d
	}
	changed := true
	old.Metadata.DeletionTimestamp = time.Now().UnixMilli()
	old.Metadata.DrainUntil = old.Metadata.DeletionTimestamp + drain.Milliseconds()
	old.Status.Phase = control.Deleting
	with := *old
	with.Changed = &changed
	if drain == 0 {
		delete(f.queues, name)
	}
	f.answer(w, 202, with)
}

func (f *fakeAdmin) trouble(w http.ResponseWriter, name string) bool {
	switch name {
	case "stuck":
		f.refuse(w, 504, wire.MutationIndeterminate, "", "", nil)
	case "full":
		f.refuse(w, 503, wire.NotCommitted, "The disk is full", "", nil)
	case "proxy":
		http.Error(w, "<html>bad gateway</html>", http.StatusBadGateway)
	default:
		return false
	}
	return true
}

func (f *fakeAdmin) stale(w http.ResponseWriter, r *http.Request, old *fakeQueue, version uint64) bool {
	s := r.URL.Query().Get("expectedVersion")
	if s == "" && version == 0 {
		return false
	}
	want, current := version, uint64(0)
	if s != "" {
		want, _ = strconv.ParseUint(s, 10, 64)
	}
	if old != nil {
		current = old.Metadata.ResourceVersion
	}
	if want == current {
		return false
	}
	f.refuse(w, 409, wire.Conflict, fmt.Sprintf("Version %d was expected, but the current version is %d",
		want, current), "", old)
	return true
}

func (f *fakeAdmin) refuse(w http.ResponseWriter, status int, code wire.Code, detail, field string, now *fakeQueue) {
	f.answer(w, status, map[string]any{
		"code": fmt.Sprintf("E%d", code), "name": code.String(), "detail": detail, "field": field, "now": now,
		"message": (&wire.Error{Code: code, Detail: detail}).Error(),
	})
}

func (f *fakeAdmin) answer(w http.ResponseWriter, status int, v any) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // who asked may have gone
}

// cmdFake starts a fake and names it in fake.yaml; `fake asked` prints what it was asked; `fake broker` starts
// a scripted one, in scripted.yaml.
func cmdFake(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) == 1 && args[0] == "asked" {
		f, _ := ts.Value(fakeKey{}).(*fakeHolder)
		f.admin.mu.Lock()
		defer f.admin.mu.Unlock()
		fmt.Fprintln(ts.Stdout(), strings.Join(f.admin.asked, "\n"))
		return
	}
	if len(args) == 1 && args[0] == "broker" {
		startScripted(ts)
		return
	}
	f, url := startFake(ts)
	holder, _ := ts.Value(fakeKey{}).(*fakeHolder)
	holder.admin = f
	ts.Check(os.WriteFile(filepath.Join(ts.Getenv("WORK"), "fake.yaml"), []byte("admin: "+url+"\n"), 0o600))
}

type fakeKey struct{}

type fakeHolder struct{ admin *fakeAdmin }

func TestFormatting(t *testing.T) {
	for n, want := range map[uint64]string{
		0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 1536 << 20: "1.5 GiB", 1 << 63: "8388608.0 TiB",
	} {
		if got := wording.Size(n); got != want {
			t.Errorf("size(%d) = %q, want %q", n, got, want)
		}
	}
	now := time.UnixMilli(1_700_000_000_000)
	for ago, want := range map[time.Duration]string{
		0: "0s", -time.Second: "0s", 119 * time.Second: "119s", 2 * time.Minute: "2m", 3 * time.Hour: "3h",
		72 * time.Hour: "3d",
	} {
		if got := age(now.Add(-ago).UnixMilli(), now); got != want {
			t.Errorf("age of %v = %q, want %q", ago, got, want)
		}
	}
	for text, want := range map[string]uint64{"0": 0, "65536": 65536, "64KiB": 65536, "2 GiB": 2 << 30, "1TiB": 1 << 40} {
		if got, err := parseSize(text); err != nil || got != want {
			t.Errorf("parseSize(%q) = %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "-1", "1.5GiB", "64kb", "99999999TiB", "GiB"} {
		if n, err := parseSize(text); err == nil {
			t.Errorf("parseSize(%q) = %d", text, n)
		}
	}
}
