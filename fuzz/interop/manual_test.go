//go:build system

package interop

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"weida/broker/control"
)

var (
	yamlBlock   = regexp.MustCompile("(?ms)^```yaml[^\n]*\n(.*?)^```")
	addressLine = regexp.MustCompile(`(?m)^( +address:) .*$`)
	tlsFileLine = regexp.MustCompile(`(?m)^ +(ca|cert|key)File: .*\n`)
	userLine    = regexp.MustCompile(`(?m)^( +user:) .*$`)
)

// manifest is a document of the manual.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     control.ConnectorSpec
	text     string
}

// manualManifests applies the first source and the first sink under a heading of docs/connectors/brokers.md with
// `weida apply`, and passes messages through both. It creates their queues, and the destinations from and to, which the
// manifests must name. It changes only the address and the user, and leaves out the files for TLS.
func manualManifests(t *testing.T, sys system, heading, from, to string) {
	r := newRig(t, 3)
	const n = 10
	created := make(map[string]bool)
	// A sink may read the source's queue, and a source the sink's destination, so one runs at a time.
	for _, d := range []direction{sink, source} {
		m := firstManifest(t, heading, d)
		f := &flow{rig: r, sys: sys, direction: d, name: m.Metadata.Name, remote: to, spec: m.Spec}
		if d == source {
			f.remote = from
		}
		if !created["queue "+m.Spec.Queue] {
			r.createQueue(m.Spec.Queue, control.QueueSpec{Replicas: 3})
		}
		if !created["remote "+f.remote] {
			f.createRemote()
		}
		created["queue "+m.Spec.Queue], created["remote "+f.remote] = true, true
		if file := m.Spec.Policy["passwordFile"]; file != "" {
			r.writeCredential(file, password)
		}
		text := addressLine.ReplaceAllString(m.text, "$1 "+sys.Spec(d, f.remote).Address)
		text = userLine.ReplaceAllString(tlsFileLine.ReplaceAllString(text, ""), "$1 "+user)
		path := filepath.Join(r.Dir, string(d)+".yaml")
		r.must(os.WriteFile(path, []byte(text), 0o600))
		r.command("apply", "-f", path, "--wait")
		f.feed(numbered(0, n))
		if from == to {
			f.spec.Loss += ",duplicates" // a log still has the sink's messages
		}
		f.arrived(n)
		r.command("delete", "connector", f.name, "--wait")
	}
}

func firstManifest(t *testing.T, heading string, d direction) manifest {
	t.Helper()
	content, err := os.ReadFile("../../docs/connectors/brokers.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(content), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range yamlBlock.FindAllStringSubmatch(section, -1) {
		for text := range strings.SplitSeq(block[1], "---\n") {
			m := manifest{text: text}
			if err := yaml.Unmarshal([]byte(text), &m); err != nil {
				t.Fatalf("%s: %v", heading, err)
			}
			if m.Kind == "Connector" && m.Spec.Direction == string(d) {
				return m
			}
		}
	}
	t.Fatalf("%s has no manifest of a %s", heading, d)
	return manifest{}
}
