package wire_test

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
