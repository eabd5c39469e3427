package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// A snapshot is a framed file whose content is one zstd stream. It is written under a temporary name, flushed and
// renamed to <index>.snap, and the directory is flushed. It becomes part of the log only when the manifest then names
// it.

// snapshotsKept is how many snapshots the manifest names: the newest, and one in case that is damaged.
const snapshotsKept = 2

// ErrSurpassed is returned by NewSnapshot, which then creates nothing, if the log has a snapshot at the same or a later
// index.
var ErrSurpassed = errors.New("a snapshot at the same or a later index exists")

// snapshotSet tracks the snapshots of a log that are being written or have been committed. Any goroutine.
type snapshotSet struct {
	*logEnv
	flush    *flushTracker
	manifest *manifestStore

	mu        sync.Mutex // never held during I/O
	newest    format.SnapshotInfo
	writing   []segment.Index // of the open SnapshotWriters
	retake    segment.Index   // of a damaged snapshot that may be written again
	committed []Mark          // not yet applied by the owner
}

// NewSnapshot begins a snapshot of the state after entry m. Call Write, then Commit or Abort. Commit must not run
// beside a job of Log.Job. It returns when the snapshot is flushed and the manifest names it, and the owner applies it
// in Advance. Any goroutine.
//
// If m is after the last entry, or the log has another term at that index, the log's entries are discarded and it
// continues after m. This is how a follower installs its leader's snapshot.
//
// m must be after the newest snapshot, except after RetakeSnapshot. Several snapshots may be written at once, such as a
// local one and one from the leader, but not two at the same index.
//
// A follower installs a snapshot in this order, which loses nothing at a crash in between:
//
//  1. Append the bodies, retain them with RetainRun, and wait until FlushedEnd reaches End.
//  2. Call NewSnapshot, Commit and Advance.
//  3. Call ReleaseAll, restore the state, Retain its bodies, and call Trim.
func (l *Log) NewSnapshot(m Mark) (*SnapshotWriter, error) { return l.snaps.create(m) }

func (sn *snapshotSet) create(m Mark) (*SnapshotWriter, error) {
	if err := sn.failure(); err != nil {
		return nil, err
	}
	if err := sn.begin(m); err != nil {
		return nil, err
	}
	w, err := newSnapshot(sn.fs, sn.fl, sn.dir, sn.group, m, sn.rand)
	if err != nil {
		sn.end(m)
		return nil, err
	}
	w.before = func() error { return errors.Join(sn.flush.writeBack(), sn.quarantineDamaged(m)) }
	w.onEnd = func() { sn.end(m) }
	w.onCommit = sn.publish
	w.onFault = func(err error) {
		if !format.Harmless(err) {
			sn.poison(err) // no later flush of the directory could be trusted
		}
	}
	return w, nil
}

// begin reserves the file name of the snapshot at m. It holds the manifest's mutex throughout, so that a snapshot at
// the same index is seen either in the manifest or in writing.
func (sn *snapshotSet) begin(m Mark) error {
	sn.manifest.mu.Lock()
	defer sn.manifest.mu.Unlock()
	if err := sn.surpassed(m, sn.manifest.current.Snapshots); err != nil {
		return err
	}
	sn.mu.Lock()
	defer sn.mu.Unlock()
	if slices.Contains(sn.writing, m.Index) {
		return sn.errorf("snapshot at index %d: another one at this index is being written", m.Index)
	}
	sn.writing = append(sn.writing, m.Index)
	return nil
}

// surpassed returns ErrSurpassed unless m is after all stored snapshots or replaces a damaged one.
func (sn *snapshotSet) surpassed(m Mark, stored []format.SnapshotInfo) error {
	for _, s := range stored {
		if s.Mark.Index >= m.Index && (s.Mark != m || !sn.retaking(m)) {
			return sn.errorf("snapshot at index %d: %w: at index %d", m.Index, ErrSurpassed, s.Mark.Index)
		}
	}
	return nil
}

func (sn *snapshotSet) retaking(m Mark) bool {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	return sn.retake == m.Index
}

// end frees the file name that begin reserved.
func (sn *snapshotSet) end(m Mark) {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	sn.writing = slices.DeleteFunc(sn.writing, func(i segment.Index) bool { return i == m.Index })
}

