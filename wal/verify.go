package wal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// Finding is one problem that verification found.
type Finding struct {
	Group   segment.GroupID // 0 for a file of the node
	Path    string
	Pos     int64
	Verdict segment.Verdict // Torn, Corrupt, UnknownVersion or Unreadable
	// Survived says that the store still opens and nothing is lost: another copy is intact, the torn tail was never
	// confirmed as flushed, or the file is not the store's.
	Survived bool
	Err      error
}

// Verified counts what was read and found.
type Verified struct {
	Groups   int
	Files    int
	Records  int64 // of segments
	Bytes    int64 // read and verified
	Damaged  int   // findings without Survived
	Survived int   // findings with Survived
}

// findingsMax bounds the findings kept of one group.
const findingsMax = 1000

// VerifyStore reads everything in the data directory dir, payloads included, and reports each problem. Damage is
// reported only as findings; an error means that verification could not proceed.
func VerifyStore(fs fsync.FS, dir string, report func(Finding)) (Verified, error) {
	var sum Verified
	in, err := InspectStore(fs, dir)
	if errors.Is(err, ErrNotStore) || fsync.IsShortage(err) ||
		err != nil && len(in.Groups) == 0 && !format.IsCorrupt(err) && !format.IsVersion(err) {
		return sum, err
	}
	if err != nil {
		sum.note(finding(0, dir, err), report)
	}
	for _, name := range []string{format.DiskName, format.IncarnationName, format.SpareName} {
		if err != nil {
			break
		}
		if err := verifyNode(fs, in.Dir, name, &sum, report); err != nil {
			return sum, err
		}
	}
	view, err := replayed(fs, in.Dir)
	if err != nil {
		return sum, err
	}
	for _, f := range view.findings {
		sum.note(f, report)
	}
	for _, g := range in.Groups {
		one, err := VerifyGroup(view, in.Dir, g, report)
		if errors.Is(err, iofs.ErrNotExist) {
			continue // removed meanwhile
		}
		if err != nil {
			return sum, err
		}
		sum.Groups++
		sum.add(one)
	}
	return sum, nil
}

// verifyNode reads one identity file. It returns an error only for a shortage.
func verifyNode(fs fsync.FS, dir, name string, sum *Verified, report func(Finding)) error {
	_, repaired, err := format.LoadNodeFile(fs, dir, name, 16)
	if fsync.IsShortage(err) {
		return err
	}
	if format.IsAbsent(err) {
		if name == format.SpareName {
			return nil // the next start writes it
		}
		err = format.CorruptAt(filepath.Join(dir, name), 0, 0, "the file is missing")
	}
	sum.Files++
	switch {
	case format.IsCorrupt(err): // the other identity files were enough to read the identity
		f := finding(0, filepath.Join(dir, name), err)
		f.Survived = true
		sum.note(f, report)
	case err != nil:
		sum.note(finding(0, filepath.Join(dir, name), err), report)
	case repaired:
		sum.note(oneCopy(0, filepath.Join(dir, name), 0), report)
	}
	return nil
}

func (v *Verified) add(w Verified) {
	v.Files += w.Files
	v.Records += w.Records
	v.Bytes += w.Bytes
	v.Damaged += w.Damaged
	v.Survived += w.Survived
}

func (v *Verified) note(f Finding, report func(Finding)) {
	if f.Survived {
		v.Survived++
	} else {
		v.Damaged++
	}
	report(f)
}

// finding converts an error into a Finding.
func finding(g segment.GroupID, path string, err error) Finding {
	f := Finding{Group: g, Path: path, Verdict: segment.Unreadable, Err: err}
	if c, ok := errors.AsType[*segment.CorruptError](err); ok {
		f.Verdict, f.Pos = segment.Corrupt, c.At.Pos
		if c.Path != "" {
			f.Path = c.Path
		}
	}
	if v, ok := errors.AsType[*segment.VersionError](err); ok {
		f.Verdict, f.Pos = segment.UnknownVersion, v.At.Pos
		if v.Path != "" {
			f.Path = v.Path
		}
	}
	return f
}

