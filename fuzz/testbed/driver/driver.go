// Package driver lets a Go test use the Python and JavaScript clients. A driver is a process that reads commands as
// lines of JSON, runs each on its client, and writes the results. Its handlers ask the test what to do with each job.
package driver

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

// Form is one way to use a client package.
type Form string

// The forms.
const (
	Blocking Form = "blocking"
	Asyncio  Form = "asyncio"
	Node     Form = "node"
)

// The form Blocking in two kinds of program.
const (
	Gevent  Form = "gevent"  // gevent has replaced the threads and sockets
	Forking Form = "forking" // each handler starts and ends a pool of child processes
)

// Forms lists the three ways to use a package.
var Forms = []Form{Blocking, Asyncio, Node}

// Dir returns the path of the folder clients, for a test anywhere in the module.
func Dir(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, "clients")
		}
	}
	t.Fatalf("the test runs outside the module: %v", err)
	return ""
}

// PythonEnv returns the variables with which Python finds the package in the checkout, and shows every warning.
func PythonEnv(t testing.TB) []string { return pythonEnv(Dir(t)) }

func pythonEnv(dir string) []string {
	return []string{
		"PYTHONPATH=" + filepath.Join(dir, "python", "src"), "PYTHONDONTWRITEBYTECODE=1", "PYTHONWARNINGS=default",
	}
}

// command is a line of a driver's input.
type command struct {
	ID       int       `json:"id"`
	Op       string    `json:"op"`
	Client   int       `json:"client,omitzero"` // the id of its connect
	Target   any       `json:"target,omitzero"` // a string or a list
	Queue    string    `json:"queue,omitzero"`
	Exchange bool      `json:"exchange,omitzero"` // Queue names an exchange
	Messages []Message `json:"messages,omitzero"`
	Options  Options   `json:"options"`
	Signals  bool      `json:"signals,omitzero"`
	Number   int       `json:"number,omitzero"` // of a job, or the id of a work or a read
	Verdict  Verdict   `json:"verdict,omitzero"`
}

// call is a command that has no result yet.
type call struct {
	result chan Result
	handle Handler
}

// Driver is a running driver. Its methods are safe for concurrent use.
type Driver struct {
	cmd    *exec.Cmd
	log    string // the path of its standard error
	exited chan struct{}

	writing sync.Mutex
	input   io.WriteCloser // guarded by writing

	mu    sync.Mutex
	last  int           // guarded by mu; the latest id
	calls map[int]*call // guarded by mu; nil after the exit
}

// Start starts a driver, and kills it when the test ends. A failed test logs the end of its standard error.
func Start(t testing.TB, form Form) *Driver {
	t.Helper()
	return StartIn(t, Dir(t), form)
}

// StartIn is Start with the packages and drivers of another folder clients, such as that of a release.
func StartIn(t testing.TB, dir string, form Form) *Driver {
	t.Helper()
	cmd := exec.Command("python3", filepath.Join(dir, "python", "tests", "driver.py"), string(form))
	if form == Node {
		cmd = exec.Command("node", filepath.Join(dir, "js", "test", "driver.js"))
	}
	cmd.Env = append(cmd.Environ(), pythonEnv(dir)...)
	d := &Driver{cmd: cmd, log: filepath.Join(t.TempDir(), "log"), exited: make(chan struct{}), calls: map[int]*call{}}
	log, logErr := os.Create(d.log)
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	d.input, cmd.Stderr = input, log
	if err := errors.Join(logErr, inputErr, outputErr, cmd.Start(), log.Close()); err != nil {
		t.Fatal(err)
	}
	go d.read(output)
	t.Cleanup(func() {
		_ = d.Signal(syscall.SIGKILL) // it may have exited
		d.Wait()
		if t.Failed() {
			text := d.Log()
			t.Logf("the log of the driver %s ends with:\n%s", form, text[max(0, len(text)-2000):])
		}
	})
	return d
}

// Signal sends a signal to the process.
func (d *Driver) Signal(s os.Signal) error { return d.cmd.Process.Signal(s) }

// Wait waits until the process has exited, and says how it did.
func (d *Driver) Wait() string {
	<-d.exited
	return d.cmd.ProcessState.String()
}

// Log returns what the process has written to its standard error.
func (d *Driver) Log() string {
	b, err := os.ReadFile(d.log)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

func (d *Driver) read(output io.Reader) {
	defer close(d.exited)
	var err error
	for events := json.NewDecoder(output); err == nil; {
		var event struct {
			ID     int
			Result Result
			Job    *Job
		}
		if err = events.Decode(&event); err != nil {
			break
		}
		d.mu.Lock()
		c := d.calls[event.ID]
		if event.Job == nil {
			delete(d.calls, event.ID)
		}
		d.mu.Unlock()
		if event.Job == nil {
			c.result <- event.Result
		} else {
			go func() { d.start(command{Op: "finish", Number: event.Job.Number, Verdict: c.handle(*event.Job)}, nil) }()
		}
	}
	if !errors.Is(err, io.EOF) {
		_ = d.Signal(syscall.SIGKILL) // it may have exited
	}
	err = errors.Join(err, d.cmd.Wait())
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.calls {
		c.result <- Result{Error: Exited, Detail: err.Error()}
	}
	d.calls = nil
}

// start sends a command, and returns its id and the channel of its result.
func (d *Driver) start(c command, handle Handler) (int, <-chan Result) {
	result := make(chan Result, 1)
	d.mu.Lock()
	d.last++
	if c.ID = d.last; d.calls != nil {
		d.calls[c.ID] = &call{result, handle}
	} else {
		result <- Result{Error: Exited}
	}
	d.mu.Unlock()
	line, err := json.Marshal(c)
	if err != nil {
		panic(fmt.Sprintf("bug: driver: %v", err))
	}
	d.writing.Lock()
	defer d.writing.Unlock()
	_, _ = d.input.Write(append(line, '\n')) // if the process has exited, read ends the call
	return c.ID, result
}

func (d *Driver) do(c command) Result {
	_, result := d.start(c, nil)
	return <-result
}
