package main

import (
	"encoding/json"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestSettingsOfANodeFileHoldOrAreNamed(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	s.write("c/n1/node.yaml", s.text("c/n1/node.yaml")+
		"logFormat: json\nrabbitmqAPI: true\nscrub: {every: -1s}\n")
	n := s.serve("c/n1", "")
	s.awaitNewestVersion()
	s.run(0, "another node has: rabbitmqAPI, scrub.every and logFormat;", "node add --out more n2="+s.address())
	failed := s.run(1, `"level":"ERROR"`, "serve --config c/n1/node.yaml")
	s.check(n.stop())
	for line := range strings.Lines(n.output() + failed) {
		if !json.Valid([]byte(line)) {
			t.Errorf("this line is no JSON: %s", line)
		}
	}
	if !n.logged("scrub.every is negative") {
		t.Errorf("the log names no ignored setting:\n%s", n.output())
	}
	s.run(0, "--amqp has no effect on a node whose folder was kept", "init --restore c --out again --amqp")
}