func oneCopy(g segment.GroupID, path string, pos int64) Finding {
	return Finding{Group: g, Path: path, Pos: pos, Verdict: segment.Corrupt, Survived: true, Err: fmt.Errorf(
		"wal: %s: one copy is damaged and another is intact; the next start rewrites the file", path)}
}

// VerifyGroup is VerifyStore for one group.
func VerifyGroup(fs fsync.FS, dir string, g segment.GroupID, report func(Finding)) (Verified, error) {
	fs, err := Replayed(fs, dir)
	if err != nil {
		return Verified{}, err
	}
	var x *verifier
	err = retryOnDamage(func() error {
		x = &verifier{}
		v, err := viewGroup(fs, dir, g)
		if format.IsCorrupt(err) || format.IsVersion(err) {
			x.found = append(x.found, finding(g, filepath.Join(dir, groupsName, groupName(g), format.ManifestName), err))
			return err
		}
		if err != nil {
			return err
		}
		x.groupView = v
		x.run()
		return x.worst()
	})
	if err != nil && len(x.found) == 0 {
		return x.sum, err
	}
	for _, f := range x.found {
		if fsync.IsShortage(f.Err) { // the other findings may follow from what was not read
			return x.sum, f.Err
		}
	}
	for _, f := range x.found {
		x.sum.note(f, report)
	}
	return x.sum, nil
}

// verifier reads one group.
type verifier struct {
	*groupView
	found []Finding
	sum   Verified

	snap    segment.Index // newest snapshot
	fresh   map[segment.BodyRef]segment.Commit
	here    index.RefSet // inline bodies found in the segments
	voids   index.RefSet
	missing []namedBody // inline bodies that an entry names and that were not found before it
	larges  []namedBody
}

// worst returns damage that a running node may explain, so that the group is read again.
func (x *verifier) worst() error {
	for _, f := range x.found {
		if !f.Survived && format.IsCorrupt(f.Err) {
			return f.Err
		}
	}
	return nil
}

func (x *verifier) note(path string, err error) {
	if err != nil && len(x.found) < findingsMax {
		x.found = append(x.found, finding(x.g, path, err))
	}
}

func (x *verifier) run() {
	x.fresh = map[segment.BodyRef]segment.Commit{}
	if n := len(x.man.Snapshots); n > 0 {
		x.snap = x.man.Snapshots[n-1].Mark.Index
	}
	x.small()
	x.sealed()
	end, err := x.recoverOpen(x.record)
	x.note(x.dir, err)
	if err == nil && end.Verdict == segment.Torn {
		path := x.path(format.SegmentName(end.At.Segment))
		x.found = append(x.found, Finding{
			Group: x.g, Path: path, Pos: end.At.Pos, Verdict: segment.Torn, Survived: true,
			Err: fmt.Errorf("wal: %s: the log ends at byte %d with an unfinished batch, left by a crash or being "+
				"written by a running node; nothing after it was confirmed as flushed", path, end.At.Pos),
		})
	}
	x.bodies()
	x.snapshots()
	for _, name := range x.list.Unknown {
		x.found = append(x.found, Finding{
			Group: x.g, Path: x.path(name), Verdict: segment.Valid, Survived: true,
			Err: fmt.Errorf("wal: %s is not a file of the store; the next start moves it to quarantine", x.path(name)),
		})
	}
}

// small reads manifest and hard state.
func (x *verifier) small() {
	x.sum.Files += 2
	if x.oneCopy {
		x.found = append(x.found, oneCopy(x.g, x.path(format.ManifestName), 0))
	}
	h, err := format.LoadHardState(x.fs, x.dir, x.g)
	if format.IsAbsent(err) {
		err = format.CorruptAt(x.path(format.HardStateName), x.g, 0, "the hard state is missing")
	}
	x.note(x.path(format.HardStateName), err)
	if err == nil && h.Damaged {
		x.found = append(x.found, oneCopy(x.g, x.path(format.HardStateName), 0))
	}
}

