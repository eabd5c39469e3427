package segment

import "fmt"

// CorruptError reports damage: bad bytes before a promise, or bytes that a crash cannot leave. The log is never cut
// there.
type CorruptError struct {
	Path  string // filled in by the caller that knows it
	Group GroupID
	At    Position
	Index Index // of the entry concerned, 0 if unknown
	Cause string
}

func (e *CorruptError) Error() string {
	path := fileName(e.Path, e.Group, e.At.Segment)
	if e.Group == 0 { // a file of the node
		return fmt.Sprintf("%s is corrupt at byte %d: %s; nothing was cut or deleted; restore this file, or let the "+
			"node join again with an empty directory and rebuild its replicas from their peers", path, e.At.Pos, e.Cause)
	}
	return fmt.Sprintf("%s is corrupt at byte %d: %s; nothing was cut or deleted; "+
		"other groups are not affected; if the group's other replicas are a majority, restore nothing: the running node "+
		"rebuilds this replica from them; otherwise, as on a single node, stop the node and restore the whole directory "+
		"of this group from one copy", path, e.At.Pos, e.Cause)
}

// VersionError is a record of a format version this build does not know; it is not damage.
type VersionError struct {
	Path      string // filled in by the caller that knows it
	Group     GroupID
	At        Position
	Got, Want uint8
}

func (e *VersionError) Error() string {
	path := fileName(e.Path, e.Group, e.At.Segment)
	return fmt.Sprintf("%s at byte %d has format version %d, this build reads version %d; "+
		"nothing was changed; start a build that knows it", path, e.At.Pos, e.Got, e.Want)
}

// fileName names a file in an error: by its path if that is known, otherwise by group and segment.
func fileName(path string, g GroupID, n Number) string {
	if path != "" {
		return path
	}
	return fmt.Sprintf("group %d %08d.seg", uint64(g), uint64(n))
}
