package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// TestBackupAndRestoreExplain interrupts a backup that waits for a queue, and repeats a restore with --adapt.
func TestBackupAndRestoreExplain(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	n3 := s.serveThree()[2]
	s.run(0, "", "create queue orders --replicas 3 --wait")
	s.run(0, "", "apply --wait -f "+s.write("solo.yaml", soloOnN3))
	s.run(0, "", "backup --out whole")
	s.check(n3.stop())
	s.until("wrote", 1, "backup --out part --skip-queue solo")

	cmd := exec.CommandContext(t.Context(), "weida", "backup", "--out", "none", "--context", "c/admin/context.yaml")
	cmd.Dir = s.dir
	pipe, err := cmd.StderrPipe()
	s.check(err)
	s.check(cmd.Start())
	stderr, said := bufio.NewReader(pipe), ""
	for !strings.HasPrefix(said, "waiting for queue/solo (--skip-queue solo leaves it out): ") ||
		!strings.Contains(said, "n3") {
		said, err = stderr.ReadString('\n')
		s.check(err)
	}
	s.check(cmd.Process.Signal(os.Interrupt))
	rest, err := io.ReadAll(stderr)
	s.check(err)
	if err := cmd.Wait(); err == nil || !strings.Contains(string(rest), "interrupted after waiting for queue/solo") {
		t.Errorf("the backup ended with %v:\n%s", err, rest)
	}
	s.absent("none")

	s.run(0, "", "init --out single n1="+s.address())
	s.serve("single/n1", "")
	const target = " --context single/admin/context.yaml"
	s.run(0, "", "status --wait healthy"+target)
	s.run(0, "spec.replicas is 1 instead of 3", "restore whole --adapt"+target)
	if out := s.run(0, "unchanged", "restore whole --adapt"+target); strings.Contains(out, "another spec") {
		t.Errorf("the restore does not recognize the queues that it created:\n%s", out)
	}
	s.run(0, "another spec", "restore whole"+target)
}
