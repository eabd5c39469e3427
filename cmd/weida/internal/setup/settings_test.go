package setup

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"weida/cmd/weida/internal/nodefile"
	"weida/fuzz/testbed/fields"
)

// Each setting of a node file survives a rewrite, and is named if a new node does not get it.
func TestNoSettingOfANodeFileIsLost(t *testing.T) {
	config := filepath.Join(t.TempDir(), "node.yaml")
	plain := nodefile.File{Name: "n1", Data: "data", Trust: []nodefile.TrustedKey{}}
	for _, path := range fields.Paths[nodefile.File]() {
		f := plain
		fields.Change(&f, path)
		var again nodefile.File
		err := cmp.Or(nodefile.Write(config, f), nodefile.Read(config, &again))
		if err != nil || !gocmp.Equal(f, again, cmpopts.EquateEmpty()) {
			t.Errorf("%s is rewritten as %+v: %v", path, again, err)
		}
		var only nodefile.File
		fields.Change(&only, path)
		section, _, _ := strings.Cut(strings.ToLower(path), ".")
		if lackingSettings(new(nodefile.File), only.Keys()) == "" && !slices.Contains(identitySections, section) {
			t.Errorf("%s is not named if a new node lacks it", path)
		}
	}
}
