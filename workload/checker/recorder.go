package checker

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

var processStart = time.Now()

// Now returns the current time. It is the wall clock's at the start of the process, and then advances monotonically.
func Now() Time { return Time(processStart.UnixNano()) + Time(time.Since(processStart)) }

// suffix is the extension of history files.
const suffix = ".jsonl"

// Recorder records the events of one process, and checks them as they happen. It is safe for concurrent use.
type Recorder struct {
	dir, client string
	observe     func(*Line)
	refs        atomic.Uint64

	mu      sync.Mutex // guards the fields below
	checker *Checker
	file    *os.File
	w       *bufio.Writer
	line    []byte // reused buffer
	last    Time
	err     error // the first error of the file
}

// NewRecorder returns a recorder that adds each event to checker, passes it to observe, and writes it to the client's
// file in dir. checker and observe may be nil, and dir may be empty. It fails if the file exists.
func NewRecorder(dir, client string, checker *Checker, observe func(*Line)) (*Recorder, error) {
	r := &Recorder{dir: dir, client: client, checker: checker, observe: observe}
	if dir == "" {
		return r, nil
	}
	if err := r.create(); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *Recorder) create() error {
	err := os.MkdirAll(r.dir, 0o755)
	if err == nil {
		r.file, err = os.OpenFile(filepath.Join(r.dir, r.client+suffix), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	}
	if err != nil {
		return fmt.Errorf("history: create the file of %s: %w", r.client, err)
	}
	r.w = bufio.NewWriterSize(r.file, 1<<16)
	return nil
}

// Ref returns a number that it has not returned before, for a call's reference.
func (r *Recorder) Ref() uint64 { return r.refs.Add(1) }

// Note records an event at the current time. Record a call before making it, and a result after receiving it.
func (r *Recorder) Note(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = max(Now(), r.last+1)
	l := &Line{T: r.last, Client: r.client, Event: e}
	if r.checker != nil {
		r.checker.Add(l)
	}
	if r.observe != nil {
		r.observe(l)
	}
	if r.file != nil && r.err == nil {
		if r.line, r.err = appendLine(r.line[:0], l); r.err == nil {
			_, r.err = r.w.Write(r.line)
		}
	}
}

// Fault records the start of a fault, and returns the function that records its end.
func (r *Recorder) Fault(kind FaultKind, detail string, nodes ...string) (done func()) {
	ref := r.Ref()
	r.Note(&Fault{Ref: ref, Fault: kind, Nodes: nodes, Detail: detail})
	return func() { r.Note(&FaultDone{Ref: ref}) }
}

// WithChecker calls f while no event is recorded.
func (r *Recorder) WithChecker(f func(*Checker)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.checker)
}

// Counted returns the checker's counts so far. The caller must not use the map in it.
func (r *Recorder) Counted() (n Counted) {
	r.WithChecker(func(c *Checker) { n = c.Counted() })
	return n
}

// Broken returns the number of violations so far.
func (r *Recorder) Broken() (n int) {
	r.WithChecker(func(c *Checker) { n = c.Broken() })
	return n
}

// Rotate starts a new file. The directory with the events so far gets the suffix ".before" and replaces an older one.
func (r *Recorder) Rotate() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.flush(), r.file.Close(), os.RemoveAll(r.dir+".before"), os.Rename(r.dir, r.dir+".before"),
		r.create())
}

// Flush writes the buffered events to the file. It returns the first error of any write.
func (r *Recorder) Flush() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.flush()
}

func (r *Recorder) flush() error {
	if r.err == nil {
		r.err = r.w.Flush()
	}
	if r.err != nil {
		return fmt.Errorf("history: write the file of %s: %w; the history is incomplete", r.client, r.err)
	}
	return nil
}

// Close flushes and closes the file.
func (r *Recorder) Close() error { return errors.Join(r.Flush(), r.file.Close()) }