// publish adds a flushed snapshot to the manifest.
func (sn *snapshotSet) publish(info format.SnapshotInfo) error {
	err := sn.surpassed(info.Mark, sn.manifest.snapshots())
	if err != nil {
		return err
	}
	var old []string
	err = sn.manifest.change(nil, segment.Position{}, func(m *format.Manifest) {
		m.Snapshots = slices.DeleteFunc(m.Snapshots, func(s format.SnapshotInfo) bool { return s.Mark == info.Mark })
		m.Snapshots = append(m.Snapshots, info)
		for len(m.Snapshots) > snapshotsKept {
			old = append(old, format.SnapshotName(m.Snapshots[0].Mark.Index))
			m.Snapshots = slices.Delete(m.Snapshots, 0, 1)
		}
	})
	if err != nil {
		return sn.fault("add a snapshot to the manifest", err)
	}
	sn.mu.Lock()
	sn.newest = info
	if sn.retake <= info.Mark.Index {
		sn.retake = 0
	}
	sn.committed = append(sn.committed, info.Mark)
	sn.mu.Unlock()
	sn.unlink(old)
	return nil
}

// quarantineDamaged moves the damaged snapshot that the one at m replaces, if any, to quarantine.
func (sn *snapshotSet) quarantineDamaged(m Mark) error {
	if !sn.retaking(m) {
		return nil
	}
	name := format.SnapshotName(m.Index)
	to, err := sn.quarantinePath(name)
	if err == nil {
		err = sn.fs.Rename(sn.path(name), to)
	}
	if err == nil {
		path := sn.path(name)
		sn.emit(Event{Kind: EventQuarantined, Path: path, Detail: "damaged, and replaced by a new snapshot; moved to " + to})
	} else if format.IsAbsent(err) {
		err = nil
	}
	return err
}

// takeCommitted returns the snapshots committed since the last call.
func (sn *snapshotSet) takeCommitted() []Mark {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	list := sn.committed
	sn.committed = nil
	return list
}

// latest returns the newest snapshot. Its index is 0 if there is none.
func (sn *snapshotSet) latest() format.SnapshotInfo {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	return sn.newest
}

// OpenSnapshot opens the newest snapshot, or returns ErrAbsent. Damage found while reading is a *segment.CorruptError.
// Any goroutine.
func (l *Log) OpenSnapshot() (*SnapshotReader, error) {
	info := l.snaps.latest()
	if info.Mark.Index == 0 {
		return nil, l.errorf("snapshot: %w", ErrAbsent)
	}
	return openSnapshot(l.fs, l.dir, l.group, info)
}

// verify reads a snapshot to its end.
func (sn *snapshotSet) verify(info format.SnapshotInfo) error {
	r, err := openSnapshot(sn.fs, sn.dir, sn.group, info)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return errors.Join(err, r.Close())
}

// snapshotWindow bounds the memory that compressing and decompressing take, in bytes.
const snapshotWindow = 1 << 20

// SnapshotWriter writes a snapshot: call Write, then Commit or Abort. It takes about 4 MiB of memory and is not safe
// for concurrent use.
type SnapshotWriter struct {
	fs   fsync.FS
	fl   *fsync.Flusher
	dir  string
	mark Mark

	w     *format.FramedWriter
	z     *zstd.Encoder
	plain int64
	err   error // of a write; permanent
	done  bool

	// before, if set, is called after the content is flushed and before the rename.
	before func() error
	// onCommit, if set, adds the snapshot to the manifest once the file is durable.
	onCommit func(format.SnapshotInfo) error
	// onEnd, if set, is called once, when the writer no longer uses its file name.
	onEnd func()
	// onFault, if set, is told why the file could not be made durable.
	onFault func(error)
}

// newSnapshot begins a snapshot at m and replaces an unfinished one at that index. The caller has checked that it may
// use the index.
func newSnapshot(fs fsync.FS, fl *fsync.Flusher, dir string, g segment.GroupID, m Mark, rand io.Reader) (
	*SnapshotWriter, error,
) {
	s := &SnapshotWriter{fs: fs, fl: fl, dir: dir, mark: m}
	salt, err := segment.NewSalt(rand)
	if err != nil {
		return nil, s.wrap("begin", err)
	}
	if err := format.RemoveIfExists(fs, s.tmpPath()); err != nil {
		return nil, s.wrap("begin", err)
	}
	s.w, err = format.CreateFramed(fs, fl, s.tmpPath(), segment.File{Group: g, Salt: salt}, format.SnapshotHead(m), 0)
	if err != nil {
		return nil, s.wrap("begin", err)
	}
	if s.z, err = newCompressor(s.w); err != nil {
		return nil, s.wrap("begin", errors.Join(err, s.w.Abort()))
	}
	return s, nil
}

