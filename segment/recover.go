package segment

import (
	"fmt"
	"io"

	"weida/segment/rules"
)

// Part is one unsealed segment handed to Recover, in order of Segment.
type Part struct {
	File  File
	R     io.ReaderAt
	Size  int64 // of the file
	Start int64 // where scanning begins: after the header record, or at a cut recorded in the manifest
	// Limit is where the manifest says this segment's log ends (a recorded crash cut); 0 if unknown.
	Limit int64
}

// Known is what recovery knows apart from the unsealed segments themselves.
type Known struct {
	Chain     Chain    // final chain of the last sealed segment (or 0 at the group's beginning)
	Promise   Position // greatest flushed position named by manifest and footers
	Boot      Boot     // the current boot ID
	CleanStop bool     // the node shut down cleanly, so nothing may be torn
	// PassBodies lets the log go on after a batch whose verdict would be corrupt, if only the content of body records is
	// damaged. Those are visited with Record.Damaged, and their refs may be wrong.
	PassBodies bool
	Passed     Position // End.Passed of an earlier scan of the same files
}

// End is the result of Recover.
type End struct {
	Verdict Verdict // Valid (ends in zeros), Torn (cut at Position), Corrupt, UnknownVersion
	// At is the end of the valid log: where the next batch goes, or where to cut. If only zeros follow the last batch,
	// At is in the newest part, because the writer had moved on to it.
	At      Position
	Chain   Chain    // the chain value for the next batch
	Promise Position // greatest promise seen, including those after At
	Commit  Index    // greatest commit hint seen in valid batches
	Boot    Boot     // of the last valid batch (zero if none)
	// Reusable says that appending may continue in the same file at At. It is false after a cut, and if anything but
	// zeros follows At.
	Reusable bool
	// Parts gives the end and the final chain value of each part's log, which sealing needs for the footer. Nothing
	// after At belongs to the log.
	Parts []PartEnd
	// Passed lies just after the start of the last batch that was judged corrupt, with Known.PassBodies.
	Passed Position
	Err    error // *CorruptError or *VersionError when the verdict says so, any other when Unreadable
}

// PartEnd is where one part's log ends.
type PartEnd struct {
	End   int64
	Chain Chain
	Last  Index // of the last entry read up to there, 0 if none was; truncations counted
}

// Recover reads the unsealed segments of a group in order and calls visit for every record of every complete batch. It
// reports where the log ends and classifies the bytes after that. STORE.md section 9 lists the steps.
//
// Recover writes nothing. It reads each byte at most a few times through one buffer of 1 MiB or one batch. The record
// passed to visit is valid during the call. An error from visit or from a reader stops the scan and is returned in
// End.Err with the verdict Unreadable.
func Recover(parts []Part, k Known, visit func(n Number, row Row, r Record) error) End {
	return RecoverWith(nil, parts, k, visit)
}

// RecoverWith is Recover for a caller that scans many small logs. It reads through buf if each part fits into that.
func RecoverWith(buf []byte, parts []Part, k Known, visit func(n Number, row Row, r Record) error) End {
	s := newScan(buf, parts, k, visit)
	if err := s.run(); err != nil {
		s.end.Verdict, s.end.Err, s.end.Reusable = Unreadable, err, false
	}
	s.end.Promise = s.promise
	return s.end
}

// scan is the state of one call to Recover.
type scan struct {
	parts   []Part
	seeds   []uint64
	known   Known
	visit   func(Number, Row, Record) error
	end     End
	promise Position // the greatest seen so far
	chain   Chain    // of the last record header read
	rows    []Row
	last    Index
	batches int // complete batches read

	part int   // index of the part the scan is in
	pos  int64 // the scan position: where the next batch would start
	// reach is the position up to which the log is proven to have no gap. It is the scan position, or the end of a
	// valid footer there.
	reach  Position
	closed bool // a recorded cut or a valid footer ends the last part at pos

	win  window
	over int // which part win reads
}

