//go:build full

package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// A fixture is a top-level directory of an archive in testdata. It has the data directories n1, n2, …, the admin key in
// keys, and contentsFile, which records what they hold.
const contentsFile = "contents.json"

// fixtureNodes is the part of contentsFile that every fixture has.
type fixtureNodes struct {
	Nodes     int
	Addresses []string // of all nodes that were ever members; the control log holds them
}

// fixtureSizes are the fixtures of most archives, with their numbers of nodes.
var fixtureSizes = map[string]int{"single": 1, "cluster": 3}

// newFixtureCluster is newCluster for a fixture. The control log stores addresses, and a random loopback host keeps
// them apart from those of any other program.
func newFixtureCluster(t *testing.T, bin string, size int) *cluster {
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	return newCluster(t, bin, t.TempDir(), host, size)
}

// fixtureNodes describes the nodes of c, and those that were removed from it.
func (c *cluster) fixtureNodes() fixtureNodes {
	f := fixtureNodes{Nodes: len(c.nodes)}
	if len(c.nodes) > 1 {
		for _, n := range slices.Concat(c.nodes, c.removed) {
			f.Addresses = append(f.Addresses, n.address)
		}
	}
	return f
}

// saveFixture copies the data directories of the stopped nodes, the admin key and the further directories to dir.
func saveFixture[C any](c *cluster, dir string, contents C, further ...string) {
	c.t.Helper()
	names := append(further, "keys")
	for _, n := range c.nodes {
		names = append(names, n.name)
	}
	for _, name := range names {
		must(c.t, os.CopyFS(filepath.Join(dir, name), os.DirFS(filepath.Join(c.dir, name))))
	}
	text, err := json.MarshalIndent(contents, "", "  ")
	must(c.t, err)
	must(c.t, os.WriteFile(filepath.Join(dir, contentsFile), text, 0o600))
}

// packSizes has write make a fixture for each of fixtureSizes, and packs them.
func packSizes(t *testing.T, r *release, name string, write func(c *cluster, bin, dir string)) {
	out, bin := t.TempDir(), r.binary(t)
	for fixture, size := range fixtureSizes {
		write(newFixtureCluster(t, bin, size), bin, filepath.Join(out, fixture))
	}
	pack(t, out, r.file(name))
}

// openFixture unpacks a fixture, gives its nodes free ports, and verifies its stores with today's binary.
func openFixture[C any](t *testing.T, archive, name string) (*cluster, *C) {
	t.Helper()
	dir := unpack(t, archive, name)
	data, err := os.ReadFile(filepath.Join(dir, contentsFile))
	must(t, err)
	var nodes fixtureNodes
	var contents C
	must(t, errors.Join(json.Unmarshal(data, &nodes), json.Unmarshal(data, &contents)))
	for _, address := range nodes.Addresses {
		occupy(t, address)
	}
	c := openCluster(t, dir, "127.0.0.1", nodes.Nodes)
	c.verifyStores(currentBinary(t))
	return c, &contents
}

// forEachSize opens each of the fixtureSizes of an archive, and runs test with it, in parallel.
func forEachSize[C any](t *testing.T, archive string, test func(*cluster, *C)) {
	for name := range fixtureSizes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(openFixture[C](t, archive, name))
		})
	}
}

// occupy binds a UDP address and ignores what arrives. A node dials the addresses in its control log until it learns
// the new ones, and those packets must reach no other program. Several tests can occupy one address at a time.
func occupy(t *testing.T, address string) {
	t.Helper()
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		controlErr := raw.Control(func(fd uintptr) {
			err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
		})
		return errors.Join(controlErr, err)
	}}
	conn, err := config.ListenPacket(t.Context(), "udp", address)
	if err != nil {
		t.Skipf("the fixture's nodes would send packets to another program: %v", err)
	}
	t.Cleanup(func() { conn.Close() })
}

// readSpecs returns the specs of the resources at the given admin paths.
func (c *cluster) readSpecs(paths ...string) map[string]json.RawMessage {
	c.t.Helper()
	specs := make(map[string]json.RawMessage)
	for _, path := range paths {
		r, err := getJSON[resource](c.nodes[0], path)
		must(c.t, err)
		specs[path] = r.Spec
	}
	return specs
}

// checkSpecs expects every value of the recorded specs. A spec may have gained values.
func (c *cluster) checkSpecs(recorded map[string]json.RawMessage) {
	c.t.Helper()
	for path, spec := range recorded {
		if lost := missing(jsonValues(c.t, spec), jsonValues(c.t, c.readSpecs(path)[path])); len(lost) > 0 {
			c.t.Errorf("%s has lost %q", path, lost)
		}
	}
}
