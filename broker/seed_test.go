package broker

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
