package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"weida/internal/testbed/tier"
)

// A replay into its own stream is killed several times, and then the stream's leader is.
func TestReplayOutlastsKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t)
	nodes := s.serveThree()
	s.awaitNewestVersion()
	s.run(0, "", "create queue q --stream --replicas 3 --wait")
	var lines strings.Builder
	const count = 60_000
	for i := range count {
		if i%100 == 0 { // the replay waits for each large body
			lines.WriteString(strings.Repeat(".", 70_000))
		}
		fmt.Fprintln(&lines, i)
	}
	s.run(0, "", "pub q --producer p --lines "+s.write("lines", lines.String()))
	spooled := strings.Repeat("x", 17<<20)
	s.run(0, "", "pub q --producer p --file "+s.write("spooled", spooled))

	// begin starts a run, and returns once the replay has stored so many messages.
	begin := func(stored int) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "weida", "replay", "q", "--from", "first", "--to", "q")
		cmd.Dir, cmd.Env, cmd.Stderr = s.dir, append(os.Environ(), "WEIDA_CONTEXT=c/admin/context.yaml"), t.Output()
		s.check(cmd.Start())
		s.run(0, "", fmt.Sprintf("read q --from %d --follow --count %d", count, stored))
		return cmd
	}
	for _, stored := range []int{150, 3050, 6020} {
		cmd := begin(stored)
		s.check(cmd.Process.Kill())
		if cmd.Wait() == nil {
			t.Fatal("the replay has ended before the kill")
		}
	}
	_, leader, _ := strings.Cut(s.run(0, `"leader":"n`, "get queue q -o json"), `"leader":"n`)
	last := begin(12_000)
	s.check(nodes[leader[0]-'1'].kill())
	s.check(last.Wait())
	once := lines.String() + spooled + "\n"
	if status, got, notes := s.streams("read", "q"); status != 0 || got != once+once {
		t.Errorf("the stream has %d messages, want %d in order: %s", strings.Count(got, "\n"), 2*(count+1), notes)
	}
}
