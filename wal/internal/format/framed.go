package format

import (
	"errors"
	"io"
	"path/filepath"
	"slices"

	"weida/fsync"
	"weida/segment"
)

// A framed file holds a large body or a snapshot. A head record says which. Frames of segment.FrameMax bytes hold the
// content; the last may be shorter. A tail record gives the content's length and digest. The records form one checksum
// chain, seeded with a random salt, so that each frame can be verified before it is returned.

// headType is the first word of every head record. Numbers are never reused.
type headType uint64

const (
	headBody     headType = 1 // term and sequence of the ref, announced length
	headSnapshot headType = 2 // term and index of the last entry covered, 0
)

// Sizes of the parts of a framed file.
const (
	framedHeadLen = 32 // type and three words
	framedTailLen = 32 // length of the content, digest, plain length

	FramedHeadSize int64 = segment.HeaderSize + framedHeadLen
	FramedTailSize int64 = segment.HeaderSize + framedTailLen
	FrameStride    int64 = segment.HeaderSize + segment.FrameMax

	// allocateBytes is how far ahead of the content space is allocated. A full disk then shows before the write, not when
	// the kernel writes back.
	allocateBytes = 1 << 20
)

// FramedHead is the content of the head record.
type FramedHead struct {
	Type headType
	Word [3]uint64
}

// BodyHead returns the head of the file of a body of n bytes.
func BodyHead(ref segment.BodyRef, n int64) FramedHead {
	return FramedHead{Type: headBody, Word: [3]uint64{uint64(ref.Term), ref.Seq, uint64(n)}}
}

// SnapshotHead returns the head of the file of the snapshot at m.
func SnapshotHead(m Mark) FramedHead {
	return FramedHead{Type: headSnapshot, Word: [3]uint64{uint64(m.Term), uint64(m.Index), 0}}
}

func (h FramedHead) encode() []byte {
	w := words{b: make([]byte, 0, framedHeadLen)}
	w.u64(uint64(h.Type), h.Word[0], h.Word[1], h.Word[2])
	return w.b
}

// FramedTail is the content of the tail record.
type FramedTail struct {
	Length int64 // of the content as framed
	Digest segment.Digest
	Plain  int64 // of the content before compression
}

func (t FramedTail) encode() []byte {
	w := words{b: make([]byte, 0, framedTailLen)}
	w.u64(uint64(t.Length))
	w.b = append(w.b, t.Digest[:]...)
	w.u64(uint64(t.Plain))
	return w.b
}

// FramedFile returns a complete framed file for content that is in memory.
func FramedFile(f segment.File, h FramedHead, content []byte, t FramedTail) []byte {
	data, chain := segment.AppendRecord(nil, f, 0, segment.KindFileHead, 0, h.encode())
	for frame := range slices.Chunk(content, segment.FrameMax) {
		data, chain = segment.AppendRecord(data, f, int64(len(data)), segment.KindFrame, chain, frame)
	}
	data, _ = segment.AppendRecord(data, f, int64(len(data)), segment.KindFileTail, chain, t.encode())
	return data
}

// FramedSize returns the size of a framed file with n bytes of content.
func FramedSize(n int64) int64 {
	size := FramedHeadSize + n/segment.FrameMax*FrameStride + FramedTailSize
	if rest := n % segment.FrameMax; rest > 0 {
		size += segment.SizeOf(int(rest))
	}
	return size
}

// FramedWriter writes a framed file that nobody reads yet. It holds one frame and one record in memory, and is not safe
// for concurrent use.
type FramedWriter struct {
	Path       string
	File       fsync.File
	Bulk       *fsync.Bulk
	Seed       segment.File
	Pos        int64 // where the next record goes
	Allocated  int64
	OnAllocate func(n int64) // if set, called before n more bytes are allocated

	fs      fsync.FS
	sizeMax int64 // final size of the file if it is known, else 0
	chain   segment.Chain
	content []byte // of the frame being filled
	record  []byte
	digest  segment.Hasher
	length  int64
}

