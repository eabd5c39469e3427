package client_test

import "weida/internal/testbed/testseed"

func init() { testseed.FixRapid() }
