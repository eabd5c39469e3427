// Package format owns the files of a data directory other than segments: their names, their bytes, and the order of
// writes, flushes and renames that updates each one safely. These are the manifest, the hard state, the node's identity
// files, and the framed files that hold large bodies and snapshots.
//
// STORE.md specifies the bytes. Package segment defines the records that the files are made of.
package format

import (
	"fmt"
	"strconv"
	"strings"

	"weida/fsync"
	"weida/segment"
)

// File names in a group's directory. Every name is built from numbers, never from network input.
const (
	ManifestName  = "manifest"
	HardStateName = "hardstate"

	segmentSuffix  = ".seg"
	bodySuffix     = ".body"
	snapshotSuffix = ".snap"
	TmpSuffix      = ".tmp" // a file that is still being written, or was when the process crashed
)

// SegmentName returns the file name of segment n.
func SegmentName(n segment.Number) string { return fmt.Sprintf("%08d%s", uint64(n), segmentSuffix) }

// BodyName returns the file name of a large body.
func BodyName(r segment.BodyRef) string {
	return fmt.Sprintf("%016x-%016x%s", uint64(r.Term), r.Seq, bodySuffix)
}

// SnapshotName returns the file name of the snapshot at index i.
func SnapshotName(i segment.Index) string { return fmt.Sprintf("%020d%s", uint64(i), snapshotSuffix) }

// ParseSegmentName is the inverse of SegmentName. ok is false for any other name.
func ParseSegmentName(name string) (n segment.Number, ok bool) {
	v, ok := parseName(name, segmentSuffix, 10)
	n = segment.Number(v)
	return n, ok && n > 0 && SegmentName(n) == name
}

// ParseBodyName is the inverse of BodyName.
func ParseBodyName(name string) (r segment.BodyRef, ok bool) {
	term, rest, ok := strings.Cut(name, "-")
	if !ok {
		return segment.BodyRef{}, false
	}
	t, okTerm := parseName(term, "", 16)
	s, okSeq := parseName(rest, bodySuffix, 16)
	r = segment.BodyRef{Term: segment.Term(t), Seq: s}
	return r, okTerm && okSeq && BodyName(r) == name
}

// ParseSnapshotName is the inverse of SnapshotName.
func ParseSnapshotName(name string) (i segment.Index, ok bool) {
	v, ok := parseName(name, snapshotSuffix, 10)
	i = segment.Index(v)
	return i, ok && SnapshotName(i) == name
}

func parseName(name, suffix string, base int) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok {
		return 0, false
	}
	v, err := strconv.ParseUint(digits, base, 64)
	return v, err == nil
}

// isOurTmp reports whether name is a temporary file of an interrupted operation. Such a file was never used, so
// removing it loses nothing.
func isOurTmp(name string) bool {
	base, ok := strings.CutSuffix(name, TmpSuffix)
	if !ok {
		return false
	}
	_, snapshot := ParseSnapshotName(base)
	_, body := ParseBodyName(base)
	return base == ManifestName || base == HardStateName || snapshot || body
}

// LostTailName is an empty file in a log's directory. It says that the disk may lack writes of this boot.
const LostTailName = "lost-tail.tmp"

// DirList is the content of a group's directory, sorted by kind of file.
type DirList struct {
	Segments  []segment.Number
	Bodies    map[segment.BodyRef]int64 // file sizes of the large bodies
	Refs      []segment.BodyRef         // keys of Bodies, sorted by file name
	Snapshots []segment.Index
	Tmps      []string
	Unknown   []string
}

// ListDir lists a group's directory.
func ListDir(fs fsync.FS, dir string) (DirList, error) {
	d := DirList{Bodies: map[segment.BodyRef]int64{}}
	entries, err := fs.List(dir)
	if err != nil {
		return d, err
	}
	for _, e := range entries {
		if e.Kind != fsync.Regular {
			d.Unknown = append(d.Unknown, e.Name)
			continue
		}
		n, isSegment := ParseSegmentName(e.Name)
		ref, isBody := ParseBodyName(e.Name)
		i, isSnapshot := ParseSnapshotName(e.Name)
		switch {
		case e.Name == ManifestName, e.Name == HardStateName:
		case isSegment:
			d.Segments = append(d.Segments, n)
		case isBody:
			d.Refs = append(d.Refs, ref)
			d.Bodies[ref] = e.Size
		case isSnapshot:
			d.Snapshots = append(d.Snapshots, i)
		case isOurTmp(e.Name), e.Name == LostTailName:
			d.Tmps = append(d.Tmps, e.Name)
		default:
			d.Unknown = append(d.Unknown, e.Name)
		}
	}
	return d, nil
}