// CreateFramed creates the file and writes its head. sizeMax is the final size if it is known, else 0.
func CreateFramed(fs fsync.FS, fl *fsync.Flusher, path string, f segment.File, h FramedHead, sizeMax int64) (
	w *FramedWriter, err error,
) {
	w = &FramedWriter{fs: fs, Path: path, Seed: f, sizeMax: sizeMax}
	if w.File, err = fs.Create(path); err != nil {
		return nil, err
	}
	w.Bulk = fl.NewBulk()
	if err := w.put(segment.KindFileHead, h.encode()); err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	return w, nil
}

// put writes one record at the end.
func (w *FramedWriter) put(k segment.Kind, body []byte) error {
	n := segment.SizeOf(len(body))
	if err := w.reserve(w.Pos + n); err != nil {
		return err
	}
	w.record, w.chain = segment.AppendRecord(w.record[:0], w.Seed, w.Pos, k, w.chain, body)
	if _, err := w.File.WriteAt(w.record, w.Pos); err != nil {
		return err
	}
	if err := w.Bulk.Wrote(w.File, w.Pos, n); err != nil {
		return err
	}
	w.Pos += n
	return nil
}

// reserve allocates space up to limit and some more, never beyond the size the file will have.
func (w *FramedWriter) reserve(limit int64) error {
	if w.sizeMax == 0 || limit <= w.Allocated {
		return nil
	}
	limit = min(max(limit, w.Allocated+allocateBytes), w.sizeMax)
	if w.OnAllocate != nil {
		w.OnAllocate(limit - w.Allocated)
	}
	if err := w.File.Allocate(w.Allocated, limit-w.Allocated); err != nil {
		return err
	}
	w.Allocated = limit
	return nil
}

// Write adds content. After an error the caller must call Abort.
func (w *FramedWriter) Write(p []byte) (n int, err error) {
	for len(p) > 0 {
		took := min(len(p), segment.FrameMax-len(w.content))
		if took == segment.FrameMax {
			err = w.frame(p[:took]) // a whole frame needs no copy
		} else if w.content = append(w.content, p[:took]...); len(w.content) == segment.FrameMax {
			err = w.frame(w.content)
			w.content = w.content[:0]
		}
		if err != nil {
			return n, err
		}
		p = p[took:]
		n += took
	}
	return n, nil
}

func (w *FramedWriter) frame(content []byte) error {
	if _, err := w.digest.Write(content); err != nil {
		return err
	}
	w.length += int64(len(content))
	return w.put(segment.KindFrame, content)
}

// Digest writes the last frame and returns the digest of the whole content. No Write may follow.
func (w *FramedWriter) Digest() (d segment.Digest, err error) {
	if last := w.content; len(last) > 0 {
		w.content = nil
		err = w.frame(last)
	}
	return w.digest.Sum(), err
}

// Finish writes the tail, without flushing. plain is the length of the content before compression.
func (w *FramedWriter) Finish(plain int64) (FramedTail, error) {
	digest, err := w.Digest()
	if err != nil {
		return FramedTail{}, err
	}
	t := FramedTail{Length: w.length, Digest: digest, Plain: plain}
	err = w.put(segment.KindFileTail, t.encode())
	w.content, w.record = nil, nil
	return t, err
}

// Abort closes and removes the file. The removal is not flushed, because nothing refers to a file that reappears after
// a power cut.
func (w *FramedWriter) Abort() error {
	w.Bulk.Done()
	return errors.Join(w.fs.Remove(w.Path), w.File.Close())
}

// saltOffset is where a record header carries the salt of its file. The reader takes the salt from the head record;
// with a wrong salt no record verifies.
const saltOffset = 24

// FramedReader reads a framed file from start to end. It verifies each frame before returning any of it, and verifies
// the tail and the digest before returning the last frame. It is not safe for concurrent use, but several readers may
// read one file.
type FramedReader struct {
	Path string
	File fsync.File
	Seed segment.File
	Head FramedHead
	Tail FramedTail
	Pos  int64 // of the next record
	Err  error // the first error, or io.EOF

	chain  segment.Chain
	left   int64 // content not yet loaded
	ended  bool  // the tail was verified as the end of the chain
	record []byte
	rest   []byte // of the loaded frame, not yet returned
	digest segment.Hasher
}

// anySize makes OpenFramed accept a file of any size.
const anySize = -1

