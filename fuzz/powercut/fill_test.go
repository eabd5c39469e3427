//go:build full

package powercut

import (
	"math"
	"testing"
)

// Where a mount has failed, the directory is one of the machine's own disk.
func TestFillLeavesTheMachineAlone(t *testing.T) {
	d := &Disk{mount: t.TempDir(), o: Options{Size: 1 << 20}}
	if err := d.Fill(math.MaxInt64); err == nil { // which would take nothing
		t.Fatal("it fills what is not its own")
	}
}
