package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
)

// apiPage is the part of the page that describes the admin API, with the code blocks of one language.
func apiPage(t *testing.T) (text string, blocks func(language string) []string) {
	raw, err := os.ReadFile("../../docs/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ = strings.Cut(string(raw), "\n## Admin API\n")
	return text, func(language string) (list []string) {
		for _, m := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```").FindAllStringSubmatch(text, -1) {
			list = append(list, m[1])
		}
		return list
	}
}

// The page's examples are what the handler answers and takes, field by field.
func TestPageExamples(t *testing.T) {
	_, blocks := apiPage(t)
	list := blocks("json")
	if len(list) != 4 {
		t.Fatalf("%d examples", len(list))
	}
	queue, bind, change, refused := list[0], list[1], list[2], list[3]

	command := control.Bind{Exchange: "orders", Bindings: strictly[status.BindRequest](t, bind).Bindings}
	if err := command.Validate(); err != nil {
		t.Error(err)
	}

	q := strictly[status.Queue](t, queue)
	r := newRig(t, Options{})
	r.index = 6
	made := decoded[status.Queue](t, r.want(http.StatusCreated, "POST", "/v1/queues", queueOnly(t, queue))).Metadata
	r.apply(control.Command{Mutation: &control.Mutation{
		Verb: control.Apply, Kind: control.KindConnector, Name: "c", At: 1, Connector: &control.ConnectorSpec{},
	}})
	r.apply(control.Command{Rules: 1, Observe: &control.Observe{
		Kind: control.KindQueue, UID: made.UID, Generation: 1, Status: q.Status.Status,
	}})
	r.live[made.UID] = *q.Live
	got := decoded[map[string]any](t, r.want(http.StatusOK, "GET", "/v1/queues/orders", ""))
	if want := strictly[map[string]any](t, queue); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the page shows\n%v\nand the node answers\n%v", want, got)
	}
	l := q.Live
	if l.In != l.Ready+l.Unsettled+l.Accepted+l.Rejected+l.Purged {
		t.Errorf("the page's messages do not add up: %+v", l)
	}

	r.want(http.StatusOK, "PUT", "/v1/queues/orders", change)

	e := strictly[status.Refusal](t, refused)
	body := `{"spec":{"limits":{"messages":1}}}`
	r = newRig(t, Options{})
	r.index = 8
	r.want(http.StatusCreated, "PUT", "/v1/queues/orders", body)
	answer := r.refused(http.StatusConflict, "E5001", "PUT", "/v1/queues/orders?expectedVersion=7", body)
	if e.Now, answer.Now = nil, nil; !reflect.DeepEqual(e, answer) {
		t.Errorf("the page shows\n%+v\nand the node answers\n%+v", e, answer)
	}
}

// queueOnly is the part of an example that counts when it is sent.
func queueOnly(t *testing.T, example string) string {
	var q struct{ Metadata, Spec map[string]any }
	if err := json.Unmarshal([]byte(example), &q); err != nil {
		t.Fatal(err)
	}
	return string(httpapi.Encode(map[string]any{"metadata": map[string]any{"name": q.Metadata["name"]}, "spec": q.Spec}))
}

func strictly[T any](t *testing.T, text string) (v T) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return v
}

// The page's commands do what they say, as curl would send them.
func TestPageCommands(t *testing.T) {
	_, blocks := apiPage(t)
	r := newRig(t, Options{})
	played := 0
	for line := range strings.Lines(strings.Join(blocks("sh"), "")) {
		var words []string
		for _, m := range regexp.MustCompile(`'([^']*)'|(\S+)`).FindAllStringSubmatch(line, -1) {
			words = append(words, m[1]+m[2])
		}
		req := sent("GET", "/", nil, Header, "")
		for i := 0; i < len(words); i++ {
			switch w := words[i]; w {
			case "curl":
			case "-X":
				i++
				req.Method = words[i]
			case "-H":
				i++
				name, value, _ := strings.Cut(words[i], ": ")
				req.Header.Set(name, value)
			case "-d":
				i++
				fresh := sent("PUT", "/", strings.NewReader(words[i]))
				req.Body, req.ContentLength = fresh.Body, fresh.ContentLength
				req.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl does
			default:
				u, err := url.Parse(strings.Replace(strings.Trim(w, `"`), "$URL", "http://localhost:7444", 1))
				if err != nil {
					t.Fatal(err)
				}
				req.URL, req.Host = u, u.Host
			}
		}
		if a := r.serve(req); a.status/100 != 2 {
			t.Errorf("%s: %d %s", line, a.status, a.body)
		}
		played++
	}
	if played < 3 {
		t.Errorf("%d commands", played)
	}
}

