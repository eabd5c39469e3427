package segment

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
