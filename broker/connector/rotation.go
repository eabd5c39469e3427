package connector

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"io/fs"

	"github.com/zeebo/xxh3"

	"weida/fsync"
)

// This file detects that another program has renamed, removed, replaced or truncated a connector's file. The checks
// compare content, because truncation keeps the inode and a write after the new end restores the size.

// errRotated ends a sink's attempt. The next attempt opens the file that has the name and receives the messages again.
var errRotated = errors.New("connector: the sink's file was renamed, removed, replaced or truncated; the messages " +
	"that were being written stay in the queue")

// verifyRecords returns errRotated unless the file at path holds what the state describes, followed by the records.
func verifyRecords(files fsync.FS, path string, st *state, records []record) (err error) {
	f, err := files.Open(path, fsync.ReadOnly)
	if errors.Is(err, fs.ErrNotExist) {
		return errRotated
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var changed *ChangedError
	if err := st.checkFile(path, f); errors.As(err, &changed) {
		return errRotated
	} else if err != nil {
		return err
	}
	if hole, err := holeBefore(f, st.End); err != nil {
		return err
	} else if hole {
		return errRotated
	}
	length := records[len(records)-1].end - st.End
	r := bufio.NewReaderSize(io.NewSectionReader(f, st.End, length), int(min(length, pieceMax)))
	digest, buf, pos := xxh3.New(), make([]byte, min(length, pieceMax)), st.End
	for _, rec := range records {
		digest.Reset()
		n, err := io.CopyBuffer(digest, io.LimitReader(r, rec.end-pos), buf)
		if err != nil {
			return err
		}
		if pos += n; pos != rec.end || digest.Sum64() != rec.digest {
			return errRotated
		}
	}
	return nil
}

// holeBefore reports whether a sink's file has a zero where a record ended with a newline. The file was then truncated,
// and a later write at the old end has left a hole.
func holeBefore(f fsync.File, end int64) (bool, error) {
	if end == 0 {
		return false, nil
	}
	b, err := byteBefore(f, end)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return err == nil && b == 0, err
}

func byteBefore(f fsync.File, end int64) (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(io.NewSectionReader(f, end-1, 1), b[:])
	return b[0], err
}

// tail is the last bytes that a source has read from its file.
type tail struct {
	path  string
	end   int64
	bytes []byte
}

// check returns a *ChangedError if the file no longer has these bytes.
func (t *tail) check(f fsync.File) error {
	now := make([]byte, len(t.bytes))
	n, err := f.ReadAt(now, t.end-int64(len(now)))
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if !bytes.Equal(now[:n], t.bytes) {
		return &ChangedError{t.path, "was truncated or rewritten while it was read"}
	}
	return nil
}

// tailReader reads a source's file in sequence. It returns data only if the bytes read before are still there.
type tailReader struct {
	f    fsync.File
	tail *tail
}

// newTailReader returns a reader that starts at pos. It sets t to the bytes before pos.
func newTailReader(f fsync.File, pos int64, t *tail) (tailReader, error) {
	before := make([]byte, min(pos, anchorMax))
	_, err := f.ReadAt(before, pos-int64(len(before)))
	if errors.Is(err, io.EOF) {
		err = &ChangedError{t.path, "was truncated while it was read"}
	}
	if err != nil {
		return tailReader{}, err
	}
	t.end, t.bytes = pos, before
	return tailReader{f, t}, nil
}

func (r tailReader) Read(p []byte) (int, error) {
	t := r.tail
	n, err := r.f.ReadAt(p, t.end)
	if changed := t.check(r.f); changed != nil {
		return 0, changed
	}
	t.end += int64(n)
	t.bytes = append(t.bytes, p[max(0, n-anchorMax):n]...)
	t.bytes = t.bytes[max(0, len(t.bytes)-anchorMax):]
	return n, err
}
