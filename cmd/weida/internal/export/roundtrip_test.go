//go:build full

package export

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/adminclient"
	"weida/broker/api/specset"
	"weida/broker/control"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/manifest"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// pieces are what YAML, or the reader of manifests, may take for something else than text.
var pieces = strings.Split(`password-reset|token|app:tenant|a@b|x://h?q|=|<<|~|null|y|No|1:30|1_000|007|1.10|0x1f|1e3|`+
	`2001-01-01|.inf|---|...|-|?|:|,|#|*|&|!|%|@|>|[|]|{|}|'|"|\|/|.|“|”|ü|😀|a| |`+
	"`|\u00a0|\u202e|\u2028|\u200b|\ufeff|\ufffd|\U000e0001", "|")

// generator makes resources with unusual texts.
type generator struct{ *rand.Rand }

func (g generator) text() (s string) {
	for range 1 + g.IntN(3) {
		s += pieces[g.IntN(len(pieces))]
	}
	return s
}

// names returns different texts.
func (g generator) names(count int) (list []string) {
	for seen := map[string]bool{}; len(list) < count; {
		if name := g.text(); !seen[name] {
			seen[name], list = true, append(list, name)
		}
	}
	return list
}

func (g generator) pairs() map[string]string {
	return map[string]string{g.text(): g.text(), g.text(): g.text()}
}

func (g generator) resources(count int) (all []*adminclient.Manifest) {
	names := g.names(count)
	for i, name := range names {
		var queue control.QueueSpec
		queue.Delivery.TTL = control.Duration(time.Duration(g.IntN(1e9)) * time.Millisecond)
		if queue.Delivery.GroupConcurrency = g.Uint64N(3); queue.Delivery.GroupConcurrency == 0 {
			queue.Delivery.MaxLengthBytes = g.Uint64N(1 << 40)
		}
		exchange := control.ExchangeSpec{Type: control.ExchangeHeaders}
		if i > 0 {
			queue.Delivery.DeadLetterQueue, exchange.AlternateExchange = names[i-1], names[i-1]
		}
		bindings := []control.Binding{
			{Queue: name, Key: g.text(), Headers: g.pairs()}, {Queue: names[0], Headers: g.pairs(), Match: "any"},
		}
		client := control.ClientSpec{
			Fingerprint: fmt.Sprintf("sha256:%064x", i+1), Publish: []string{strings.ReplaceAll(name, "*", "a")},
		}
		connector := control.ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: "out" + strings.ReplaceAll(g.text(), "/", "") + ".txt",
			Queue: name, Evidence: "flushed", Loss: "duplicates",
		}
		all = append(all, adminclient.NewManifest(control.KindQueue, name, queue),
			adminclient.NewManifest(control.KindExchange, name, specset.NewExchangeSpec(exchange, bindings)),
			adminclient.NewManifest(control.KindClient, fmt.Sprint("client", i), client),
			adminclient.NewManifest(control.KindConnector, name, connector))
	}
	return all
}

// applyAndExport applies manifests to a new cluster, and returns its export.
func applyAndExport(t *testing.T, all []*adminclient.Manifest) []byte {
	c := inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminPort)
	apply.Send(c.Ctx, c.Admin(0), all, control.Apply, adminclient.ChangeOptions{},
		func(m *adminclient.Manifest, _ *adminclient.Resource, err error) bool {
			if err != nil {
				t.Errorf("%s %+q: %v", m.Kind, m.Name, err)
			}
			return true
		})
	s, err := Read(c.Ctx, c.Admin(0))
	c.Check(err)
	text, err := s.Portable(Options{}).YAML()
	c.Check(err)
	return text
}

func readExport(t *testing.T, text []byte) []*adminclient.Manifest {
	path := filepath.Join(t.TempDir(), "export.yaml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	all, err := manifest.Read([]string{path})
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return all
}

func TestGeneratedExportApplies(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		first := applyAndExport(t, generator{rand.New(rand.NewPCG(1, 0))}.resources(15))
		second := applyAndExport(t, readExport(t, first))
		if diff := cmp.Diff(string(first), string(second)); diff != "" {
			t.Errorf("the exports differ:\n%s", diff)
		}
	})
}

// Each pair of pieces is read back as a name, a key and a value.
func TestExportedTextsAreReadBack(t *testing.T) {
	t.Parallel()
	for _, first := range pieces {
		var set specset.Set
		want := make(map[string]string)
		for _, second := range append([]string{""}, pieces...) {
			text := first + second
			spec := specset.NewExchangeSpec(control.ExchangeSpec{Type: control.ExchangeHeaders},
				[]control.Binding{{Queue: text, Key: text, Headers: map[string]string{text: text}}})
			set.Exchanges = append(set.Exchanges, specset.Resource[specset.ExchangeSpec]{Name: text, Spec: spec})
			want[text] = fmt.Sprintf("%+q", []string{text, text, text})
		}
		text, err := set.YAML()
		if err != nil {
			t.Fatal(err)
		}
		got := make(map[string]string)
		for _, m := range readExport(t, text) {
			var spec specset.ExchangeSpec
			if err := json.Unmarshal(m.Spec, &spec); err != nil {
				t.Fatal(err)
			}
			b := spec.Bindings[0]
			got[m.Name] = fmt.Sprintf("%+q", []string{b.Queue, b.Key, b.Headers[m.Name]})
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("the texts differ:\n%s", diff)
		}
	}
}

func TestExportQuotesWhatYAML11WouldMisread(t *testing.T) {
	for _, name := range []string{"=", "y", "N", "1:30", "190:20:30.15", "1_000", "0b1_0", "2001-12-14 21:59:43.10 -5"} {
		set := specset.Set{Queues: []specset.Resource[control.QueueSpec]{{Name: name}}}
		if text, err := set.YAML(); err != nil || !strings.Contains(string(text), `name: "`+name+`"`) {
			t.Errorf("%s: %s, %v", name, text, err)
		}
	}
}
