package clienttest_test

import "weida/internal/testbed/testseed"

func init() { testseed.FixRapid() }