// sealed reads the sealed segments, batch by batch.
func (x *verifier) sealed() {
	chain := x.man.Dropped.Chain
	for i := range x.man.Segments {
		s := &x.man.Segments[i]
		x.sum.Files++
		if s.State != format.Sealed {
			continue
		}
		f, size, _, err := x.openSegmentFile(s)
		if err == nil {
			err = format.JoinClose(x.sealedOne(f, size, s, chain), f)
		}
		path := x.path(format.SegmentName(s.Number))
		x.note(path, format.WithPath(err, path))
		chain = s.Chain
	}
}

func (x *verifier) sealedOne(f io.ReaderAt, size int64, s *format.SegmentInfo, chain segment.Chain) error {
	limit := min(size, s.FooterPos)
	batch := func(b *segment.Batch) error {
		if b.Chain != chain {
			return x.segCorrupt(s, b.Pos, "the batch breaks the checksum chain")
		}
		chain = b.Next
		for _, row := range b.Rows {
			if err := x.record(s.Number, row, b.Record(row)); err != nil {
				return err
			}
		}
		return nil
	}
	end, after, err := segment.EachBatch(f, limit, x.segFile(s), segment.FirstBatch, batch)
	switch {
	case err != nil:
		return err
	case s.Size < s.FooterPos || size < s.Size:
		return x.segCorrupt(s, size, "the file is shorter than when it was sealed")
	case end != s.FooterPos || after != s.Chain && end > segment.FirstBatch:
		return x.segCorrupt(s, end, "the batches do not end where the footer begins")
	}
	if err := x.footer(f, s); err != nil {
		return err
	}
	if s.Limit != 0 { // what a crash cut has left follows the footer
		return nil
	}
	return x.afterFooter(f, s, size)
}

func (x *verifier) footer(f io.ReaderAt, s *format.SegmentInfo) error {
	buf := make([]byte, s.Size-s.FooterPos)
	if n, err := f.ReadAt(buf, s.FooterPos); n < len(buf) {
		if err == nil || errors.Is(err, io.EOF) {
			err = x.segCorrupt(s, s.FooterPos, "the file ends inside its footer")
		}
		return err
	}
	t, _, err := segment.ParseFooter(buf, x.segFile(s), s.FooterPos)
	if err != nil {
		return err
	}
	if t.Chain != s.Chain || t.Pos+t.Size != s.Size {
		return x.segCorrupt(s, s.FooterPos, causeOtherFooter)
	}
	return nil
}

// afterFooter checks that only zeros follow the footer. Nothing reads those bytes, so other content is harmless.
func (x *verifier) afterFooter(f io.ReaderAt, s *format.SegmentInfo, size int64) error {
	buf := make([]byte, segment.BatchMax)
	for pos := s.Size; pos < size; {
		n, err := f.ReadAt(buf[:min(int64(len(buf)), size-pos)], pos)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if !format.AllZero(buf[:n]) {
			one := finding(x.g, "", x.segCorrupt(s, pos, "the bytes after the footer are not zero"))
			one.Survived = true
			x.found = append(x.found, one)
			return nil
		}
		if n == 0 {
			return nil
		}
		pos += int64(n)
	}
	return nil
}

// record takes one record of the log, in order.
func (x *verifier) record(n segment.Number, row segment.Row, r segment.Record) error {
	x.sum.Records++
	x.sum.Bytes += row.Size
	switch row.Kind {
	case segment.KindBody:
		_, payload, err := segment.ParseBody(r.Body)
		if err != nil {
			return format.CorruptAt("", x.g, row.Pos, err.Error())
		}
		x.here.Add(row.Ref)
		x.fresh[row.Ref] = segment.Commit{Length: int64(len(payload)), Digest: segment.DigestOf(payload)}
	case segment.KindVoid:
		x.voids.Add(row.Ref)
		delete(x.fresh, row.Ref)
	case segment.KindTruncate:
		x.missing, x.larges = dropFrom(x.missing, row.Index), dropFrom(x.larges, row.Index)
	case segment.KindEntry:
		return x.entry(n, row, r)
	default:
		panic("bug: wal: a batch with a record of kind " + row.Kind.String())
	}
	return nil
}

