//go:build full

package storage_test

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"weida/fuzz/testbed/inprocess"
)

// TestMain runs more tests in parallel than a small machine has CPUs, because they wait for flushes. -parallel
// overrides the number. A test stays serial if it measures the process.
func TestMain(m *testing.M) {
	inprocess.RealFlushes = true
	if err := flag.Set("test.parallel", "4"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	os.Exit(m.Run())
}
