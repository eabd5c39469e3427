package server

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/cmd/weida/internal/nodefile"
)

// Nobody can write to a folder that does not exist, so it stands for a read-only one also when root runs the test.
func TestNodeThatCannotMarkItsStartFoundsNoCluster(t *testing.T) {
	now := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	data, writable := t.TempDir(), startMark{filepath.Join(t.TempDir(), "node.started"), []byte("certificate")}
	readOnly := startMark{filepath.Join(t.TempDir(), "absent", "node.started"), []byte("certificate")}
	for name, c := range map[string]struct {
		mark   startMark
		file   nodefile.File
		starts bool
	}{
		"a writable folder":    {writable, nodefile.File{}, true},
		"a read-only folder":   {readOnly, nodefile.File{}, false},
		"on the named day":     {readOnly, nodefile.File{FirstStart: "2030-01-31"}, true},
		"after the named day":  {readOnly, nodefile.File{FirstStart: "2030-01-29"}, false},
		"before the named day": {readOnly, nodefile.File{FirstStart: "2031-01-31"}, false},
		"a node that joins":    {readOnly, nodefile.File{Join: &nodefile.Join{}}, true},
	} {
		err := c.mark.check(data, &c.file, now)
		if (err == nil) != c.starts || (err != nil && !strings.Contains(err.Error(), "firstStart: 2030-01-31")) {
			t.Errorf("%s: the answer is %v", name, err)
		}
	}
}
