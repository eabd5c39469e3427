package main

import (
	"testing"

	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// The removed node is the one that the command asks first.
func TestNodeRemoveWaitsUntilTheNodeHasLeft(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --no-https --out c n1="+s.address()+" n2="+s.address()+" n3="+s.address())
	for _, name := range []string{"n1", "n2", "n3"} {
		s.serve("c/"+name, "")
	}
	s.awaitNewestVersion()
	s.run(0, "", "create queue jobs --replicas 3 --wait")
	s.run(0, "", "node add --out c n4="+s.address())
	s.serve("c/n4", "")
	s.until("member", 4, "get nodes")
	s.until("would be removed", 1, "node remove n1 --dry-run")
	s.run(0, "node/n1 gone", "node remove n1 --wait")
	s.run(exit.Refused, "E5004", "get node n1")
}
