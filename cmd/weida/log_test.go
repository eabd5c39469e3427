package main

import (
	"os"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

func TestLogCommandsSayWhatTheySkip(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	n := s.serve("c/n1", "")
	s.run(0, "", "status --wait healthy")
	s.check(n.stop())
	out := s.run(0, "0 damaged", "log verify c/n1/data")
	if strings.Contains(out, "skipped") {
		t.Errorf("the directory has only the control group's log:\n%s", out)
	}

	s.check(os.Mkdir(s.path("c/n1/data/groups/7.new"), 0o700))
	s.run(0, `skipped 1 name in groups/, such as "7.new"`, "log stat c/n1/data")
	s.run(0, `skipped 1 name in groups/, such as "7.new"`, "log verify c/n1/data")
	s.run(0, `"Skipped":1`, "log stat c/n1/data -o json")
	s.run(0, `"skipped":1`, "log verify c/n1/data -o json")
}
