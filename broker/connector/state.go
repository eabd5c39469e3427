package connector

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/zeebo/xxh3"

	"weida/fsync"
)

// state is what a connector's state file checkFile, as JSON. It is replaced as a whole and flushed.
//
// For a source, the first Lines lines end at End and are all confirmed. The queue may know more, so End is only where
// the search starts. A source with startAt: end never sends the first Base lines, which end at BaseEnd.
//
// For a sink, the bytes before End are whole records and are flushed. No message is accepted before End covers it. Any
// bytes after End therefore belong to messages that will be delivered again, and may be truncated.
type state struct {
	Version int    `json:"version"`
	Base    uint64 `json:"base,omitempty"`
	BaseEnd int64  `json:"baseEnd,omitempty"`
	Lines   uint64 `json:"lines,omitempty"`
	End     int64  `json:"end"`
	// Anchor is the hexadecimal digest of up to anchorMax bytes before End. A file with other bytes there is a different
	// file.
	Anchor string `json:"anchor"`
}

const (
	stateVersion = 1
	stateMax     = 4 << 10
	anchorMax    = 4 << 10
)

// load reads the state file; nil if there is none.
func (c *file) load(at place) (*state, error) {
	path := filepath.Join(at.dir, at.state)
	b, err := fsync.ReadFile(c.o.Files, path, stateMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	st := new(state)
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	switch err := d.Decode(st); {
	case err != nil:
		return nil, &StateError{path, err}
	case st.Version != stateVersion:
		return nil, &StateError{path, fmt.Errorf("version %d is not known to this build, which has %d", st.Version,
			stateVersion)}
	case st.End < 0 || st.BaseEnd < 0 || st.BaseEnd > st.End || st.Base > st.Lines:
		return nil, &StateError{path, errors.New("its numbers contradict each other")}
	}
	return st, nil
}

// save records that the connector has reached the position end of its file f, and replaces the state file.
//
// check returns an error if f no longer has what the connector has read or written. It runs after the anchor is read.
// In the other order, a rewrite between the two would give the state the anchor of another file.
func (c *file) save(at place, f fsync.File, st *state, end int64, check func() error) error {
	sum, err := anchor(f, end)
	if err := cmp.Or(check(), err); err != nil {
		return err
	}
	st.Version = stateVersion
	st.End = end
	st.Anchor = sum
	b, err := json.Marshal(st)
	if err != nil {
		return err
	}
	return fsync.WriteFileAtomic(c.o.Files, at.dir, at.state, append(b, '\n'))
}

func (c *file) removeState(at place) error { return c.removeOwn(at, at.state) }

func (c *file) removeOwn(at place, name string) error {
	err := c.o.Files.Remove(filepath.Join(at.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// anchor is the digest of the bytes before end.
func anchor(f fsync.File, end int64) (string, error) {
	n := min(end, anchorMax)
	b := make([]byte, n)
	if got, err := f.ReadAt(b, end-n); got < len(b) {
		return "", err
	}
	sum := xxh3.Hash128(b).Bytes()
	return hex.EncodeToString(sum[:]), nil
}

// checkFile returns a *ChangedError unless f is the file that the state describes.
func (st *state) checkFile(path string, f fsync.File) error {
	size, err := f.Size()
	if err != nil || st.End == 0 {
		return err
	}
	if size < st.End {
		return &ChangedError{path, fmt.Sprintf("has %d bytes, and %d were read or written before", size, st.End)}
	}
	sum, err := anchor(f, st.End)
	if errors.Is(err, io.EOF) {
		return &ChangedError{path, "was truncated while it was checked"}
	}
	if err == nil && sum != st.Anchor {
		err = &ChangedError{path, fmt.Sprintf("has other bytes before position %d than were read or written there", st.End)}
	}
	return err
}
