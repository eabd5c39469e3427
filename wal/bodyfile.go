package wal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// A large body is stored in a framed file of its own, <term>-<seq>.body. The file counts only once an entry names it.
// The file and its directory are flushed before that entry counts as flushed.

// bodyBytesMax bounds a body, so that no size overflows. The broker's own limit is far below.
const bodyBytesMax = 1 << 50

// BodyMismatchError says that a body differs from the announced length or digest. Its file has been removed.
type BodyMismatchError struct {
	Ref       segment.BodyRef
	Announced int64 // bytes
	Got       int64 // bytes received; may exceed Announced
	Want      segment.Digest
	Have      segment.Digest // of the bytes received; zero if the length is wrong
}

func (e *BodyMismatchError) Error() string {
	if e.Got != e.Announced {
		return fmt.Sprintf("wal: body %v: received %d bytes, expected %d; nothing of it is stored; send it again",
			e.Ref, e.Got, e.Announced)
	}
	return fmt.Sprintf("wal: body %v: received digest %x, expected %x; nothing of it is stored; send it again",
		e.Ref, e.Have, e.Want)
}

// BodyFile writes a large body. Call Write until the announced length is reached, then Finish, then pass it to
// Log.Append. Abort may be called at any time before that. After an error the file is removed, and every call except
// Abort returns that error. A BodyFile holds at most one frame and one record in memory, and is not safe for concurrent
// use.
type BodyFile struct {
	ref    segment.BodyRef
	length int64
	got    int64
	w      *format.FramedWriter
	digest segment.Digest
	state  bodyState
	err    error
	// replaces is set if the file is to replace a damaged one. Finish then flushes the file with it.
	replaces *fsync.Flusher
}

type bodyState uint8

const (
	bodyWriting bodyState = iota
	bodyFinished
	bodyGone
)

// createBody creates the file of a body of n bytes. If the file exists, it is left alone and the error is fs.ErrExist.
// On fsync.ErrDiskFull no file remains.
func createBody(fs fsync.FS, fl *fsync.Flusher, dir string, g segment.GroupID, ref segment.BodyRef, n int64,
	rand io.Reader,
) (*BodyFile, error) {
	return createBodyAs(fs, fl, filepath.Join(dir, format.BodyName(ref)), g, ref, n, rand)
}

func createBodyAs(fs fsync.FS, fl *fsync.Flusher, path string, g segment.GroupID, ref segment.BodyRef, n int64,
	rand io.Reader,
) (*BodyFile, error) {
	if n < 0 {
		panic("bug: wal: body of negative length")
	}
	if n > bodyBytesMax {
		return nil, fmt.Errorf("wal: create body %v of %d bytes: %w", ref, n, fsync.ErrTooLarge)
	}
	salt, err := segment.NewSalt(rand)
	if err != nil {
		return nil, fmt.Errorf("wal: create body %v: %w", ref, err)
	}
	seed := segment.File{Group: g, Salt: salt}
	w, err := format.CreateFramed(fs, fl, path, seed, format.BodyHead(ref, n), format.FramedSize(n))
	if err != nil {
		return nil, fmt.Errorf("wal: create body %v: %w", ref, err)
	}
	return &BodyFile{ref: ref, length: n, w: w}, nil
}

// Ref names the body.
func (b *BodyFile) Ref() segment.BodyRef { return b.ref }

// Length is the announced length in bytes.
func (b *BodyFile) Length() int64 { return b.length }

// Digest is the digest of the whole body. It is zero until Finish succeeds.
func (b *BodyFile) Digest() segment.Digest { return b.digest }

// Account reports the file's disk usage to took, on the caller's goroutine: first the bytes already allocated, then
// each further allocation before it is made. Allocation runs ahead of the bytes written. Space freed by Abort is not
// reported.
func (b *BodyFile) Account(took func(n int64)) {
	took(b.w.Allocated)
	b.w.OnAllocate = took
}

// Write adds bytes to the body. Exceeding the announced length is a *BodyMismatchError, and a full disk is
// fsync.ErrDiskFull.
func (b *BodyFile) Write(p []byte) (int, error) {
	b.mustBe(bodyWriting, "Write")
	if b.err != nil {
		return 0, b.err
	}
	b.got += int64(len(p))
	if b.got > b.length {
		return 0, b.fail(&BodyMismatchError{Ref: b.ref, Announced: b.length, Got: b.got})
	}
	n, err := b.w.Write(p)
	if err != nil {
		return n, b.fail(fmt.Errorf("wal: write body %v: %w; nothing of it is stored", b.ref, err))
	}
	return n, nil
}

// Finish completes the file, without flushing it. If the body is shorter than announced or has another digest, Finish
// removes the file and returns a *BodyMismatchError.
func (b *BodyFile) Finish(digest segment.Digest) error {
	b.mustBe(bodyWriting, "Finish")
	if b.err != nil {
		return b.err
	}
	if b.got != b.length {
		return b.fail(&BodyMismatchError{Ref: b.ref, Announced: b.length, Got: b.got})
	}
	have, err := b.w.Digest()
	if err != nil {
		return b.fail(fmt.Errorf("wal: write body %v: %w; nothing of it is stored", b.ref, err))
	}
	if have != digest {
		return b.fail(&BodyMismatchError{Ref: b.ref, Announced: b.length, Got: b.got, Want: digest, Have: have})
	}
	if _, err := b.w.Finish(b.length); err != nil {
		return b.fail(fmt.Errorf("wal: write body %v: %w; nothing of it is stored", b.ref, err))
	}
	if b.replaces != nil {
		if err := format.Flush(b.replaces, b.w.Path, b.w.File); err != nil {
			return b.fail(fmt.Errorf("wal: flush body %v: %w; nothing of it is stored", b.ref, err))
		}
	}
	b.digest, b.state = digest, bodyFinished
	return nil
}

// Abort discards the body and removes its file. It may be called repeatedly, and after an error.
func (b *BodyFile) Abort() error {
	if b.state == bodyGone {
		return nil
	}
	b.state = bodyGone
	if b.err != nil {
		return nil // fail has removed it
	}
	b.err = fsync.ErrClosed
	return b.w.Abort()
}

// fail removes the file and keeps the error.
func (b *BodyFile) fail(err error) error {
	b.err = errors.Join(err, b.w.Abort())
	return b.err
}

func (b *BodyFile) mustBe(s bodyState, call string) {
	if b.state != s {
		panic("bug: wal: BodyFile." + call + " after Finish or Abort")
	}
}

// flushTarget returns the file that must be flushed, with its directory, before an entry that names the body counts as
// flushed.
func (b *BodyFile) flushTarget() fsync.File {
	b.mustBe(bodyFinished, "flushTarget")
	return b.w.File
}

// handOver stops counting the file's writes as bulk writes. Call it once a flush target has the file and will report
// its lost writes.
func (b *BodyFile) handOver() { b.w.Bulk.Done() }
