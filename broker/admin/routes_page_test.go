package admin

import (
	"bytes"
	"io/fs"
	"net/http"
	"path"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"weida/broker/control"
)

// svgNamespace is a name, from which no browser loads anything.
const svgNamespace = `"http://www.w3.org/2000/svg"`

// The page is embedded in the binary, loads nothing from other hosts, and inserts data only as text. Package pagetest
// runs it in a browser.
func TestPage(t *testing.T) {
	r := newRig(t, Options{})
	kinds := map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript"}
	forbidden := regexp.MustCompile(`(https?:)?//[a-z0-9.]+[./:]|innerHTML|outerHTML|insertAdjacent|document\.write|` +
		`\beval\b|\son[a-z]+=|<script>|<style|style=|localStorage`)
	html := string(r.want(http.StatusOK, "GET", "/", "").body)
	err := fs.WalkDir(pageFiles, "page", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		a := r.want(http.StatusOK, "GET", strings.TrimSuffix(strings.TrimPrefix(name, "page"), "index.html"), "")
		if !strings.HasPrefix(a.header.Get("Content-Type"), kinds[path.Ext(name)]+";") ||
			a.header.Get("Content-Security-Policy") != pagePolicy(nil) {
			t.Errorf("%s: headers are %v", name, a.header)
		}
		if m := forbidden.Find(bytes.ReplaceAll(a.body, []byte(svgNamespace), nil)); m != nil {
			t.Errorf("%s holds %q", name, m)
		}
		for _, m := range regexp.MustCompile(`byId\("([a-z-]+)"[,)]`).FindAllStringSubmatch(string(a.body), -1) {
			if !strings.Contains(html, `id="`+m[1]+`"`) {
				t.Errorf("%s looks for %q, which the page does not have", name, m[1])
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?:href|src)="([^"#][^"]*)"`).FindAllStringSubmatch(html, -1) {
		if m[1] != "data:," {
			r.want(http.StatusOK, "GET", "/"+m[1], "")
		}
	}
	for _, name := range []string{"nothing.js", "..", ".", "..%2Findex.html"} {
		r.refused(http.StatusNotFound, "E5009", "GET", "/modules/"+name, "")
	}
}

// The node's own page may make changes, and no other page may.
func TestOnlyThePageChanges(t *testing.T) {
	const publish, own = "/v1/queues/eu%2Forders/messages", "http://localhost:7444"
	for _, c := range []struct {
		method, path, mark, origin, site string
		admitted                         bool
	}{
		{"POST", publish, "1", own, "same-origin", true},
		{"POST", publish + "?want=accepted", "1", own, "same-origin", true},
		{"POST", publish, "", own, "same-origin", false},
		{"POST", publish, "1", "", "same-origin", false},
		{"POST", publish, "1", own, "", false},
		{"POST", publish, "1", "null", "same-origin", false},
		{"POST", publish, "1", "http://localhost:8080", "same-origin", false},
		{"POST", publish, "1", "https://localhost:7444", "same-origin", false},
		{"POST", publish, "1", own, "same-site", false},
		{"POST", publish, "1", own, "cross-site", false},
		{"PUT", "/v1/queues/orders", "1", own, "same-origin", true},
		{"DELETE", "/v1/queues/orders", "1", own, "same-origin", true},
		{"DELETE", "/v1/queues/orders", "", own, "same-origin", false},
		{"DELETE", "/v1/queues/orders", "1", "http://localhost:8080", "same-site", false},
	} {
		req := sent(c.method, c.path, nil, Header, c.mark, "Origin", c.origin, "Sec-Fetch-Site", c.site)
		if why := unmarkedChange(req); (why == "") != c.admitted {
			t.Errorf("%+v: %q", c, why)
		}
	}
}

// The page's form has every field of a queue's spec.
func TestQueueFormHasEveryField(t *testing.T) {
	var form []byte
	for _, name := range []string{"queueform.js", "policyfields.js"} {
		text, err := pageFiles.ReadFile("page/modules/" + name)
		if err != nil {
			t.Fatal(err)
		}
		form = append(form, text...)
	}
	var check func(prefix string, spec reflect.Type)
	check = func(prefix string, spec reflect.Type) {
		for f := range spec.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Type == reflect.TypeFor[control.Exclusive]() || f.Name == "Delays" || name == "-" {
				continue // only the cluster sets them
			}
			if f.Type.Kind() == reflect.Struct {
				check(prefix+name+".", f.Type)
			} else if !bytes.Contains(form, []byte(`path: "`+prefix+name+`"`)) {
				t.Errorf("queueform.js lacks the field %s%s", prefix, name)
			}
		}
	}
	check("", reflect.TypeFor[control.QueueSpec]())
}

// Profiles are served only if they are enabled.
func TestProfiles(t *testing.T) {
	r := newRig(t, Options{Profile: true})
	for _, path := range []string{
		"/debug/pprof/", "/debug/pprof/heap?debug=1", "/debug/pprof/goroutine", "/debug/pprof/symbol",
	} {
		if a := r.want(http.StatusOK, "GET", path, ""); len(a.body) == 0 {
			t.Errorf("%s is empty", path)
		}
	}
	r.want(http.StatusNotFound, "GET", "/debug/pprof/nothing", "")
	r.refused(http.StatusNotFound, "E5009", "GET", "/debug/pprof/cmdline", "")
	r.refused(http.StatusMethodNotAllowed, "E5009", "POST", "/debug/pprof/symbol", "")
	r.refused(http.StatusForbidden, "E5009", "GET", "/debug/pprof/heap", "", "Host", "attacker.example")
}
