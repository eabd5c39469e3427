package dormant

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	"weida/broker/internal/datadir"
	"weida/fsync"
	"weida/internal/host/slowlock"
)

// FileName is the file of the summaries, in the data directory. Each line has a checksum, a queue's uid and a summary.
// A later line replaces an earlier one. The file is not flushed, and a damaged line is ignored.
const FileName = "idle-queues"

// spareLines is how many replaced lines the file may have beyond one for each queue.
const spareLines = 1000

// File reads and writes the summaries. Any goroutine may call it.
type File struct {
	Dir datadir.Dir

	mu    slowlock.Mutex
	lines int // guarded by mu
}

// Load returns the summaries by the uids of their queues.
func (f *File) Load() (map[uint64]*Summary, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := make(map[uint64]int) // line numbers; decoding a replaced line costs more than reading the file twice
	if err := f.read(func(uid uint64, _ []byte) { last[uid] = f.lines }); err != nil {
		return nil, err
	}
	summaries := make(map[uint64]*Summary, len(last))
	err := f.read(func(uid uint64, text []byte) {
		if last[uid] != f.lines {
			return
		}
		if s := new(Summary); json.Unmarshal(text, s) == nil {
			s.FixedAt = s.At // the two clocks agree at the start
			summaries[uid] = s
		}
	})
	return summaries, err
}

// read yields the intact lines in their order. The file has a kilobyte for each replica, so it is not read at once.
// A text is valid only until yield returns.
func (f *File) read(yield func(uid uint64, text []byte)) error {
	f.lines = 0
	file, err := f.Dir.FS.Open(filepath.Join(f.Dir.Path, FileName), fsync.ReadOnly)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	lines := bufio.NewScanner(io.NewSectionReader(file, 0, math.MaxInt64))
	lines.Buffer(make([]byte, 1<<20), math.MaxInt)
	lines.Split(wholeLine)
	for lines.Scan() {
		f.lines++
		if uid, text, ok := parseLine(lines.Bytes()); ok {
			yield(uid, text)
		}
	}
	return errors.Join(lines.Err(), file.Close())
}

// wholeLine is a bufio.SplitFunc that keeps the newline. It drops a last line that has none.
func wholeLine(data []byte, _ bool) (int, []byte, error) {
	if n := bytes.IndexByte(data, '\n') + 1; n > 0 {
		return n, data[:n], nil
	}
	return 0, nil, nil
}

func appendLine(b []byte, uid uint64, text []byte) []byte {
	checked := fmt.Appendf(nil, "%d %s\n", uid, text)
	return fmt.Appendf(b, "%016x %s", xxh3.Hash(checked), checked)
}

func parseLine(line []byte) (uid uint64, text []byte, ok bool) {
	sum, checked, _ := bytes.Cut(line, []byte(" "))
	number, text, _ := bytes.Cut(checked, []byte(" "))
	uid, err := strconv.ParseUint(string(number), 10, 64)
	return uid, text, err == nil && string(sum) == fmt.Sprintf("%016x", xxh3.Hash(checked))
}

// Add appends summaries.
func (f *File) Add(summaries []*Summary) error {
	if len(summaries) == 0 {
		return nil
	}
	data := []byte("\n") // ends a line that a crash has torn
	for _, s := range summaries {
		text, err := json.Marshal(s)
		if err != nil {
			return err
		}
		data = appendLine(data, s.Group.ID, text)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lines += 1 + len(summaries)
	path := filepath.Join(f.Dir.Path, FileName)
	file, err := f.Dir.FS.Open(path, fsync.ReadWrite)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = f.Dir.FS.Create(path)
	}
	if err != nil {
		return err
	}
	size, err := file.Size()
	if err == nil {
		_, err = file.WriteAt(data, size)
	}
	return errors.Join(err, file.Close())
}

// Compact removes the replaced lines and those of queues that no longer exist, if there are many for a node with so
// many replicas.
func (f *File) Compact(replicas int, exists func(uid uint64) bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lines <= 2*replicas+spareLines {
		return nil
	}
	lines := make(map[uint64][]byte)
	// What cannot be read is left out.
	_ = f.read(func(uid uint64, text []byte) { lines[uid] = appendLine(nil, uid, bytes.TrimSpace(text)) })
	maps.DeleteFunc(lines, func(uid uint64, _ []byte) bool { return !exists(uid) })
	err := f.Dir.Write(FileName, bytes.Join(slices.Collect(maps.Values(lines)), nil))
	if err == nil {
		f.lines = len(lines)
	}
	return err
}
