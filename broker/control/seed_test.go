package control

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
