//go:build full

package compat

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// TestClientsAcrossVersions runs the latest release's clients against today's nodes, and today's against its nodes: the
// command line, HTTP requests, and the programs in testdata, built against either module.
func TestClientsAcrossVersions(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := latestRelease()
	released, current := r.binary(t), currentBinary(t)
	programs := buildPrograms(t, r)
	t.Run("current nodes", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, current, r)
		c.awaitVersion(int(control.MaxClusterVersion), c.nodes...)
		checkClients(c, r, released, programs)
		checkHeadersAreHidden(c, released)
		checkCompressionIsHidden(c, released, current)
		checkKeysAreHidden(c, released, current)
		checkPriorityHeader(c, released)
	})
	t.Run("released nodes", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, released, r)
		checkClients(c, r, current, programs)
		checkKeysAreHidden(c, released, current)
		checkPriorityHeader(c, current)
	})
}

// program is a build of testdata/COMMIT/program. A release need not have one.
type program struct {
	name   string
	bin    string
	output string // what it must print
}

// buildPrograms builds the programs of r and of the releases before it, against r and against today's module.
func buildPrograms(t *testing.T, r *release) (programs []program) {
	t.Helper()
	for _, written := range r.upTo() {
		output, err := os.ReadFile(written.file("program/output.txt"))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		must(t, err)
		main, err := filepath.Abs(written.file("program/main.go"))
		must(t, err)
		for module, dir := range map[string]string{r.commit: r.source(t), "today": moduleRoot} {
			p := program{written.commit + "-built-with-" + module, filepath.Join(t.TempDir(), "program"), string(output)}
			must(t, goBuild(dir, main, p.bin))
			programs = append(programs, p)
		}
	}
	return programs
}

// checkClients expects the exit codes, statuses and JSON keys that release r gave by itself, and the programs' output.
func checkClients(c *cluster, r *release, cli string, programs []program) {
	got := make(facts)
	listSessions(c, got, cli, r)
	for _, line := range missing(readFacts(c.t, surfaceFile, r.upTo()), got) {
		if isOfSessions(line) {
			c.t.Errorf("not true across versions: %s", line)
		}
	}
	var addresses, keys []string
	for _, n := range c.nodes {
		addresses, keys = append(addresses, n.address), append(keys, n.key.String())
	}
	for _, p := range programs {
		c.run(cli, "create", "queue", p.name, "--replicas", "3", "--wait")
		got := c.run(p.bin, strings.Join(addresses, ","), strings.Join(keys, ","), p.name)
		if diff := cmp.Diff(p.output, got); diff != "" {
			c.t.Errorf("the program %s (-want +got):\n%s", p.name, diff)
		}
	}
}
