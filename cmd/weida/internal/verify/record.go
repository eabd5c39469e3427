package verify

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"weida/cmd/weida/internal/durable"
	"weida/workload/checker"
)

// A record has one JSON object in each line: an event of package checker, or a note.
//
// The lines are written in batches, and each batch is flushed before the next is written. A batch ends with a note that
// has its length and its checksum. An empty line follows the flush at once. A bad batch at the very end is thus one
// that a crash has torn, and nothing was sent that depends on it. Any other bad batch is damage.

// note is a line that is no event. It has one field.
type note struct {
	Plan  *plan     `json:"plan,omitempty"`
	Poll  *poll     `json:"poll,omitempty"`
	Batch *batchEnd `json:"batch,omitempty"`
	// Gone names a queue that the cluster has forgotten, although nobody has deleted it.
	Gone string `json:"gone,omitempty"`
	// Unreadable says why no audit of a queue will ever succeed.
	Unreadable *remark `json:"unreadable,omitempty"`
	// Refused has the first refusal of a queue's consumer.
	Refused *remark `json:"refused,omitempty"`
	// Taken counts the messages that have left a queue, also by the run's own settles.
	Taken *remark `json:"taken,omitempty"`
	// LoadEnd says that the clients only wait for their last answers from here on.
	LoadEnd bool `json:"loadEnd,omitempty"`
	End     bool `json:"end,omitempty"` // no later audit could change the verdict
}

// remark is a fact about a queue.
type remark struct {
	Queue string `json:"queue"`
	Text  string `json:"text,omitempty"`
	Count uint64 `json:"count,omitempty"`
}

// batchEnd describes the bytes before its line.
type batchEnd struct {
	Bytes    int    `json:"bytes"`
	Checksum uint32 `json:"crc32"`
}

// The starts of lines.
var (
	planStart  = []byte(`{"plan":`)
	batchStart = []byte(`{"batch":`)
	eventStart = []byte(`{"t":`)
)

// record appends to a record's file. It is safe for concurrent use.
type record struct {
	size atomic.Int64 // including the lines that wait

	mu      sync.Mutex
	waiting []byte // guarded by mu; the lines of the next batch

	writing sync.Mutex
	file    *os.File // guarded by writing
	afresh  bool     // guarded by writing; the file's next batch does not follow an empty line yet
	err     error    // guarded by writing; the first failure
}

func createRecord(path string) (*record, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("%s exists; nothing was changed; name a new file, or add --check to judge this one", path)
	} else if err != nil {
		return nil, fmt.Errorf("create the record: %w; nothing was changed", err)
	}
	durable.InUse(f) // takes the lock
	if err := durable.SyncPath(filepath.Dir(path)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &record{file: f}, nil
}

// contents is what a check needs to know about a record before it goes on.
type contents struct {
	plan  *plan
	ended bool
}

// openRecord checks a record, and opens it for more lines. It cuts a torn batch off. It returns no record to write to
// if that has its end.
func openRecord(path string) (_ *record, found contents, _ error) {
	if _, err := readRecord(path, found.note, nil); err != nil || found.ended {
		return nil, found, err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, found, fmt.Errorf("the check adds to the record: %w; nothing was checked", err)
	}
	if durable.InUse(f) {
		return nil, found, errors.Join(fmt.Errorf("the run of %s still goes on; nothing was checked", path), f.Close())
	}
	end, err := readRecord(path, found.note, nil) // the run may have gone on until the lock was free
	if err == nil {
		err = f.Truncate(end)
	}
	if err == nil {
		_, err = f.Seek(end, io.SeekStart)
	}
	if err != nil {
		return nil, found, errors.Join(err, f.Close())
	}
	return &record{file: f, afresh: true}, found, nil
}

func (c *contents) note(n *note) {
	c.plan = cmp.Or(c.plan, n.Plan)
	c.ended = c.ended || n.End
}

func (r *record) addEvent(l *checker.Line) { r.addLine([]byte(l.String())) }

func (r *record) add(n note) { r.addLine(encode(n)) }

