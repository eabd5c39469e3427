package format

import (
	"errors"
	"io"
	iofs "io/fs"

	"weida/fsync"
	"weida/segment"
)

// ErrUncertain marks an error that occurred after a rename, so that a restart may find either name.
var ErrUncertain = errors.New("the change may or may not survive a restart")

// Harmless reports whether err is only a full disk or a shortage of descriptors or memory. At an open or a write, such
// an error leaves the disk in a known state. At a flush it does not, and Flush marks it as fsync.ErrPoisoned.
func Harmless(err error) bool {
	lack := errors.Is(err, fsync.ErrDiskFull) || fsync.IsShortage(err)
	return lack && !errors.Is(err, fsync.ErrPoisoned) && !errors.Is(err, ErrUncertain)
}

// IsAbsent reports whether err says that a name does not exist.
func IsAbsent(err error) bool { return errors.Is(err, iofs.ErrNotExist) }

// IsCorrupt reports whether err is a *segment.CorruptError.
func IsCorrupt(err error) bool {
	_, ok := errors.AsType[*segment.CorruptError](err)
	return ok
}

// IsVersion reports whether err is a *segment.VersionError.
func IsVersion(err error) bool {
	_, ok := errors.AsType[*segment.VersionError](err)
	return ok
}

// WithPath fills in the file name in an error of package segment, which does not know it.
func WithPath(err error, path string) error {
	if c, ok := errors.AsType[*segment.CorruptError](err); ok && c.Path == "" {
		c.Path = path
	}
	if v, ok := errors.AsType[*segment.VersionError](err); ok && v.Path == "" {
		v.Path = path
	}
	return err
}

// CorruptAt returns an error for damage at byte pos of a file.
func CorruptAt(path string, g segment.GroupID, pos int64, cause string) error {
	return &segment.CorruptError{Path: path, Group: g, At: segment.Position{Pos: pos}, Cause: cause}
}

// JoinClose closes c and joins its error to err.
func JoinClose(err error, c io.Closer) error { return errors.Join(err, c.Close()) }
