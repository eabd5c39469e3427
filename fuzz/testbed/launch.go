package testbed

import (
	"os"
	"strings"
	"testing"
)

// Launch starts a cluster for a test, and ends it with the test. If o.Dir is empty, it is a directory that is kept
// after a failure. A failed test also logs the last output of each node.
func Launch(t testing.TB, o Options) *Cluster {
	t.Helper()
	if o.Dir == "" {
		o.Dir = KeptDir(t)
	}
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.End(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			for _, x := range c.Nodes {
				t.Logf("last output of %s:\n%s", x.Name, x.Output(3000))
			}
		}
	})
	if err := c.Start(c.Nodes...); err != nil {
		t.Fatal(err)
	}
	return c
}

// KeptDir returns a temporary directory that is kept if the test fails.
func KeptDir(t testing.TB) string {
	t.Helper()
	name := strings.ReplaceAll(t.Name(), "/", "-")
	dir, err := os.MkdirTemp("", name) //nolint:usetesting // t.TempDir is removed after a failure too
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("kept: %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
