package format

import (
	"errors"
	"fmt"
	"path/filepath"

	"weida/fsync"
)

// replaceFile atomically replaces dir/name with data: it writes a temporary file, flushes it, renames it and flushes
// the directory. It blocks on flush rounds.
//
// After an error that is not Harmless, a restart may find the old or the new content. The caller must not act on either
// until then.
func replaceFile(fs fsync.FS, fl *fsync.Flusher, dir, name string, data []byte) error {
	tmp := filepath.Join(dir, name+TmpSuffix)
	if err := RemoveIfExists(fs, tmp); err != nil {
		return err
	}
	if err := writeFlushed(fs, fl, tmp, data); err != nil {
		if Harmless(err) {
			// The partial file would occupy the space that the retry needs.
			err = errors.Join(err, RemoveIfExists(fs, tmp))
		}
		return err
	}
	return RenameFlushed(fs, fl, dir, name+TmpSuffix, name)
}

// RenameFlushed renames a file or directory within dir and flushes dir. Any error after the rename is ErrUncertain.
func RenameFlushed(fs fsync.FS, fl *fsync.Flusher, dir, from, to string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	if err := fs.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
		return JoinClose(err, d)
	}
	if err := JoinClose(Flush(fl, dir, d), d); err != nil {
		return fmt.Errorf("%w: %w", ErrUncertain, err)
	}
	return nil
}

// writeFlushed creates a file with data and flushes it. It does not flush the directory.
func writeFlushed(fs fsync.FS, fl *fsync.Flusher, name string, data []byte) error {
	f, err := fs.Create(name)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, 0); err == nil {
		err = Flush(fl, name, f)
	}
	return errors.Join(err, f.Close())
}

// Flush makes syncers durable in a flush round. Every error except fsync.ErrClosed is fsync.ErrPoisoned, even a full
// disk, because the writes since the last flush may be lost.
func Flush(fl *fsync.Flusher, name string, s ...fsync.Syncer) error {
	err := fl.Flush(name, s...)
	if err == nil || errors.Is(err, fsync.ErrPoisoned) || errors.Is(err, fsync.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w: %w", fsync.ErrPoisoned, err)
}

// FlushDir makes the entries of dir durable in a flush round.
func FlushDir(fs fsync.FS, fl *fsync.Flusher, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(Flush(fl, dir, d), d.Close())
}

// SyncDirs flushes directories one by one, without a flush round. It is for start-up and shutdown.
func SyncDirs(fs fsync.FS, dirs ...string) error {
	for _, dir := range dirs {
		d, err := fs.OpenDir(dir)
		if err != nil {
			return err
		}
		if err := JoinClose(d.Sync(), d); err != nil {
			return err
		}
	}
	return nil
}

// RemoveIfExists removes a file. A missing file is not an error.
func RemoveIfExists(fs fsync.FS, name string) error {
	if err := fs.Remove(name); err != nil && !IsAbsent(err) {
		return err
	}
	return nil
}
