package segment

import "weida/fuzz/testbed/testseed"

func init() { testseed.FixRapid() }
