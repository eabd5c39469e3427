//go:build full

package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/testbed/tier"
)

var firstShellLine = regexp.MustCompile("(?m)^```sh\n(.+)$")

// TestReadmeFirstCommand runs the README's first command in a shell, and then the lines that it prints: publish, kill
// a node, publish again, bring the node back, and read both messages. Only --data is added, to keep the checkout clean.
func TestReadmeFirstCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	must(t, dependOnSources())
	readme, err := os.ReadFile(filepath.Join(moduleRoot, "README.md"))
	must(t, err)
	first := firstShellLine.FindSubmatch(readme)
	if first == nil {
		t.Fatal("the README has no shell block")
	}
	dir := t.TempDir()
	output := startInShell(t, fmt.Sprintf("%s --data '%s/dev'", first[1], dir), filepath.Join(dir, "output"))

	copyLine := func(label string) string {
		t.Helper()
		m := regexp.MustCompile(`(?m)^` + label + ` +(.+)$`).FindStringSubmatch(output)
		if m == nil {
			t.Fatalf("no line for %q in:\n%s", label, output)
		}
		out, err := runTool(moduleRoot, "sh", "-c", m[1])
		must(t, err)
		return string(out)
	}
	publish := func(offset int) {
		t.Helper()
		if out := copyLine("publish"); !strings.HasPrefix(out, fmt.Sprintf("demo/%d  replicated", offset)) {
			t.Fatalf("publish printed %q", out)
		}
	}
	publish(0)
	copyLine("kill -9")
	publish(1)
	if out := copyLine("again"); !strings.HasPrefix(out, "n1 is back") {
		t.Errorf("the restart printed %q", out)
	}
	for range 2 {
		if out := copyLine("consume"); out != "hello\n" {
			t.Errorf("consume printed %q", out)
		}
	}
}

// startInShell starts `weida dev` by a shell line and returns what it has printed once it is ready. When the test
// ends, its process group is interrupted as by Ctrl-C.
func startInShell(t *testing.T, line, outputFile string) (output string) {
	t.Helper()
	file, err := os.Create(outputFile)
	must(t, err)
	defer file.Close()
	cmd, exited := exec.Command("sh", "-c", "exec "+line), make(chan struct{})
	cmd.Dir, cmd.Stdout, cmd.Stderr = moduleRoot, file, file
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(t, cmd.Start())
	var waitErr error
	go func() {
		waitErr = cmd.Wait()
		close(exited)
	}()
	t.Cleanup(func() {
		for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
			if err := syscall.Kill(-cmd.Process.Pid, signal); err != nil {
				return // it has ended already
			}
			select {
			case <-exited:
				return
			case <-time.After(waitMax):
				t.Errorf("%s did not end after signal %d", line, signal)
			}
		}
	})
	// The bound allows for compiling with an empty build cache.
	for timeout := time.After(5 * waitMax); !strings.Contains(output, "Ctrl-C stops"); {
		select {
		case <-exited:
			data, _ := os.ReadFile(outputFile)
			t.Fatalf("%s ended: %v\n%s", line, waitErr, data)
		case <-timeout:
			t.Fatalf("%s is not ready:\n%s", line, output)
		case <-time.After(50 * time.Millisecond):
		}
		data, err := os.ReadFile(outputFile)
		must(t, err)
		output = string(data)
	}
	return output
}