// The page's table of refusals names codes by their names, and holds every one that a handler may give.
func TestPageCodes(t *testing.T) {
	text, _ := apiPage(t)
	listed := make(map[string]bool)
	row := regexp.MustCompile("(?m)^\\| ([0-9, ]+) \\| E([0-9]+) `([a-z_]+)` \\|")
	for _, m := range row.FindAllStringSubmatch(text, -1) {
		var code wire.Code
		if _, err := fmt.Sscan(m[2], &code); err != nil {
			t.Fatal(err)
		}
		if info, ok := wire.Lookup(code); !ok || info.Name != m[3] {
			t.Errorf("the page calls E%s %q", m[2], m[3])
		}
		for status := range strings.SplitSeq(m[1], ", ") {
			listed[status+" "+m[3]] = true
		}
	}
	want := []string{
		"400 invalid_resource", "413 invalid_resource", "503 not_committed", "504 mutation_indeterminate",
		"400 bad_request", "403 bad_request", "404 bad_request", "405 bad_request", "415 bad_request",
		"409 change_pending", "409 unsafe", "409 no_group", "409 not_leader", "503 not_leader", "410 watch_compacted",
		"503 overloaded", "403 not_allowed",
	}
	for _, how := range reasons {
		want = append(want, fmt.Sprintf("%d %s", how.status, how.code))
	}
	for _, w := range want {
		if !listed[w] {
			t.Errorf("the page does not list %s", w)
		}
	}
}

// generatedPart compares the named part of a reference page with want, or writes it.
func generatedPart(t *testing.T, page, name, want string) {
	t.Helper()
	file := "../../docs/reference/" + page
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->\n"
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, ok := strings.Cut(rest, end)
	want = "\n" + want + "\n"
	switch {
	case !ok:
		t.Fatalf("%s has no generated part %q", page, name)
	case *update:
		if err := os.WriteFile(file, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Errorf("%s: the part %q differs from the code; run this test with -update", page, name)
	}
}

// The page says which version of a quorum's description has each field.
func TestPageVersions(t *testing.T) {
	text, _ := apiPage(t)
	for name := range sinceVersion {
		if !strings.Contains(text, fmt.Sprintf("`%s` | %d |", name, sinceVersion[name])) {
			t.Errorf("the page does not say since when there is %s", name)
		}
	}
}

// The page's numbers are the code's.
func TestPageLimits(t *testing.T) {
	text, _ := apiPage(t)
	s, o := NewServer(nil), Options{}.withDefaults()
	span := func(d time.Duration) string { return fmt.Sprintf("%d s", int(d.Seconds())) }
	for _, row := range []string{
		fmt.Sprintf("| body | %d MiB |", bodyMax>>20),
		fmt.Sprintf("| depth of a body | %d |", httpapi.DepthMax),
		fmt.Sprintf("| header | %d KiB |", s.MaxHeaderBytes>>10),
		fmt.Sprintf("| time to read the header; to read the request; to write the response | %s; %s; %s |",
			span(s.ReadHeaderTimeout),
			span(s.ReadTimeout), span(s.WriteTimeout)),
		fmt.Sprintf("| connections | %d |", connectionsMax),
		fmt.Sprintf("of one key; of all | %d; %d |", keyRequestsMax, clientRequestsMax),
		fmt.Sprintf("from %d on, a key gets at most %d; from %d on, only admins", clientWatchesMax, fewRequests,
			firstWatchesMax),
		fmt.Sprintf("| idle connection | %s |", span(s.IdleTimeout)),
		fmt.Sprintf("| concurrent changes | %d |", o.MutationsMax),
		fmt.Sprintf("| time to commit a change | %s |", span(o.MutationTime)),
		fmt.Sprintf("| concurrent scrapes | %d |", scrapesMax),
		fmt.Sprintf("| watches | %d |", watchesMax),
		fmt.Sprintf("| keep-alive of a watch; time for one write | every %s; %s |", span(watchBeat), span(watchWriteTimeout)),
		fmt.Sprintf("| time for the other nodes to answer | %s, and %s for every 2,000 queues |", span(factsTimeout),
			span(2000*factsTimePerQueue)),
		fmt.Sprintf("| a voter's last answer | %s ago |", span(status.HeardMaxMS*time.Millisecond)),
	} {
		if !strings.Contains(text, row) {
			t.Errorf("the page does not say %s", row)
		}
	}
	if s.WriteTimeout <= o.MutationTime+s.ReadTimeout {
		t.Error("a change may take longer than its answer")
	}
}

func TestPortLimitsAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{
		fmt.Sprintf("| %d KiB; %v |", headerBytesMax>>10, headerTimeout),
		fmt.Sprintf("per port | %d |", messageConnectionsMax),
	} {
		if !strings.Contains(string(text), row) {
			t.Errorf("limits.md does not say %s", row)
		}
	}
}