func (x *verifier) entry(n segment.Number, row segment.Row, r segment.Record) error {
	e, err := segment.ParseEntry(r.Body)
	if err == nil && e.Type == segment.EntryNormal && len(e.Data) > 0 {
		err = segment.EachCommit(e.Data, func(c segment.Commit) error {
			x.compare(namedBody{index: e.Index, commit: c, batch: segment.Position{Segment: n, Pos: row.Pos}})
			return nil
		})
	}
	if err != nil && !format.IsCorrupt(err) {
		err = &segment.CorruptError{
			Path: x.path(format.SegmentName(n)), Group: x.g, Index: e.Index, Cause: err.Error(),
			At: segment.Position{Segment: n, Pos: row.Pos},
		}
	}
	return err
}

// compare compares a commit record with the body it names.
func (x *verifier) compare(b namedBody) {
	ref := b.commit.Ref
	have, fresh := x.fresh[ref]
	delete(x.fresh, ref)
	switch {
	case b.commit.Large:
		x.larges = append(x.larges, b)
	case fresh && (have.Length != b.commit.Length || have.Digest != b.commit.Digest):
		x.note("", x.bodyError(b, "has another length or digest"))
	case !fresh && !x.here.Has(ref):
		x.missing = append(x.missing, b)
	}
}

func (x *verifier) bodyError(b namedBody, what string) error {
	return &segment.CorruptError{
		Path: x.path(format.SegmentName(b.batch.Segment)), Group: x.g, At: b.batch, Index: b.index,
		Cause: fmt.Sprintf("entry %d names body %v, which %s", uint64(b.index), b.commit.Ref, what),
	}
}

// bodies checks that every body that an entry after the snapshot names is stored, and reads the large ones in full.
func (x *verifier) bodies() {
	for _, b := range x.missing {
		if b.index > x.snap && !x.voids.Has(b.commit.Ref) && !x.here.Has(b.commit.Ref) {
			x.note("", x.bodyError(b, "is missing"))
		}
	}
	for _, b := range x.larges {
		if x.voids.Has(b.commit.Ref) {
			continue
		}
		r, err := format.OpenBody(x.fs, x.dir, x.g, b.commit)
		if format.IsAbsent(err) {
			if b.index > x.snap {
				x.note("", x.bodyError(b, "is missing"))
			}
			continue
		}
		if err == nil {
			err = x.readAll(r)
			err = format.JoinClose(err, r)
		}
		x.sum.Files++
		x.note(x.path(format.BodyName(b.commit.Ref)), err)
	}
}

func (x *verifier) readAll(r io.Reader) error {
	n, err := io.Copy(io.Discard, r)
	x.sum.Bytes += n
	return err
}

// snapshots reads every snapshot that the manifest names. A damaged one is survived if the group can open without it.
func (x *verifier) snapshots() {
	for i := range x.man.Snapshots {
		info := &x.man.Snapshots[i]
		x.sum.Files++
		r, err := openSnapshot(x.fs, x.dir, x.g, *info)
		if err == nil {
			err = format.JoinClose(x.readAll(r), r)
		}
		if err == nil {
			continue
		}
		f := finding(x.g, x.path(format.SnapshotName(info.Mark.Index)), err)
		f.Survived = f.Verdict == segment.Corrupt && x.covered(i)
		x.found = append(x.found, f)
	}
}

// covered reports whether the group opens without snapshot i: nothing was trimmed, or another snapshot covers it.
func (x *verifier) covered(i int) bool {
	if x.man.Dropped.Upto.Index == 0 {
		return true
	}
	for j := range x.man.Snapshots {
		if j != i && x.man.Snapshots[j].Mark.Index >= x.man.Dropped.Upto.Index {
			return true
		}
	}
	return false
}
