package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"weida/segment/rules"
)

const pageSize = 4096 // an interrupted write ends at a multiple of this, in bytes

// classifyTail is steps 5 to 11: it decides whether the end of the log is valid, torn, corrupt or of an unknown
// version.
func (s *scan) classifyTail() error {
	s.end.Chain = s.chain
	if len(s.parts) == 0 {
		return nil
	}
	s.end.At = s.position()
	b := tail{first: -1}
	if !s.closed { // bytes after a recorded cut or a footer are not part of the log
		var err error
		if b, err = s.sweep(); err != nil { // steps 5 and 6
			return err
		}
	}
	if b.foreign != nil {
		s.end.Verdict, s.end.At, s.end.Err = UnknownVersion, b.foreign.At, b.foreign
		return nil
	}
	if s.reach.Less(s.promise) && !rules.Off.StopAtPromise { // step 7
		return s.corrupt(s.end.At, s.whyNoBatch()+
			fmt.Sprintf(", but the log was promised to be flushed up to %v", s.promise))
	}
	if b.first < 0 { // step 8
		s.end.Verdict = Valid
		s.end.Reusable = !s.closed
		if i := s.newest(); i > s.part && !s.closed {
			s.enter(i)
			s.end.At = s.position()
		}
		return nil
	}
	if b.first > s.part { // this part ends in zeros, so the problem is in a later one
		s.enter(b.first)
	}
	if s.known.CleanStop && !rules.Off.CleanStop { // step 9
		return s.corrupt(s.position(), "data follows the end of a log that was closed cleanly")
	}
	boot := s.end.Boot
	known := s.batches > 0
	if b.atPos {
		boot, known = b.boot, true
	}
	if known && boot == s.known.Boot && !rules.Off.SameBoot { // step 10
		cause, err := s.interrupted(b)
		if err != nil {
			return err
		}
		if cause != "" {
			return s.corrupt(s.position(), cause+", which a killed process cannot cause")
		}
	}
	s.end.Verdict = Torn // step 11
	return nil
}

// newest returns the last part without a recorded cut, which is the one the writer was using.
func (s *scan) newest() int {
	i := len(s.parts) - 1
	for i > s.part && s.parts[i].Limit > 0 {
		i--
	}
	return i
}

func (s *scan) corrupt(at Position, cause string) error {
	s.end.Verdict = Corrupt
	s.end.Err = &CorruptError{Group: s.parts[s.part].File.Group, At: at, Index: s.nextIndex(), Cause: cause}
	return nil
}

// nextIndex returns the first entry that damage at the scan position may affect, or 0 if no entry was read.
func (s *scan) nextIndex() Index {
	if s.last == 0 {
		return 0
	}
	return s.last + 1
}

// whyNoBatch explains why there is no valid batch at the scan position.
func (s *scan) whyNoBatch() string {
	b, err := s.batchBytes()
	if err != nil || len(b) == 0 {
		return "the file ends here"
	}
	_, bad := parseBatch(b, s.parts[s.part].File, s.seeds[s.part], s.pos, s.rows)
	switch bad.code {
	case sound:
		return "the batch does not continue the chain"
	case short:
		return "the file ends inside a batch"
	case damaged, foreignVersion:
	}
	if bad.pos != s.pos {
		return fmt.Sprintf("the batch is not whole (byte %d: %s)", bad.pos, bad.cause)
	}
	return bad.cause
}

// interrupted is step 10. Without a reboot, a killed process leaves at most one unfinished write: an intact prefix
// followed by zeros. interrupted returns why the tail does not look like that, or "" if it does.
func (s *scan) interrupted(b tail) (string, error) {
	if b.heads > 0 {
		return fmt.Sprintf("a later batch header is at %v", b.firstPos), nil
	}
	if b.last != s.part {
		return "a later segment also holds data", nil
	}
	buf, err := s.batchBytes()
	if err != nil {
		return "", err
	}
	f, seed := s.parts[s.part].File, s.seeds[s.part]
	h, bad := parseHead(buf, f, seed, s.pos)
	if bad.code != sound {
		if !s.cutHeader(buf, b.lastByte) {
			return s.whyNoBatch(), nil
		}
		return "", nil
	}
	if h.kind == KindBatch {
		return s.cutBatch(buf, b.lastByte), nil
	}
	if h.kind != KindFooter {
		return "a " + h.kind.String() + " record is where a batch should begin", nil
	}
	if b.lastByte >= s.pos+h.size {
		return "the footer is completely written but damaged", nil
	}
	return "", nil
}

