package manifest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode"

	"weida/broker/api/specset"
	"weida/broker/rabbit/definitions"
)

func TestImportedTextStaysText(t *testing.T) {
	names := append(strings.Fields(`null ~ 0x10 1e3 no *a &a # --- !x " <<`), "a: b", " a ", "a\u2028b")
	var queues, bindings []string
	for _, name := range append(slices.Clone(names), "a\n---\nkind: Client", "\x1b[2J") {
		quoted, _ := json.Marshal(name)
		queues = append(queues, fmt.Sprintf(`{"name":%s,"arguments":{%[1]s:%[1]s}}`, quoted))
		bindings = append(bindings, fmt.Sprintf(`{"source":"amq.match","destination":%s,"destination_type":"queue",
			"routing_key":%[1]s,"arguments":{%[1]s:%[1]s}}`, quoted))
	}
	file := `{"queues":[` + strings.Join(queues, ",") + `],"bindings":[` + strings.Join(bindings, ",") + `]}`
	r, err := definitions.Convert([]byte(file), definitions.Options{Replicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	text, err := r.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if notes := strings.Join(r.Notes, " "); strings.ContainsFunc(notes, func(c rune) bool { return !unicode.IsPrint(c) }) {
		t.Errorf("the notes are %q", notes)
	}
	path := filepath.Join(t.TempDir(), "imported.yaml")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	read, err := Read([]string{path})
	if err != nil || len(read) != len(names)+1 {
		t.Fatalf("read %d manifests: %v", len(read), err)
	}
	var exchange specset.ExchangeSpec
	if err := json.Unmarshal(read[len(names)].Spec, &exchange); err != nil {
		t.Fatal(err)
	}
	for i, name := range slices.Sorted(slices.Values(names)) {
		if b := exchange.Bindings[i]; read[i].Name != name || b.Queue != name || b.Key != name || b.Headers[name] != name {
			t.Errorf("%q became %q and %+v", name, read[i].Name, b)
		}
	}
}
