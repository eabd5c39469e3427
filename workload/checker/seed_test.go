//go:build full

package checker

import "weida/fuzz/testbed/testseed"

func init() { testseed.FixRapid() }
