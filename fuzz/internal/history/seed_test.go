package history

import "weida/internal/testbed/testseed"

func init() { testseed.FixRapid() }