// OpenFramed opens a file that must have exactly size bytes, and verifies its head and tail. A missing file is
// fs.ErrNotExist, and a damaged one a *segment.CorruptError.
func OpenFramed(fs fsync.FS, path string, g segment.GroupID, size int64) (*FramedReader, error) {
	f, err := fs.Open(path, fsync.ReadOnly)
	if err != nil {
		return nil, err
	}
	r := &FramedReader{Path: path, File: f, Seed: segment.File{Group: g}}
	if err := r.begin(size); err != nil {
		return nil, JoinClose(WithPath(err, path), f)
	}
	return r, nil
}

// OpenBody opens the file of the large body c and verifies that head and tail match c. If c.Length is negative, only
// c.Ref is compared. Errors are those of OpenFramed.
func OpenBody(fs fsync.FS, dir string, g segment.GroupID, c segment.Commit) (*FramedReader, error) {
	size := int64(anySize)
	if c.Length >= 0 {
		size = FramedSize(c.Length)
	}
	r, err := OpenFramed(fs, filepath.Join(dir, BodyName(c.Ref)), g, size)
	if err != nil {
		return nil, err
	}
	if c.Length < 0 {
		c.Length, c.Digest = r.Tail.Length, r.Tail.Digest
	}
	switch {
	case r.Head != BodyHead(c.Ref, c.Length):
		return nil, JoinClose(r.Corrupt(0, "the head does not belong to body "+c.Ref.String()), r)
	case r.Tail.Digest != c.Digest:
		return nil, JoinClose(r.Corrupt(0, "the digest differs from the one in the commit record"), r)
	}
	return r, nil
}

// CheckBody verifies the head and tail of a large body's file. It reads two records, however long the body is.
func CheckBody(fs fsync.FS, dir string, g segment.GroupID, c segment.Commit) error {
	r, err := OpenBody(fs, dir, g, c)
	if err != nil {
		return err
	}
	return r.Close()
}

func (r *FramedReader) begin(want int64) error {
	size, err := r.File.Size()
	if err != nil {
		return err
	}
	if want == anySize {
		want = size
	}
	if size != want || want < FramedHeadSize+FramedTailSize {
		return r.Corrupt(min(size, want), "the file has the wrong size")
	}
	r.record = make([]byte, FramedHeadSize)
	if err := r.load(0, FramedHeadSize); err != nil {
		return err
	}
	r.Seed.Salt = segment.Salt(le.Uint64(r.record[saltOffset:]))
	head, chain, err := r.parse(0, segment.KindFileHead, framedHeadLen)
	if err != nil {
		return err
	}
	b := words{b: head.Body}
	r.Head = FramedHead{Type: headType(b.next()), Word: [3]uint64{b.next(), b.next(), b.next()}}
	r.Pos, r.chain = FramedHeadSize, chain
	return r.readTail(size)
}

func (r *FramedReader) readTail(size int64) error {
	pos := size - FramedTailSize
	if err := r.load(pos, FramedTailSize); err != nil {
		return err
	}
	tail, _, err := r.parse(pos, segment.KindFileTail, framedTailLen)
	if err != nil {
		return err
	}
	b := words{b: tail.Body}
	r.Tail.Length = int64(b.next())
	copy(r.Tail.Digest[:], b.b)
	b.b = b.b[len(r.Tail.Digest):]
	r.Tail.Plain = int64(b.next())
	if r.Tail.Length < 0 || r.Tail.Length > size || FramedSize(r.Tail.Length) != size {
		return r.Corrupt(pos, "the length in the tail does not match the size of the file")
	}
	r.left = r.Tail.Length
	return nil
}

// load reads n bytes at pos into record.
func (r *FramedReader) load(pos, n int64) error {
	if int64(cap(r.record)) < n {
		r.record = make([]byte, n)
	}
	r.record = r.record[:n]
	got, err := r.File.ReadAt(r.record, pos)
	if int64(got) == n {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return r.Corrupt(pos, "the file ends inside the record")
	}
	return err
}