func newScan(buf []byte, parts []Part, k Known, visit func(Number, Row, Record) error) *scan {
	s := &scan{parts: parts, known: k, visit: visit, promise: k.Promise, chain: k.Chain, over: -1}
	s.end.Parts = make([]PartEnd, len(parts))
	s.end.Passed = k.Passed
	s.seeds = make([]uint64, len(parts))
	var size int64
	for i, p := range parts {
		if i > 0 && p.File.Segment <= parts[i-1].File.Segment {
			panic("bug: segment: parts out of order")
		}
		if p.Start < FirstBatch || p.Start%align != 0 || p.Limit != 0 && p.Limit < p.Start {
			panic("bug: segment: part with impossible bounds")
		}
		s.seeds[i] = p.File.seed()
		size = max(size, p.Size-p.Start)
		// A cut is recorded only after everything before it was flushed and read back, so it is a promise. A cut at the
		// start of a segment only marks that segment empty and promises nothing about the previous one.
		if p.Limit > p.Start && !rules.Off.Limit {
			s.promised(Position{p.File.Segment, p.Limit})
		}
	}
	if s.win.buf = buf; int64(len(buf)) <= size {
		s.win.buf = newBuffer(size)
	}
	if len(parts) > 0 {
		s.pos = parts[0].Start
	}
	return s
}

func (s *scan) promised(p Position) {
	if s.promise.Less(p) || rules.Off.GreatestPromise && p.Segment != 0 {
		s.promise = p
	}
}

// limit is where part i ends for a scan: at a recorded cut or at the end of the file.
func (s *scan) limit(i int) int64 {
	if p := s.parts[i]; p.Limit > 0 && !rules.Off.Limit {
		return min(p.Limit, p.Size)
	}
	return s.parts[i].Size
}

func (s *scan) cutAt(i int, pos int64) bool {
	return s.parts[i].Limit > 0 && pos == s.parts[i].Limit && !rules.Off.Limit
}

// bytes returns n bytes of part i from pos, or fewer at the end of the part. They are valid until the next call.
func (s *scan) bytes(i int, pos int64, n int) ([]byte, error) {
	return s.windowOf(i).bytes(pos, n)
}

// batchBytes returns the bytes that a batch at the scan position may take. They are valid until the next call.
func (s *scan) batchBytes() ([]byte, error) { return s.windowOf(s.part).batch(s.pos) }

func (s *scan) windowOf(i int) *window {
	if s.over != i {
		s.win = window{r: s.parts[i].R, size: s.limit(i), buf: s.win.buf}
		s.over = i
	}
	return &s.win
}

// readBatches is steps 1 to 4: it reads batches until none follows, and leaves the scan position there.
func (s *scan) readBatches() error {
	if len(s.parts) == 0 {
		return nil
	}
	for {
		s.reach = s.position() // replaces what step 4 set for the previous part
		s.mark()
		if s.cutAt(s.part, s.pos) { // step 2
			if s.part+1 == len(s.parts) {
				s.closed = true
				return nil
			}
			s.enter(s.part + 1)
			continue
		}
		whole, err := s.batch() // step 1
		if err != nil {
			return err
		}
		if whole {
			continue
		}
		on, err := s.nextPart() // step 3
		if err != nil {
			return err
		}
		if !on {
			on, err = s.footer() // step 4
		}
		if err != nil || !on {
			return err
		}
	}
}

func (s *scan) position() Position { return Position{s.parts[s.part].File.Segment, s.pos} }

// mark records the scan position as the provisional end of this part's log, and all later parts as empty.
func (s *scan) mark() {
	s.end.Parts[s.part] = PartEnd{End: s.pos, Chain: s.chain, Last: s.last}
	for i := s.part + 1; i < len(s.parts); i++ {
		s.end.Parts[i] = PartEnd{End: s.parts[i].Start, Chain: s.chain, Last: s.last}
	}
}

func (s *scan) enter(i int) { s.part, s.pos = i, s.parts[i].Start }

