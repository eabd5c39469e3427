package client_test

import "weida/internal/testseed"

func init() { testseed.FixRapid() }
