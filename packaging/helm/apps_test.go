//go:build full

package helm_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"weida/fuzz/testbed/kube"
)

// appsPatience bounds each wait for the applications.
const appsPatience = 3 * time.Minute

// apps are a Celery worker, and a producer that sends about 20 numbered tasks a second. Both are in testdata/tasks.py.
type apps struct {
	dir              string // has the files "confirmed" and "done"
	worker, producer *appProcess
}

// startApps starts the applications in the cluster's network. They end with the test. For an amqp URL, caFile is empty.
// The login must be allowed to declare queues and exchanges.
func startApps(t *testing.T, c *kube.Cluster, url, caFile string) *apps {
	t.Helper()
	python := os.Getenv("WEIDA_AMQP_PYTHON")
	if python == "" {
		t.Fatal("Celery is not installed; .ci/install kubernetes sets WEIDA_AMQP_PYTHON")
	}
	testdata, err := filepath.Abs("testdata")
	must(t, err)
	a := &apps{dir: t.TempDir()}
	for _, name := range []string{"confirmed", "done"} {
		must(t, os.WriteFile(filepath.Join(a.dir, name), nil, 0o600))
	}
	start := func(name string, args ...string) *appProcess {
		p := &appProcess{name: name, log: filepath.Join(a.dir, name+".log"), command: func() *exec.Cmd {
			cmd := c.Command(python, append([]string{"-B", "-m"}, args...)...)
			cmd.Dir, cmd.Env = a.dir, append(os.Environ(), "PYTHONPATH="+testdata, "AMQP_URL="+url, "AMQP_CA="+caFile)
			return cmd
		}}
		p.resume(t)
		t.Cleanup(func() { p.end(t) })
		return p
	}
	a.worker = start("worker", "celery", "-A", "tasks", "worker")
	a.producer = start("producer", "tasks")
	return a
}

// progress waits until ten further tasks were confirmed, and the last of them was done. While the worker is paused, it
// waits only for the confirms.
func (a *apps) progress(t *testing.T) {
	t.Helper()
	number := len(a.confirmGaps(t)) + 10
	if !a.await(t, func() bool { return len(a.confirmGaps(t)) >= number }) {
		t.Fatalf("the task %d was not confirmed within %v", number, appsPatience)
	}
	if !a.await(t, func() bool { return a.worker.paused() || a.runs(t)[number] > 0 }) {
		t.Fatalf("the task %d was not done within %v", number, appsPatience)
	}
}

// check waits until each task that is confirmed by now was done.
func (a *apps) check(t *testing.T) {
	t.Helper()
	gaps := a.confirmGaps(t)
	if len(gaps) == 0 {
		t.Fatal("no task was confirmed")
	}
	var lost []int
	var repeats int
	complete := a.await(t, func() bool {
		runs := a.runs(t)
		lost, repeats = nil, 0
		for number := 1; number <= len(gaps); number++ {
			if runs[number] == 0 {
				lost = append(lost, number)
			}
			repeats += max(0, runs[number]-1)
		}
		return len(lost) == 0
	})
	if !complete {
		t.Fatalf("%d of %d confirmed tasks were not done, among them %v", len(lost), len(gaps), lost[:min(20, len(lost))])
	}
	t.Logf("%d tasks were confirmed and done, with %d repeats; the longest time without a confirm was %.1f s",
		len(gaps), repeats, slices.Max(gaps))
}

// await reports whether the condition holds in time. An application that exits by itself fails the test.
func (a *apps) await(t *testing.T, condition func() bool) bool {
	t.Helper()
	for end := time.Now().Add(appsPatience); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		a.worker.checkAlive(t)
		a.producer.checkAlive(t)
		if condition() {
			return true
		}
	}
	return false
}

// confirmGaps returns the seconds before each confirm, without the producer's pauses. The first task has the number 1.
func (a *apps) confirmGaps(t *testing.T) (gaps []float64) {
	t.Helper()
	for _, line := range wholeLines(t, filepath.Join(a.dir, "confirmed")) {
		_, seconds, _ := strings.Cut(line, " ")
		gap, err := strconv.ParseFloat(seconds, 64)
		must(t, err)
		gaps = append(gaps, gap)
	}
	return gaps
}

// runs returns how often the task of each number was done.
func (a *apps) runs(t *testing.T) map[int]int {
	t.Helper()
	runs := make(map[int]int)
	for _, line := range wholeLines(t, filepath.Join(a.dir, "done")) {
		number, err := strconv.Atoi(line)
		must(t, err)
		runs[number]++
	}
	return runs
}

// wholeLines returns the lines of a file that another process appends to.
func wholeLines(t *testing.T, path string) []string {
	t.Helper()
	lines := strings.Split(readFile(t, path), "\n")
	return lines[:len(lines)-1]
}

// appProcess is the worker or the producer.
type appProcess struct {
	name, log string
	command   func() *exec.Cmd
	cmd       *exec.Cmd     // nil during a pause
	exited    chan struct{} // is closed when cmd has exited
}

func (p *appProcess) paused() bool { return p.cmd == nil }

// pause ends the process with SIGTERM, so it holds no connection and no task. A worker finishes its tasks first.
func (p *appProcess) pause(t *testing.T) {
	t.Helper()
	p.checkAlive(t)
	must(t, kube.Signal(p.cmd, syscall.SIGTERM))
	select {
	case <-p.exited:
		p.cmd = nil
	case <-time.After(appsPatience):
		t.Fatalf("the %s did not stop within %v", p.name, appsPatience)
	}
}

// resume starts a new process. A producer goes on after its last confirmed number.
func (p *appProcess) resume(t *testing.T) {
	t.Helper()
	if !p.paused() {
		t.Fatalf("the %s is not paused", p.name)
	}
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(t, err)
	defer log.Close()
	cmd, exited := p.command(), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	go func() {
		_ = cmd.Wait() // checkAlive reports the status
		close(exited)
	}()
	p.cmd, p.exited = cmd, exited
}

func (p *appProcess) checkAlive(t *testing.T) {
	t.Helper()
	select {
	case <-p.exited:
		if !p.paused() {
			t.Fatalf("the %s has exited: %v", p.name, p.cmd.ProcessState)
		}
	default:
	}
}

// end kills the process, and prints the end of its log if the test has failed.
func (p *appProcess) end(t *testing.T) {
	if !p.paused() {
		_ = p.cmd.Process.Kill() // it may have exited
		<-p.exited
	}
	if t.Failed() {
		lines := wholeLines(t, p.log)
		t.Logf("the %s:\n%s", p.name, strings.Join(lines[max(0, len(lines)-40):], "\n"))
	}
}
