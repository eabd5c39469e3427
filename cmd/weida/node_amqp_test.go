package main

import (
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestNodeAddSaysThatTheNodeLacksAMQP(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const section = "amqp: {listen: '127.0.0.1:0'}\n"
	s := newSite(t)
	s.run(0, "", "init --no-https --out c n1="+s.address())
	s.write("c/n1/node.yaml", s.text("c/n1/node.yaml")+section)
	s.serve("c/n1", "")
	s.awaitNewestVersion()

	add := "node add --out c n2=" + s.address()
	s.run(0, "n2 has no AMQP listener", add+" --dry-run")
	s.run(0, "from the node file of n1 into c/n2/node.yaml", add)
	s.write("c/n2/node.yaml", s.text("c/n2/node.yaml")+section)
	if out := s.run(0, "", add); strings.Contains(out, "AMQP") {
		t.Errorf("the node has a listener, and the command says:\n%s", out)
	}
}
