package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// A backup holds the original bodies, a restore compresses them again, and the log commands see the stored bytes.
func TestCompressedQueueThroughBackupAndLog(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	const line, lines = "{\"order\": 17}\n", 200_000
	bodies := []string{strings.Repeat(line, 100), strings.Repeat(line, lines)}
	start := func(name string) (_ *node, context string) {
		s.run(0, "", "init --out "+name+" n1="+s.address())
		n, context := s.serve(name+"/n1", ""), " --context "+name+"/admin/context.yaml"
		s.run(0, "", "status --wait healthy"+context)
		return n, context
	}
	_, first := start("first")
	s.run(3, "use none, s2 or zstd", "create queue orders --compression gzip"+first)
	s.run(0, "", "create queue orders --compression zstd --wait"+first)
	for _, body := range bodies {
		s.run(0, "", "pub orders --header k=v --file "+s.write("body", body)+first)
	}
	s.run(0, "", "backup --out saved"+first)

	n, second := start("second")
	s.run(0, "", "restore saved"+second)
	s.run(0, "zstd", "describe queue orders"+second)
	s.check(os.Mkdir(s.path("got"), 0o700))
	s.run(0, "", "sub orders --count 2 --settle none --out got"+second)
	for i, name := range []string{"got/0", "got/1"} {
		if got, err := os.ReadFile(s.path(name)); err != nil || string(got) != bodies[i] {
			t.Errorf("%s has %d bytes, want %d: %v", name, len(got), len(bodies[i]), err)
		}
	}
	s.check(n.stop())
	for _, command := range []string{"stat", "verify", "dump"} {
		s.run(0, "", "log "+command+" second/n1/data")
	}
	if files, err := filepath.Glob(s.path("second/n1/data/groups/*/*.body")); err != nil || len(files) > 0 {
		t.Errorf("the large body is not stored compressed: %v, %v", files, err)
	}
}
