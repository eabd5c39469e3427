package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

func TestClientFolderAfterARestore(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newRestoreSite(t)
	s.apply("q", "", "")
	commands := map[string]string{"a": "add a --publish q", "b": "https b", "r": "rotate r"}
	for name := range commands {
		s.run(0, "", "client add "+name+" --publish q")
	}
	s.run(0, "", "backup --out backup")
	s.run(0, "", "restore backup"+onTarget)
	for name, command := range commands {
		s.run(0, "now names this one", "client "+command+onTarget)
		s.run(0, "", "pub q hello --context "+name)
	}
	if old, restored := s.peek("q", ""), s.peek("q", onTarget); len(old) != 0 || len(restored) != len(commands) {
		t.Errorf("the old cluster has %d messages, and the new one %d", len(old), len(restored))
	}
	s.run(0, "unchanged", "client "+commands["a"]+onTarget)
}

func TestOutputOfUnusualMessages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	s.serve("c/n1", "")
	s.run(0, "", "status --wait healthy")
	const name = "a\u202eb"
	s.run(0, "", "create queue "+name+" --group-concurrency 1 --wait")
	for _, body := range []string{"first-body", "second-body"} {
		s.run(0, "", "pub "+name+" "+body+" --group "+name)
	}
	for _, command := range []string{
		"get message-groups Q -o yaml", "get message-groups Q -o json", "get queue Q -o yaml", "get queues -o json",
		"peek Q -o json", "quorum describe Q -o json", "export", "get queues", "describe queue Q", "status --all",
		"peek Q", "backup --out backup", "pub Q third-body --group Q", "quorum describe Q", "get subscriptions Q",
	} {
		out := s.run(0, "", strings.ReplaceAll(command, "Q", name))
		if strings.Contains(out, name) || !strings.Contains(strings.ToLower(out), `a\u202eb`) {
			t.Errorf("%s prints %+q", command, out)
		}
	}

	s.damage("second-body")
	s.run(exit.Refused, "third-body", "peek "+name)
	_, out, _ := s.streams("peek", name, "-o", "json")
	var damaged []bool
	for line := range strings.Lines(out) {
		var m struct{ BodyError string }
		s.check(json.Unmarshal([]byte(line), &m))
		damaged = append(damaged, m.BodyError != "")
	}
	if len(damaged) != 3 || damaged[0] || !damaged[1] || damaged[2] {
		t.Errorf("peek prints %s", out)
	}
}

// damage changes the first byte of a text in the segments of the node n1.
func (s *site) damage(text string) {
	s.t.Helper()
	segments, err := filepath.Glob(s.path("c/n1/*/groups/*/*.seg"))
	s.check(err)
	for _, path := range segments {
		content, err := os.ReadFile(path)
		s.check(err)
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			s.check(err)
			_, err = f.WriteAt([]byte{^text[0]}, int64(at))
			s.check(err)
			s.check(f.Close())
			return
		}
	}
	s.t.Fatalf("none of %q has %q", segments, text)
}
