package wal

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
