//go:build full

package clienttest_test

import "weida/fuzz/testbed/testseed"

func init() { testseed.FixRapid() }