// cutHeader reports whether the bytes at the scan position are a prefix of a batch or footer header that ends at a page
// boundary, as an interrupted write does.
func (s *scan) cutHeader(buf []byte, lastByte int64) bool {
	edge := (lastByte + pageSize - 1) / pageSize * pageSize
	if rules.Off.PageEdge {
		return true
	}
	n := edge - s.pos
	if n >= HeaderSize {
		return false
	}
	f := s.parts[s.part].File
	var want [HeaderSize]byte
	le.PutUint32(want[offMagic:], magic)
	le.PutUint64(want[offGroup:], uint64(f.Group))
	le.PutUint64(want[offSalt:], uint64(f.Salt))
	n = min(n, int64(len(buf)))
	if n <= offFlags || !knownVersion(buf[offVersion]) {
		return false
	}
	want[offVersion] = buf[offVersion]
	copy(want[offLength:offReserved], buf[min(offLength, len(buf)):])
	le.PutUint64(want[offChain:], uint64(s.chain))
	copy(want[offBodySum:], buf[min(offBodySum, len(buf)):])
	want[offKind] = buf[offKind]
	if Kind(buf[offKind]) == KindFooter {
		le.PutUint64(want[offChain:], 0)
	} else if Kind(buf[offKind]) != KindBatch {
		return false
	}
	return string(buf[:n]) == string(want[:n])
}

// cutBatch returns why the batch at the scan position cannot be a write that was interrupted at or after lastByte, or
// "" if it can. The caller has verified the first record header.
func (s *scan) cutBatch(buf []byte, lastByte int64) string {
	f, seed := s.parts[s.part].File, s.seeds[s.part]
	whole := lastByte - s.pos // bytes that are certainly there
	h, bad := parseBatchHead(buf, f, seed, s.pos)
	if bad.code != sound {
		if whole < batchRecord {
			return ""
		}
		return "the batch header is completely written but damaged"
	}
	switch {
	case h.chain != s.chain && !rules.Off.Chain:
		return "the batch does not continue the chain"
	case whole > h.size:
		return "data follows the end of the batch"
	case whole == h.size && !rules.Off.Trailer:
		return "the batch is completely written, but " + s.whyNoBatch()
	}
	chain := h.hash
	for at := int64(batchRecord); at+HeaderSize <= whole; {
		rh, bad := parseHead(buf[at:], f, seed, s.pos+at)
		if bad.code != sound {
			return fmt.Sprintf("a record header inside the unfinished batch is damaged (byte %d)", bad.pos)
		}
		if rh.chain != chain && !rules.Off.Chain {
			return fmt.Sprintf("the chain is broken inside the unfinished batch (byte %d)", s.pos+at)
		}
		if at+rh.size > whole {
			break
		}
		if _, _, bad := parseRecord(buf[at:], f, seed, s.pos+at); bad.code != sound {
			return fmt.Sprintf("a record inside the unfinished batch is damaged (byte %d)", bad.pos)
		}
		at, chain = at+rh.size, rh.hash
	}
	return ""
}

// tail describes the bytes after the last complete batch, in all parts.
type tail struct {
	foreign  *VersionError // the first batch header of a version this build does not know
	heads    int           // valid batch headers after the scan position
	firstPos Position      // position of the first of them
	atPos    bool          // there is a valid batch header at the scan position
	boot     Boot          // the boot ID in that header
	first    int           // the first part that is not all zero, -1 if all are
	last     int           // the last such part
	lastByte int64         // position after the last nonzero byte of part last
}

