//go:build full

package testbed

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"weida/internal/host/wait"
)

// A goroutine that ends while it is locked to its thread ends that thread.
func TestProcessOutlivesTheThreadThatLaunchedIt(t *testing.T) {
	var processes []*Process
	for range 3 { // the main thread would not end
		p := &Process{Args: []string{"sleep", "60"}, Log: filepath.Join(t.TempDir(), "log")}
		launched := make(chan error)
		go func() {
			runtime.LockOSThread()
			launched <- p.Launch()
		}()
		if err := <-launched; err != nil {
			t.Fatal(err)
		}
		processes = append(processes, p)
	}
	time.Sleep(100 * time.Millisecond)
	for _, p := range processes {
		if alive, err := p.Alive(), p.Kill(); !alive || err != nil {
			t.Error(errors.Join(errors.New("the process has ended with the thread"), err))
		}
	}
}

// The log is a pipe that is too small for the line, so the write waits for the test.
func TestProcessIsReadyOnlyWhenTheLogHasTheLine(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	in := &incarnation{log: w, readyText: []byte("ready"), ready: make(chan struct{})}
	line := "ready" + strings.Repeat(".", 4<<20) + "\n"
	written := make(chan error, 1)
	go func() {
		_, err := io.WriteString(in, line)
		written <- errors.Join(err, w.Close())
	}()
	if _, err := r.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if wait.Closed(in.ready) {
		t.Error("the process is ready, and the log lacks the line")
	}
	_, err = io.Copy(io.Discard, r)
	if err := errors.Join(err, <-written); err != nil || !wait.Closed(in.ready) {
		t.Errorf("the log has the line, and ready is %v: %v", wait.Closed(in.ready), err)
	}
}