func encode(n note) []byte {
	line, _ := json.Marshal(n) // a note has no value that JSON lacks
	return line
}

func (r *record) addLine(line []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = append(append(r.waiting, line...), '\n')
	r.size.Add(int64(len(line) + 1))
}

// sync makes all lines so far durable. After a failure, it always fails.
func (r *record) sync() error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.mu.Lock()
	batch := r.waiting
	r.waiting = nil
	r.mu.Unlock()
	if len(batch) == 0 || r.err != nil {
		return r.err
	}
	end := encode(note{Batch: &batchEnd{len(batch), crc32.ChecksumIEEE(batch)}})
	r.size.Add(int64(len(end) + 2))
	if err := r.write(append(append(batch, end...), '\n')); err != nil {
		r.err = fmt.Errorf("write the record: %w", err)
	}
	return r.err
}

func (r *record) write(batch []byte) error {
	if r.afresh {
		batch = append([]byte{'\n'}, batch...)
		r.afresh = false
	}
	if _, err := r.file.Write(batch); err != nil {
		return err
	}
	if err := durable.SyncFile(r.file); err != nil {
		return err
	}
	_, err := r.file.WriteString("\n")
	return err
}

// close releases the file. r may be nil.
func (r *record) close() {
	if r != nil {
		_ = r.file.Close() // sync has reported every failure that matters
	}
}

// readRecord passes on the lines of all whole batches, and returns where the last one ends. onEvent may be nil.
func readRecord(path string, onNote func(*note), onEvent func(checker.Event)) (end int64, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, fmt.Errorf("read the record: %w; nothing was checked", err)
	}
	defer func() { _ = f.Close() }() // it was only read
	in := bufio.NewReaderSize(f, 1<<16)
	if start, _ := in.Peek(len(planStart)); !bytes.Equal(start, planStart) {
		return 0, fmt.Errorf("%s does not begin as a record of `weida verify` does; nothing was checked", path)
	}
	end, err = eachBatch(in, func(batch []byte) error { return eachLine(batch, onNote, onEvent) })
	if err == nil && end == 0 {
		err = errors.New("it ends within its first lines")
	}
	if err != nil {
		return 0, fmt.Errorf("the record %s cannot be used: %w; nothing was checked", path, err)
	}
	return end, nil
}

// eachBatch calls use with the lines of each batch that matches its checksum.
func eachBatch(in *bufio.Reader, use func(batch []byte) error) (end int64, _ error) {
	var unchecked []byte
	for {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return end, nil
		} else if err != nil {
			return 0, err
		}
		var n note
		if !bytes.HasPrefix(line, batchStart) || json.Unmarshal(line, &n) != nil || n.Batch == nil {
			unchecked = append(unchecked, line...)
			continue
		}
		batch := unchecked[min(max(len(unchecked)-n.Batch.Bytes, 0), len(unchecked)):]
		whole := len(batch) == n.Batch.Bytes && crc32.ChecksumIEEE(batch) == n.Batch.Checksum
		_, errAfter := in.Peek(1)
		if !whole && errAfter != nil {
			return end, nil // it is torn
		}
		if !whole || len(unchecked)-len(batch) > len("\n") || (end > 0 && bytes.HasPrefix(batch, planStart)) {
			return 0, fmt.Errorf("it is damaged after byte %d", end)
		}
		if err := use(batch); err != nil {
			return 0, err
		}
		end += int64(len(unchecked) + len(line))
		unchecked = unchecked[:0]
	}
}

func eachLine(batch []byte, onNote func(*note), onEvent func(checker.Event)) error {
	for line := range bytes.Lines(batch) {
		if !bytes.HasPrefix(line, eventStart) {
			n := new(note)
			if err := json.Unmarshal(line, n); err != nil {
				return err
			}
			if n.Plan != nil && n.Plan.Format != recordFormat {
				return fmt.Errorf("it has the format %d, and this release reads %d", n.Plan.Format, recordFormat)
			}
			onNote(n)
		} else if onEvent != nil {
			l, err := checker.ParseLine(line)
			if err != nil {
				return err
			}
			onEvent(l.Event)
		}
	}
	return nil
}
