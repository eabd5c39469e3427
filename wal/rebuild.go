package wal

import (
	"errors"
	"slices"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// rebuild is a pending call of RebuildIndex.
type rebuild struct {
	segment segment.Number
	done    func(intact bool)
}

// RebuildIndex schedules a job that writes the damaged header or footer of segment n again, once the segment is sealed.
// Advance then calls done, unless the segment was dropped first. If a batch is damaged too, intact is false and only
// Evict helps.
//
// The footer follows from the batches, so it gets the bytes that it had. Neither a crash nor a concurrent reader
// therefore finds more damage than before.
func (l *Log) RebuildIndex(n segment.Number, done func(intact bool)) {
	l.segJobs.rebuilds, l.stalled = append(l.segJobs.rebuilds, rebuild{n, done}), false
}

// rebuildWork returns the work of the first rebuild that can begin, or nil.
func (sj *segmentJobs) rebuildWork() *work {
	sj.rebuilds = slices.DeleteFunc(sj.rebuilds, func(r rebuild) bool { return !sj.segs.has(r.segment, false) })
	i := slices.IndexFunc(sj.rebuilds, func(r rebuild) bool { return sj.segs.has(r.segment, true) })
	if i < 0 {
		return nil
	}
	r, intact := sj.rebuilds[i], false
	s := sj.segs.find(r.segment)
	return &work{
		kind: JobRepair,
		run: func() error {
			err := sj.rewriteIndex(s)
			if intact = err == nil; fsync.IsShortage(err) || errors.Is(err, fsync.ErrPoisoned) {
				return sj.fault("rebuild the footer of "+format.SegmentName(r.segment), err)
			}
			return nil
		},
		take: func() {
			if sj.rebuilds = slices.Delete(sj.rebuilds, i, i+1); intact {
				s.unread = nil
			}
			r.done(intact)
		},
	}
}

// rewriteIndex writes and flushes the footer of a sealed segment, and its header if that is damaged.
func (sj *segmentJobs) rewriteIndex(s *seg) error {
	path := sj.segPath(s.file.Segment)
	f, err := sj.fs.Open(path, fsync.ReadWrite)
	if err != nil {
		return err
	}
	defer sj.closeFile(f)
	if err := f.DropCache(0, 0); err != nil {
		return err
	}
	rows, err := sj.sealedRows(s, f)
	if err != nil {
		return err
	}
	raw := segment.EncodeFooter(s.file, s.end, rows, s.footer.Chain, s.footer.Last)
	if int64(len(raw)) != s.footer.Size { // it was sealed without a record that was unreadable then
		return sj.corruptSegment(s.file.Segment, s.end, causeOtherFooter)
	}
	salt, header, err := readSegmentHeader(f, sj.group, s.file.Segment)
	if format.IsCorrupt(err) || format.IsVersion(err) || err == nil && (salt != s.file.Salt || header.Base != s.base) {
		_, seq := sj.manifest.next()
		_, err = f.WriteAt(s.header(seq), 0)
	}
	if err == nil {
		_, err = f.WriteAt(raw, s.end)
	}
	return errors.Join(err, format.Flush(sj.fl, path, f))
}

// sealedRows verifies all batches of a sealed segment, and returns their rows.
func (e *logEnv) sealedRows(s *seg, f fsync.File) ([]segment.Row, error) {
	rows := make([]segment.Row, 0, s.footer.Entries+s.footer.Bodies+s.footer.Others)
	end, _, err := segment.EachBatch(f, s.end, s.file, segment.FirstBatch, func(b *segment.Batch) error {
		rows = append(rows, b.Rows...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if end != s.end {
		return nil, e.corruptSegment(s.file.Segment, end, "the batches end before the footer")
	}
	return rows, nil
}
