package queue

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
