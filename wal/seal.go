package wal

import (
	"errors"
	"fmt"
	"slices"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// segmentJobs creates and seals segments.
//
// Creation has this order: create the file exclusively, preallocate, write the header, flush the file, flush the
// directory, save the manifest that names it. A crash leaves either a complete segment or an empty one that the
// manifest does not name.
//
// Sealing has this order: flush the segment with the large bodies that its entries name, write the footer, flush it,
// save the manifest. A sealed segment therefore counts as a promise of all its batches.
type segmentJobs struct {
	*logEnv
	flush    *flushTracker
	segs     *segmentSet
	entries  *entryTable
	bodies   *bodyTable
	manifest *manifestStore

	// lastNumber is the greatest segment number tried. A number is never tried twice, because its file may still exist.
	// Only recovery and the running job use it.
	lastNumber segment.Number
	rebuilds   []rebuild // owner only
	damage     []Damage  // see Log.TakeDamage; owner only
}

// TakeDamage returns the damaged bodies that the last attempt to seal a segment has found, once. That segment stays
// unsealed until they are rewritten or no longer needed.
func (l *Log) TakeDamage() (list []Damage) {
	list, l.segJobs.damage = l.segJobs.damage, nil
	return list
}

// createWork returns the work that creates the next segment.
func (sj *segmentJobs) createWork() *work {
	facts, promise := sj.segs.facts(), sj.flush.flushedEnd
	base := sj.entries.last.Index + 1
	var made *seg
	return &work{
		kind: JobCreate,
		run: func() (err error) {
			made, err = sj.createSegment(facts, promise, base, nil)
			return err
		},
		take: func() { sj.segs.addReady(made) },
	}
}

// createSegment creates a segment and saves the manifest that names it. edit, if set, makes more changes in the same
// save.
func (sj *segmentJobs) createSegment(facts segFacts, promise segment.Position, base segment.Index,
	edit func(*format.Manifest),
) (*seg, error) {
	salt, err := segment.NewSalt(sj.rand)
	if err != nil {
		return nil, sj.fault("create a segment", err)
	}
	number, seq := sj.manifest.next()
	number = max(number, sj.lastNumber+1)
	sj.lastNumber = number
	s := sj.emptySegment(number, salt, base)
	save := func() error {
		return sj.manifest.change(facts, promise, func(m *format.Manifest) {
			m.Next = number + 1
			m.Segments = append(m.Segments, format.SegmentInfo{Number: number, Salt: salt, State: format.Open, Base: base})
			if edit != nil {
				edit(m)
			}
		})
	}
	if off.manifestLast {
		if err := save(); err != nil {
			return nil, sj.fault("create a segment", err)
		}
		save = func() error { return nil }
	}
	if err = sj.writeSegment(s, seq); err == nil {
		err = save()
	}
	if format.Harmless(err) && fsync.IsShortage(err) { // every retry would leave another file that no manifest names
		sj.unlink([]string{format.SegmentName(number)})
	}
	if err != nil {
		return nil, sj.fault("create "+format.SegmentName(number), err)
	}
	return s, nil
}

// writeSegment creates the file of s durably. On a full disk it removes the file again.
func (sj *segmentJobs) writeSegment(s *seg, seq uint64) error {
	path := sj.segPath(s.file.Segment)
	f, err := sj.fs.Create(path)
	if err != nil {
		return err
	}
	err = f.Allocate(0, s.size)
	if err == nil {
		_, err = f.WriteAt(s.header(seq), 0)
	}
	if errors.Is(err, fsync.ErrDiskFull) {
		return errors.Join(err, f.Close(), sj.fs.Remove(path))
	}
	if err == nil && !off.createFileFlush {
		err = sj.fl.Flush(path, f)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if off.createDirFlush {
		return nil
	}
	return format.FlushDir(sj.fs, sj.fl, sj.dir)
}

// nextToSeal returns the oldest segment that can be sealed, or nil. Segments are sealed in order, so the sealed ones
// are always a prefix, and only after all their batches are confirmed flushed.
func (sj *segmentJobs) nextToSeal() *seg {
	n := sj.segs.sealedCount()
	if n == len(sj.segs.list) {
		return nil
	}
	s := sj.segs.list[n]
	if s == sj.segs.cur || len(sj.segs.ready) > 0 && s == sj.segs.ready[0] || s.flawed {
		return nil
	}
	end := segment.Position{Segment: s.file.Segment, Pos: s.end}
	if end.Less(s.copied) && !sj.flush.end.Less(s.copied) { // the footer may leave out the originals of these copies
		end = s.copied
	}
	if sj.flush.flushedEnd.Less(end) && s.end > segment.FirstBatch && !off.sealFlush {
		sj.flush.request(sj.entries.last)
		return nil
	}
	return s
}

// sealing is what a job knows of the log when it begins to seal a segment, and the damage that it finds.
type sealing struct {
	end      int64
	chain    segment.Chain
	last     Mark
	records  int
	flushed  segment.Position
	recounts uint32 // of the bodyTable

	damage []Damage
}

// sealWork returns the work that seals a full segment. Nothing else writes to the segment any more.
func (sj *segmentJobs) sealWork(s *seg) *work {
	facts, promise := sj.segs.facts(), sj.flush.flushedEnd
	job := &sealing{
		end: s.end, chain: s.chain, last: s.last, records: int(s.Records), flushed: promise, recounts: sj.bodies.recounts,
	}
	info := s.info()
	var footer segment.Footer
	var flaw error
	retries := sj.segs.sealRetries
	return &work{
		kind: JobSeal,
		run: func() (err error) {
			var commit segment.Index
			footer, commit, err = sj.seal(s, job)
			if errors.Is(err, errFlawed) {
				flaw = err
				return nil
			}
			if err != nil {
				return sj.fault("seal "+format.SegmentName(s.file.Segment), err)
			}
			info.State, info.Size, info.FooterPos = format.Sealed, footer.Pos+footer.Size, footer.Pos
			info.Last, info.Chain = job.last, job.chain
			err = sj.manifest.change(facts, promise, func(m *format.Manifest) {
				if !off.sealCommit { // recovery reads no batch of a sealed segment
					m.Dropped.Commit = max(m.Dropped.Commit, commit)
				}
				for i := range m.Segments {
					if m.Segments[i].Number == info.Number {
						info.Named = max(info.Named, m.Segments[i].Named)
						m.Segments[i] = info
					}
				}
			})
			return sj.fault("seal "+format.SegmentName(s.file.Segment), err)
		},
		take: func() {
			if flaw == nil {
				sj.segs.markSealed(s, footer)
				return
			}
			s.flawed = sj.segs.sealRetries == retries // the job may have missed a repair that was made while it ran
			if s.flawed {
				sj.damage = job.damage
			}
			sj.emit(Event{Kind: EventPinned, Path: sj.segPath(s.file.Segment), Err: flaw})
		},
	}
}

// seal reads the segment again to build its footer, then writes and flushes the footer. It also returns the greatest
// commit index in the batches.
func (sj *segmentJobs) seal(s *seg, job *sealing) (footer segment.Footer, commit segment.Index, err error) {
	end, chain := job.end, job.chain
	path := sj.segPath(s.file.Segment)
	h, err := sj.segs.acquire(s)
	if err != nil {
		return footer, 0, err
	}
	defer sj.segs.release(h)
	rows := make([]segment.Row, 0, job.records)
	var next segment.Chain
	at := segment.FirstBatch
	if end > at {
		at, next, err = segment.EachBatch(h.f, end, s.file, at, func(b *segment.Batch) error {
			rows, commit = append(rows, b.Rows...), max(commit, b.Stamp.Commit)
			return nil
		})
		if format.IsCorrupt(err) {
			rows, err = sj.salvage(s, h.f, job, err)
			at, next = end, chain
		}
		if err != nil {
			return footer, 0, format.WithPath(err, path)
		}
		if at != end || next != chain {
			return footer, 0, sj.corruptSegment(s.file.Segment, at,
				fmt.Sprintf("the batches end here, but the segment was written up to byte %d", end))
		}
	}
	raw := segment.EncodeFooter(s.file, end, rows, chain, job.last.Index)
	if n, err := h.f.WriteAt(raw, end); err != nil {
		if format.Harmless(err) && s.limit == 0 {
			err = errors.Join(err, clearBack(h.f, end, int64(n)))
		}
		return footer, 0, err
	}
	if err := sj.fl.Flush(path, h.f); err != nil {
		return footer, 0, err
	}
	footer, err = segment.OpenFooter(h.f, s.file, end)
	return footer, commit, err
}

// errFlawed means that a segment cannot be sealed yet, because its footer would hide that a needed record is lost.
var errFlawed = errors.New("the segment cannot be sealed until a damaged record in it is repaired")

// salvage returns the rows of the readable records of a full, damaged segment. It returns errFlawed if an unreadable
// record is still needed. cause is the damage.
func (sj *segmentJobs) salvage(s *seg, f fsync.File, job *sealing, cause error) (rows []segment.Row, err error) {
	sj.segs.mu.Lock()
	spans, cuts := slices.Clone(s.Spans), slices.Clone(s.Cuts)
	sj.segs.mu.Unlock()
	lost := false
	var refs index.RefSet
	seen := map[segment.Index]bool{}
	for k, one := range spans {
		x := index.Extent{From: one.Pos, End: job.end}
		if k+1 < len(spans) {
			x.End = spans[k+1].Pos
		}
		pass := func(k segment.Kind, _ error) bool {
			lost = lost || k == segment.KindTruncate || k == segment.KindVoid
			return true
		}
		err := walkRecords(f, s.file, x, pass, func(r segment.Record) (bool, error) {
			row, err := rowOf(&r)
			if err != nil || row.Kind == 0 {
				return err == nil, err
			}
			switch row.Kind {
			case segment.KindBody:
				refs.Add(row.Ref)
			case segment.KindEntry:
				seen[row.Index] = true
			default:
			}
			rows = append(rows, row)
			return true, nil
		})
		if err != nil && !format.IsCorrupt(err) {
			return nil, err
		}
		inside := func(c index.Cut) bool { return c.Pos >= x.From && c.Pos < x.End }
		lost = lost || err != nil && slices.ContainsFunc(cuts, inside)
	}
	dropped := sj.manifest.droppedIndex()
	sj.segs.mu.Lock()
	defer sj.segs.mu.Unlock()
	for i := max(s.Lo, dropped+1); i < s.Hi; i++ {
		lost = lost || !seen[i]
	}
	job.damage = sj.neededBodies(s, &refs, cause)
	// A body only seems unneeded if the owner is about to retain it again, or if a power cut can undo its copy.
	unsure := job.recounts != sj.bodies.recounts || job.flushed.Less(s.copied)
	if lost || unsure || len(job.damage) > 0 {
		return nil, fmt.Errorf("%s: %w: %w", sj.segPath(s.file.Segment), errFlawed, cause)
	}
	s.Refs = refs // a later install or entry must not count on the others
	return rows, nil
}

// neededBodies returns the bodies of s that are needed and not among the readable ones. segs.mu is held.
func (sj *segmentJobs) neededBodies(s *seg, readable *index.RefSet, cause error) (list []Damage) {
	d := Damage{Kind: DamagedBody, Path: sj.segPath(s.file.Segment), Segment: s.file.Segment, Needed: true, Err: cause}
	if c, ok := errors.AsType[*segment.CorruptError](cause); ok {
		d.Pos = c.At.Pos
	}
	s.Refs.Each(func(run index.Run) bool {
		for d.Ref = (segment.BodyRef{Term: run.Term, Seq: run.From}); d.Ref.Seq < run.To; d.Ref.Seq++ {
			if !readable.Has(d.Ref) && sj.bodies.neededLocked(s, d.Ref) {
				list = append(list, d)
			}
		}
		return true
	})
	return list
}
