package raftstore

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