// snapshotFile returns the complete file and the manifest row of a snapshot whose content is in memory.
func snapshotFile(g segment.GroupID, m Mark, content []byte, rand io.Reader) ([]byte, format.SnapshotInfo, error) {
	salt, err := segment.NewSalt(rand)
	if err != nil {
		return nil, format.SnapshotInfo{}, err
	}
	var packed bytes.Buffer
	z, err := newCompressor(&packed)
	if err != nil {
		return nil, format.SnapshotInfo{}, err
	}
	_, err = z.Write(content)
	if err := errors.Join(err, endCompressor(z)); err != nil {
		return nil, format.SnapshotInfo{}, err
	}
	digest := segment.DigestOf(packed.Bytes())
	t := format.FramedTail{Length: int64(packed.Len()), Digest: digest, Plain: int64(len(content))}
	data := format.FramedFile(segment.File{Group: g, Salt: salt}, format.SnapshotHead(m), packed.Bytes(), t)
	return data, format.SnapshotInfo{Mark: m, Size: int64(len(data)), Salt: salt, Length: t.Plain, Digest: t.Digest}, nil
}

// compressors are reused, because creating one costs more than the rest of a new group's first snapshot.
var compressors sync.Pool

func newCompressor(w io.Writer) (*zstd.Encoder, error) {
	if z, ok := compressors.Get().(*zstd.Encoder); ok {
		z.Reset(w)
		return z, nil
	}
	return zstd.NewWriter(w,
		zstd.WithEncoderConcurrency(1), // no goroutine
		zstd.WithWindowSize(snapshotWindow),
		zstd.WithLowerEncoderMem(true),
		zstd.WithEncoderLevel(zstd.SpeedFastest))
}

// endCompressor ends the stream and returns z to the pool.
func endCompressor(z *zstd.Encoder) error {
	if err := z.Close(); err != nil {
		return err
	}
	z.Reset(nil)
	compressors.Put(z)
	return nil
}

func (s *SnapshotWriter) path() string {
	return filepath.Join(s.dir, format.SnapshotName(s.mark.Index))
}

func (s *SnapshotWriter) tmpPath() string { return s.path() + format.TmpSuffix }

func (s *SnapshotWriter) wrap(doing string, err error) error {
	return fmt.Errorf("wal: %s snapshot at index %d: %w; the log is complete without it",
		doing, uint64(s.mark.Index), err)
}

// Write adds content. After an error every call returns that error, and the caller must call Abort.
func (s *SnapshotWriter) Write(p []byte) (int, error) {
	s.mustBeOpen("Write")
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.z.Write(p)
	s.plain += int64(n)
	if err != nil {
		s.err = s.wrap("write", err)
	}
	return n, s.err
}

// Commit makes the snapshot durable and part of the log. It blocks on flush rounds. After an error
// the snapshot does not count, unless a restart finds it named by the manifest.
func (s *SnapshotWriter) Commit() error {
	s.mustBeOpen("Commit")
	if s.err != nil {
		return errors.Join(s.err, s.Abort())
	}
	t, err := s.finish()
	if err != nil {
		return errors.Join(s.wrap("write", err), s.Abort())
	}
	defer s.end()
	info := format.SnapshotInfo{Mark: s.mark, Size: s.w.Pos, Salt: s.w.Seed.Salt, Length: t.Plain, Digest: t.Digest}
	if err := s.publish(); err != nil {
		if s.onFault != nil {
			s.onFault(err)
		}
		return s.wrap("flush", err)
	}
	if s.onCommit == nil {
		return nil
	}
	err = s.onCommit(info)
	if format.Harmless(err) || errors.Is(err, ErrSurpassed) { // the manifest does not name the file and never will
		err = errors.Join(err, format.RemoveIfExists(s.fs, s.path()))
	}
	return err
}

// finish completes the content of the file.
func (s *SnapshotWriter) finish() (format.FramedTail, error) {
	if err := endCompressor(s.z); err != nil {
		return format.FramedTail{}, err
	}
	s.z = nil
	return s.w.Finish(s.plain)
}

// publish flushes the file, renames it and flushes the directory.
func (s *SnapshotWriter) publish() error {
	err := format.Flush(s.fl, s.tmpPath(), s.w.File)
	s.w.Bulk.Done()
	if err = format.JoinClose(err, s.w.File); err != nil {
		return errors.Join(err, format.RemoveIfExists(s.fs, s.tmpPath()))
	}
	if s.before != nil {
		if err := s.before(); err != nil {
			return errors.Join(err, format.RemoveIfExists(s.fs, s.tmpPath()))
		}
	}
	name := format.SnapshotName(s.mark.Index)
	if err := format.RenameFlushed(s.fs, s.fl, s.dir, name+format.TmpSuffix, name); err != nil {
		return errors.Join(err, format.RemoveIfExists(s.fs, s.tmpPath()))
	}
	return nil
}

