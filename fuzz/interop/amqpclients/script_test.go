//go:build system

package amqpclients

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
	"time"
)

// program returns the command of a client. Its environment has nothing of the caller's that could name another broker.
// The end of ctx kills the client with its children.
func program(ctx context.Context, env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8"}, env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

var passedLine = regexp.MustCompile(`(?m)^passed \w+$`)

// checkScript runs a Python script of testdata, which prints a line for each of its checks.
func checkScript(t *testing.T, url string, checks int, script string, env ...string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*hang)
	defer cancel()
	env = append(env, "AMQP_URL="+url, "PYTHONDONTWRITEBYTECODE=1")
	out, err := program(ctx, env, "python3", "testdata/"+script).CombinedOutput()
	passed := len(passedLine.FindAll(out, -1))
	t.Logf("%d of %d checks passed", passed, checks)
	if err != nil || passed != checks {
		t.Errorf("%s: %v\n%s", script, err, out)
	}
}
