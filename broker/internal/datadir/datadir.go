// Package datadir reads and writes the small files that a node keeps in its data directory beside the store.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"weida/fsync"
	"weida/segment"
)

// fileMax bounds how many bytes are read of one file. A node writes far less.
const fileMax = 64 << 20

// Dir is a node's data directory.
type Dir struct {
	FS   fsync.FS
	Path string
	Log  *slog.Logger
}

// Group returns the directory of a group's log.
func (d Dir) Group(id uint64) string { return filepath.Join(d.Path, "groups", fmt.Sprint(id)) }

// Read returns the content of a file. The result is nil only if the file does not exist.
func (d Dir) Read(name string) ([]byte, error) {
	path := filepath.Join(d.Path, name)
	data, err := fsync.ReadFile(d.FS, path, fileMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, fsync.ErrTooLarge):
		return nil, fmt.Errorf("%s was not written by a node: %w; the node did not start and nothing was changed; "+
			"restore the file from a backup, or let the node join again with an empty directory", path, err)
	case err == nil && data == nil:
		data = []byte{}
	}
	return data, err
}

// Write replaces a file atomically and durably.
func (d Dir) Write(name string, data []byte) error {
	return fsync.WriteFileAtomic(d.FS, d.Path, name, data)
}

// KeepDamaged logs that a file is damaged and what the node does about it. It writes a copy beside the file, which the
// next start moves to quarantine/.
//
// The file itself stays until Write replaces it. After a crash in between it must be found damaged again: a missing
// file would mean that it never existed.
func (d Dir) KeepDamaged(name string, data []byte, action string) error {
	path := filepath.Join(d.Path, name)
	d.Log.Error("file damaged", "file", path, "doing", action+"; the damaged content is kept as "+path+".damaged")
	return d.Write(name+".damaged", data)
}

// Seal appends the digest of data to it.
func Seal(data []byte) []byte {
	digest := segment.DigestOf(data)
	return append(data, digest[:]...)
}

// Unseal checks and removes the digest that Seal appended.
func Unseal(sealed []byte) (data []byte, ok bool) {
	n := len(sealed) - len(segment.Digest{})
	if n <= 0 || segment.DigestOf(sealed[:n]) != segment.Digest(sealed[n:]) {
		return nil, false
	}
	return sealed[:n], true
}
