package connector

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker/control"
)

// A connector reads and writes in its directory only, whatever the spec says.
func TestPaths(t *testing.T) {
	dir, out := t.TempDir(), t.TempDir()
	for _, err := range []error{
		os.Mkdir(filepath.Join(dir, "sub"), 0o700),
		os.Symlink(out, filepath.Join(dir, "away")),
		os.Symlink(filepath.Join(out, "f"), filepath.Join(dir, "link")),
		os.WriteFile(filepath.Join(dir, "plain"), nil, 0o600),
		os.WriteFile(filepath.Join(out, "f"), nil, 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ dir, path, want, why string }{
		{dir, "f", "f", ""},
		{dir, "plain", "plain", ""},
		{dir, "sub/f", "sub/f", ""},
		{dir, "./sub/../f", "f", ""},
		{dir, filepath.Join(dir, "f"), "f", ""},
		{dir, "../f", "", "is not in"},
		{dir, filepath.Join(out, "f"), "", "is not in"},
		{dir, dir + "x/f", "", "is not in"},
		{dir, ".", "", "is not in"},
		{dir, dir, "", "is not in"},
		{dir, "away/f", "", "which is not a directory"},
		{dir, "plain/f", "", "which is not a directory"},
		{dir, "link", "", "not a regular file"},
		{dir, "sub", "", "not a regular file"},
		{dir, ".weida-connector-7.state", "", "begins with"},
		{"", "f", "", "sets no connectors.dir"},
		{filepath.Join(out, "none"), "f", "", "create it there for the node's user"},
	} {
		spec := control.ConnectorSpec{
			Protocol: Protocol, Direction: "source", Address: c.path, Queue: "q", Evidence: "stored:flushed", Loss: "none",
		}
		at, err := New(Options{UID: 7, Spec: spec, Dir: c.dir}).(*file).place()
		var refused *PathError
		switch {
		case c.why == "" && (err != nil || at.file != filepath.Join(dir, c.want)):
			t.Errorf("%q: %+v, %v", c.path, at, err)
		case c.why != "" && (!errors.As(err, &refused) || !strings.Contains(err.Error(), c.why)):
			t.Errorf("%q: %+v, %v; want %s", c.path, at, err, c.why)
		}
	}
}

// The words of a code make one word.
func TestReasons(t *testing.T) {
	if got := word("not_offered"); got != "NotOffered" {
		t.Error(got)
	}
}
