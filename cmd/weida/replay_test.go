package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"weida/fuzz/testbed/tier"
)

// A replay into its own stream is killed several times, and then the stream's leader is.
func TestReplayOutlastsKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t)
	nodes := s.serveThree()
	s.awaitNewestVersion()
	s.run(0, "", "create queue q --stream --replicas 3 --wait")
	var once string
	const part = 100_000
	const count = 3 * (part + 1)
	for _, size := range []int{70_000, 2 << 20, 17 << 20} { // the last body passes through a file
		var lines strings.Builder
		for i := range part {
			fmt.Fprintln(&lines, size+i)
		}
		large := strings.Repeat("x", size)
		s.run(0, "", "pub q --producer p --lines "+s.write("lines", lines.String()))
		s.run(0, "", "pub q --producer p --file "+s.write("large", large))
		once += lines.String() + large + "\n"
	}

	// begin starts a run, and returns once the replay has stored so many messages.
	begin := func(stored int) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "weida", "replay", "q", "--from", "first", "--to", "q")
		cmd.Dir, cmd.Env, cmd.Stderr = s.dir, append(os.Environ(), "WEIDA_CONTEXT=c/admin/context.yaml"), t.Output()
		s.check(cmd.Start())
		s.run(0, "", fmt.Sprintf("read q --from %d --follow --count %d", count, stored))
		return cmd
	}
	for _, stored := range []int{1, part / 2, part} {
		cmd := begin(stored)
		s.check(cmd.Process.Kill())
		if cmd.Wait() == nil {
			t.Fatal("the replay has ended before the kill")
		}
	}
	_, leader, _ := strings.Cut(s.run(0, `"leader":"n`, "get queue q -o json"), `"leader":"n`)
	last := begin(part + part/2)
	s.check(nodes[leader[0]-'1'].kill())
	s.check(last.Wait())
	if status, got, notes := s.streams("read", "q"); status != 0 || got != once+once {
		t.Errorf("the stream has %d messages, want %d in order: %s", strings.Count(got, "\n"), 2*count, notes)
	}
}

// The target takes only a part, so a run that starts late finds the replay unfinished.
func TestEqualReplaysAtOnceStoreEachMessageOnce(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.serveThree()
	s.awaitNewestVersion()
	s.run(0, "", "create queue q --stream --replicas 3 --wait")
	s.run(0, "", "create queue small --messages 2 --replicas 3 --wait")
	s.run(0, "", "pub q --lines "+s.write("lines", "a\nb\nc\n"))
	var runs sync.WaitGroup
	for range 6 {
		runs.Go(func() { s.streams("replay", "q", "--from", "first", "--to", "small") })
	}
	runs.Wait()
	s.run(3, "E1011", "replay q --from first --to small")
	if readers := s.run(0, "", "get readers q"); strings.Count(readers, "replay-") != 1 {
		t.Errorf("want one unfinished replay, got\n%s", readers)
	}
}