// Abort discards the snapshot and removes its file. After Commit or Abort it does nothing.
func (s *SnapshotWriter) Abort() error {
	if s.done {
		return nil
	}
	defer s.end()
	return s.w.Abort()
}

func (s *SnapshotWriter) end() {
	s.done = true
	if s.onEnd != nil {
		s.onEnd()
	}
}

func (s *SnapshotWriter) mustBeOpen(call string) {
	if s.done {
		panic("bug: wal: SnapshotWriter." + call + " after Commit or Abort")
	}
}

// SnapshotReader reads a snapshot's content. It verifies every byte before returning it, and only io.EOF says that the
// content is complete. It is not safe for concurrent use.
type SnapshotReader struct {
	mark  Mark
	plain int64
	got   int64
	r     *format.FramedReader
	z     *zstd.Decoder
}

// openSnapshotFile opens the snapshot that the manifest row info describes, and checks the file against it. A missing
// file is a *segment.CorruptError.
func openSnapshotFile(fs fsync.FS, dir string, g segment.GroupID, info format.SnapshotInfo) (
	*format.FramedReader, error,
) {
	path := filepath.Join(dir, format.SnapshotName(info.Mark.Index))
	r, err := format.OpenFramed(fs, path, g, info.Size)
	if format.IsAbsent(err) {
		return nil, format.CorruptAt(path, g, 0, causeMissing)
	}
	if err != nil {
		return nil, err
	}
	head := format.SnapshotHead(info.Mark)
	if r.Head != head || r.Seed.Salt != info.Salt || r.Tail.Digest != info.Digest || r.Tail.Plain != info.Length {
		return nil, format.JoinClose(format.CorruptAt(path, g, 0, "the file does not match its row in the manifest"), r)
	}
	return r, nil
}

// openSnapshot is openSnapshotFile for a caller that needs the content.
func openSnapshot(fs fsync.FS, dir string, g segment.GroupID, info format.SnapshotInfo) (*SnapshotReader, error) {
	r, err := openSnapshotFile(fs, dir, g, info)
	if err != nil {
		return nil, err
	}
	z, err := zstd.NewReader(r,
		zstd.WithDecoderConcurrency(1), // no goroutine
		zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(snapshotWindow))
	if err != nil {
		return nil, format.JoinClose(fmt.Errorf("wal: open snapshot %s: %w", r.Path, err), r)
	}
	return &SnapshotReader{mark: info.Mark, plain: info.Length, r: r, z: z}, nil
}

// Mark is the last entry that the snapshot covers.
func (s *SnapshotReader) Mark() Mark { return s.mark }

// Length is the size of the uncompressed content in bytes.
func (s *SnapshotReader) Length() int64 { return s.plain }

// Read returns verified content.
func (s *SnapshotReader) Read(p []byte) (int, error) {
	n, err := s.z.Read(p)
	s.got += int64(n)
	return n, s.verdict(err)
}

// WriteTo writes the whole content.
func (s *SnapshotReader) WriteTo(w io.Writer) (n int64, err error) {
	buf := make([]byte, min(max(s.plain, 0)+1, segment.FrameMax))
	for {
		k, err := s.Read(buf)
		wrote, werr := w.Write(buf[:k])
		n += int64(wrote)
		switch {
		case werr != nil:
			return n, werr
		case errors.Is(err, io.EOF):
			return n, nil
		case err != nil:
			return n, err
		}
	}
}

// verdict converts an error of the decompressor into damage with a position. The frames have verified, so an invalid
// stream was damaged in memory or before it was written.
func (s *SnapshotReader) verdict(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF):
		if s.got == s.plain {
			return io.EOF
		}
		return s.r.Corrupt(s.r.Pos, fmt.Sprintf("the content has %d bytes, the tail says %d", s.got, s.plain))
	case s.r.Err != nil && !errors.Is(s.r.Err, io.EOF):
		return s.r.Err
	case format.IsCorrupt(err):
		return err
	}
	return fmt.Errorf("%w: %w", s.r.Corrupt(s.r.Pos, "the content cannot be decompressed"), err)
}

// Close releases the file.
func (s *SnapshotReader) Close() error {
	s.z.Close()
	return s.r.Close()
}