// parse verifies the record that was loaded from pos.
func (r *FramedReader) parse(pos int64, k segment.Kind, length int) (segment.Record, segment.Chain, error) {
	rec, chain, err := segment.ParseRecord(r.record, r.Seed, pos)
	switch {
	case errors.Is(err, segment.ErrShort):
		return rec, 0, r.Corrupt(pos, "the record is longer than expected")
	case err != nil:
		return rec, 0, err
	case rec.Kind != k:
		return rec, 0, r.Corrupt(pos, "the record is of kind "+rec.Kind.String()+", not "+k.String())
	case len(rec.Body) != length:
		return rec, 0, r.Corrupt(pos, "the record has the wrong length")
	}
	return rec, chain, nil
}

// Corrupt returns an error for damage at byte pos of the file.
func (r *FramedReader) Corrupt(pos int64, cause string) error {
	return CorruptAt(r.Path, r.Seed.Group, pos, cause)
}

// Read returns verified content. It ends with io.EOF only if the whole content was returned.
func (r *FramedReader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := r.fill(); err != nil {
		return 0, err
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// WriteTo writes the content, frame by frame.
func (r *FramedReader) WriteTo(w io.Writer) (n int64, err error) {
	for {
		if err := r.fill(); err != nil {
			if errors.Is(err, io.EOF) {
				return n, nil
			}
			return n, err
		}
		wrote, err := w.Write(r.rest)
		n += int64(wrote)
		r.rest = r.rest[wrote:]
		if err != nil {
			return n, err
		}
	}
}

// SkipFrame verifies the next frame, read from the disk and not the page cache, and discards it. It returns io.EOF
// after the last frame.
func (r *FramedReader) SkipFrame() error {
	if err := r.File.DropCache(r.Pos, FrameStride); err != nil {
		return err
	}
	r.rest = nil
	return r.fill()
}

// fill makes rest non-empty, or returns why there is no more content. An error is permanent.
func (r *FramedReader) fill() error {
	if len(r.rest) > 0 {
		return nil
	}
	if r.Err == nil {
		r.Err = WithPath(r.next(), r.Path)
	}
	return r.Err
}

// next loads the next frame, or returns io.EOF after the last.
func (r *FramedReader) next() error {
	if r.left == 0 {
		if !r.ended { // no content at all
			if err := r.end(); err != nil {
				return err
			}
		}
		return io.EOF
	}
	n := int(min(r.left, segment.FrameMax))
	if r.left == int64(n) { // the last one: the tail is loaded together with it
		return r.last(n)
	}
	return r.frame(n)
}

// frame loads the frame of n bytes at pos.
func (r *FramedReader) frame(n int) error {
	size := segment.SizeOf(n)
	if err := r.load(r.Pos, size); err != nil {
		return err
	}
	rec, chain, err := r.parse(r.Pos, segment.KindFrame, n)
	if err != nil {
		return err
	}
	if rec.Chain != r.chain {
		return r.Corrupt(r.Pos, "the frame breaks the checksum chain")
	}
	if _, err := r.digest.Write(rec.Body); err != nil {
		return err
	}
	r.Pos, r.chain, r.left, r.rest = r.Pos+size, chain, r.left-int64(n), rec.Body
	return nil
}

// last loads the last frame and releases it only if the whole content matches the tail.
func (r *FramedReader) last(n int) error {
	if err := r.frame(n); err != nil {
		return err
	}
	held := r.rest
	r.rest, r.record = nil, nil // end loads into a buffer of its own
	if err := r.end(); err != nil {
		return err
	}
	r.rest = held
	return nil
}

// end verifies that the tail continues the chain and that the digest is the content's.
func (r *FramedReader) end() error {
	if err := r.load(r.Pos, FramedTailSize); err != nil {
		return err
	}
	rec, _, err := r.parse(r.Pos, segment.KindFileTail, framedTailLen)
	if err != nil {
		return err
	}
	if rec.Chain != r.chain {
		return r.Corrupt(r.Pos, "the tail breaks the checksum chain")
	}
	if r.digest.Sum() != r.Tail.Digest {
		return r.Corrupt(r.Pos, "the content does not match the digest in the tail")
	}
	r.ended = true
	return nil
}

// Close releases the file.
func (r *FramedReader) Close() error {
	r.rest = nil
	if r.Err == nil {
		r.Err = fsync.ErrClosed
	}
	return r.File.Close()
}
