//go:build full

package packaging_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// hangTimeout only catches hangs.
const hangTimeout = 3 * time.Minute

// nodeAddresses are those of the operations page.
var nodeAddresses = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}

// host is a network namespace and a mount namespace. They end with the test.
type host struct {
	pid int // of a process that keeps the namespaces
	dir string
	env []string
}

// newNetwork returns a workstation and a host for each of nodeAddresses. They can reach only each other. Packages that
// are installed on the workstation leave this machine unchanged.
func newNetwork(t *testing.T) (workstation *host, nodes []*host) {
	t.Helper()
	workstation = newHost(t)
	workstation.run(t, testdata(t, "workstation")+" "+t.TempDir())
	workstation.run(t, "ip link add lan up type bridge && ip address add 10.0.0.100/24 dev lan")
	for i, address := range nodeAddresses {
		h := newHost(t)
		workstation.run(t, fmt.Sprintf("ip link add port%d up master lan type veth peer name eth0 netns %d", i, h.pid))
		h.run(t, "ip address add "+address+"/24 dev eth0 && ip link set eth0 up")
		nodes = append(nodes, h)
	}
	return workstation, nodes
}

func newHost(t *testing.T) *host {
	t.Helper()
	keeper := exec.Command("sleep", "infinity")
	keeper.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS}
	dir := t.TempDir()
	start(t, keeper)
	h := &host{pid: keeper.Process.Pid, dir: dir, env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}}
	h.run(t, "ip link set lo up")
	return h
}

// start runs a process until stop is called or the test ends. A failed test shows its output.
func start(t *testing.T, cmd *exec.Cmd) (stop func()) {
	t.Helper()
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	must(t, cmd.Start())
	stop = func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()         // it was killed
	}
	t.Cleanup(func() {
		stop()
		if t.Failed() && out.Len() > 0 {
			t.Logf("%v:\n%s", cmd.Args, &out)
		}
	})
	return stop
}

// command returns a command that runs on the host.
func (h *host) command(ctx context.Context, args ...string) *exec.Cmd {
	enter := []string{"--target", strconv.Itoa(h.pid), "--net", "--mount", "env", "--chdir", h.dir}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, args...)...)
	cmd.Env, cmd.WaitDelay = h.env, time.Second
	return cmd
}

// try runs a shell script, and returns its standard output without the last line end.
func (h *host) try(t *testing.T, script string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := h.command(ctx, "sh", "-ec", script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSuffix(string(out), "\n"), err
}

// run is try for a script that has to succeed.
func (h *host) run(t *testing.T, script string) string {
	t.Helper()
	out, err := h.try(t, script)
	must(t, err)
	return out
}

// expect runs a script whose output has to be want.
func (h *host) expect(t *testing.T, script, want string) {
	t.Helper()
	if got := h.run(t, script); got != want {
		t.Fatalf("%s printed %q, want %q", script, got, want)
	}
}

// get fetches a URL from the host's network. Any status but 200 is an error.
func (h *host) get(url string) (string, error) {
	client := http.Client{Transport: &http.Transport{DialContext: h.dial, DisableKeepAlives: true}, Timeout: hangTimeout}
	answer, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, answer.Status, body)
	}
	return string(body), err
}

// dial connects to a numeric address. A socket stays in the namespace of the thread that created it.
func (h *host) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer own.Close()
	other, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", h.pid))
	if err != nil {
		return nil, err
	}
	defer other.Close()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Setns(int(other.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	conn, err = new(net.Dialer).DialContext(ctx, network, address)
	return conn, errors.Join(err, unix.Setns(int(own.Fd()), unix.CLONE_NEWNET))
}

// eventually calls f until it succeeds.
func eventually(t *testing.T, f func() error) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Since(began) > hangTimeout {
			t.Fatal(err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testdata(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("testdata", name))
	must(t, err)
	return path
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

// writeFile writes a file and its directories, which everyone may read.
func writeFile(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(text), mode))
}
