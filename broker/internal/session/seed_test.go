package session

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