// sweep is step 5: one pass over everything from the scan position on. Any aligned offset may hold a batch header. A
// header counts if it verifies at that offset, and its promise holds even if its batch is incomplete.
func (s *scan) sweep() (tail, error) {
	b := tail{first: -1}
	for i := s.part; i < len(s.parts); i++ {
		from := s.parts[i].Start
		if i == s.part {
			from = s.pos
		}
		if err := s.sweepPart(&b, i, from); err != nil {
			return b, err
		}
	}
	return b, nil
}

func (s *scan) sweepPart(b *tail, i int, from int64) error {
	const overlap = batchRecord // so that no header is split between two reads
	for pos, end := from, s.limit(i); pos < end; {
		buf, err := s.bytes(i, pos, len(s.win.buf))
		if err != nil {
			return err
		}
		n := len(buf)
		if pos+int64(n) < end {
			n -= overlap
		}
		for at := 0; at < n; at += align {
			if at%pageSize == 0 && at+pageSize <= n && bytes.Equal(buf[at:at+pageSize], zeros[:]) {
				at += pageSize - align
				continue
			}
			word := buf[at:min(at+align, len(buf))]
			if allZero(word) {
				continue
			}
			if b.first < 0 {
				b.first = i
			}
			b.last, b.lastByte = i, pos+int64(at+len(bytes.TrimRight(word, "\x00")))
			if len(word) == align && le.Uint32(word) == magic {
				s.headAt(b, i, pos+int64(at), buf[at:])
			}
		}
		pos += int64(n)
	}
	return nil
}

// headAt records in b the batch header at pos of part i, if there is one.
func (s *scan) headAt(b *tail, i int, pos int64, buf []byte) {
	p := s.parts[i]
	h, bad := parseBatchHead(buf, p.File, s.seeds[i], pos)
	here := i == s.part && pos == s.pos
	switch {
	case bad.code == foreignVersion && b.foreign == nil && (here || Kind(buf[offKind]) == KindBatch):
		b.foreign = &VersionError{Group: p.File.Group, At: Position{p.File.Segment, pos}, Got: bad.got, Want: VersionNewest}
	case bad.code != sound:
	case here:
		b.boot, b.atPos = h.stamp.Boot, true
		s.promised(h.stamp.Promise)
	case rules.Off.LookBehind:
	default:
		if b.heads == 0 {
			b.firstPos = Position{p.File.Segment, pos}
		}
		b.heads++
		s.promised(h.stamp.Promise)
	}
}

// sectorSize divides every size that a crash can leave a preallocated file with, in bytes.
const sectorSize = 512

// Sizes are the writer's file sizes, in bytes. A file is preallocated to First and doubled as needed, up to Full.
type Sizes struct{ First, Full int64 }

// CheckFileEnd distinguishes a truncated file from a torn tail. Recover cannot, because truncation also removes the
// promises. end is where Recover found the part's log to end, and boot is the current boot ID.
//
// It returns a *CorruptError if the file ends at end, or inside the batch there, in a way that a crash cannot cause.
// Space is allocated before it is written, so only a power cut shrinks a file, and only to a size it had before. Any
// other error comes from the reader.
func CheckFileEnd(p Part, end int64, boot Boot, sizes Sizes) error {
	if p.Limit > 0 || p.Size-end >= MediumBatchMax {
		return nil
	}
	var buf [batchRecord]byte
	n, err := p.R.ReadAt(buf[:], end)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("segment: read at %v: %w", Position{p.File.Segment, end}, err)
	}
	h, bad := parseBatchHead(buf[:n], p.File, p.File.seed(), end)
	inside := bad.code == sound && end+h.size > p.Size
	never := p.Size < sizes.First || p.Size < sizes.Full && p.Size%sectorSize != 0
	if inside && h.stamp.Boot == boot || never && (inside || n < len(buf)) {
		return &CorruptError{
			Group: p.File.Group, At: Position{p.File.Segment, p.Size},
			Cause: "the file was cut short here, which a crash cannot cause; confirmed data may be missing",
		}
	}
	return nil
}
