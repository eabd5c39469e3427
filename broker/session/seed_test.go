package session

import "weida/fuzz/testbed/testseed"

func init() { testseed.FixRapid() }