// batch reads the batch at the scan position and visits its records. It returns false if there is no valid batch.
func (s *scan) batch() (bool, error) {
	f := s.parts[s.part].File
	b, err := s.batchBytes()
	if err != nil {
		return false, err
	}
	bt, bad := parseBatchWith(b, f, s.seeds[s.part], s.pos, s.rows, s.passesBodies())
	if bad.code != sound || bt.Chain != s.chain && !rules.Off.Chain {
		return false, nil
	}
	s.rows = bt.Rows
	for _, row := range bt.Rows {
		if row.Kind == KindEntry {
			s.last = row.Index
		} else if row.Kind == KindTruncate && (s.last == 0 || s.last >= row.Index) {
			s.last = row.Index - 1
		}
		if s.visit != nil {
			if err := s.visit(f.Segment, row, bt.Record(row)); err != nil {
				return false, err
			}
		}
	}
	s.promised(bt.Stamp.Promise)
	s.end.Commit = max(s.end.Commit, bt.Stamp.Commit)
	s.end.Boot = bt.Stamp.Boot
	s.chain, s.pos = bt.Next, s.pos+bt.Size
	s.batches++
	return true, nil
}

// nextPart enters a later part whose first batch header continues the chain. The chain proves that no batch is missing
// in between. If that batch turns out to be incomplete, the log ends at its start.
func (s *scan) nextPart() (bool, error) {
	if rules.Off.NextPart || s.parts[s.part].Limit > 0 && !rules.Off.Limit {
		return false, nil
	}
	for i := s.part + 1; i < len(s.parts); i++ {
		if s.cutAt(i, s.parts[i].Start) {
			continue
		}
		p := s.parts[i]
		b, err := s.bytes(i, p.Start, batchRecord)
		if err != nil {
			return false, err
		}
		h, bad := parseBatchHead(b, p.File, s.seeds[i], p.Start)
		if bad.code == sound && h.chain == s.chain {
			s.enter(i)
			return true, nil
		}
		if p.Limit > 0 { // it holds batches that do not continue this log
			return false, nil
		}
	}
	return false, nil
}

// footer checks for a valid footer at the scan position. A footer ends the part's log, so the scan moves to the next
// part if there is one.
func (s *scan) footer() (bool, error) {
	p := s.parts[s.part]
	if s.limit(s.part) != p.Size {
		return false, nil
	}
	size, err := s.wholeFooter()
	if err != nil || size == 0 {
		return false, err
	}
	after, err := s.zeroFrom(s.part, s.pos+size)
	if err != nil || !after {
		return false, err
	}
	s.reach.Pos = s.pos + size
	if s.part+1 == len(s.parts) {
		s.closed = true
		return false, nil
	}
	s.enter(s.part + 1)
	return true, nil
}

// wholeFooter returns the size of the footer at the scan position, or 0 if there is no valid one.
func (s *scan) wholeFooter() (int64, error) {
	p := s.parts[s.part]
	b, err := s.bytes(s.part, s.pos, HeaderSize)
	if err != nil {
		return 0, err
	}
	h, bad := parseHead(b, p.File, s.seeds[s.part], s.pos)
	if bad.code != sound || h.kind != KindFooter || s.pos+h.size > p.Size {
		return 0, nil
	}
	whole := make([]byte, h.size) // bounded by the file
	if _, err := io.ReadFull(io.NewSectionReader(p.R, s.pos, h.size), whole); err != nil {
		return 0, fmt.Errorf("segment: read the footer at %v: %w", s.position(), err)
	}
	// A damaged footer counts as absent. Step 10 classifies its bytes.
	if t, _, err := ParseFooter(whole, p.File, s.pos); err == nil && (t.Chain == s.chain || rules.Off.Chain) {
		return h.size, nil
	}
	return 0, nil
}

// zeroFrom reports whether part i holds nothing but zeros from pos on.
func (s *scan) zeroFrom(i int, pos int64) (bool, error) {
	for end := s.limit(i); pos < end; {
		b, err := s.bytes(i, pos, len(s.win.buf))
		if err != nil {
			return false, err
		}
		if !allZero(b) {
			return false, nil
		}
		pos += int64(len(b))
	}
	return true, nil
}
