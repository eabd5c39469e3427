package wal

import (
	"errors"
	"fmt"
	"slices"

	"weida/fsync"
	"weida/segment"
)

// ViewLog calls use with a group's log as OpenLog would recover it, and changes nothing on disk. use may only read:
// entries, bodies and the newest snapshot. No process may have the directory open meanwhile. The errors are those of
// OpenLog and of use.
func (in *Inspection) ViewLog(fs fsync.FS, g segment.GroupID, o Options, use func(*Log) error) error {
	fs, err := Replayed(fs, in.Dir)
	if err != nil {
		return fmt.Errorf("wal: read group %d: %w", uint64(g), err)
	}
	l, err := viewLog(fs, in.Dir, g, o.withDefaults(), !in.Identity.CleanStop || slices.Contains(in.Held, g))
	if err != nil {
		return err
	}
	defer l.segs.close()
	return use(l)
}

// ScrubClosed is Log.NewScrub for a log that was closed in order. No state says which of its bodies are live, so
// Damage.Needed means nothing. The errors are those of OpenLog. The caller must call release.
func (s *Store) ScrubClosed(g segment.GroupID, found func(Damage)) (_ *Scrub, release func(), _ error) {
	l, err := viewLog(s.fs, s.dir, g, s.o, false)
	if err != nil {
		return nil, nil, err
	}
	for _, b := range l.bodies.large {
		b.leftover = false // a snapshot may name it
	}
	return l.NewScrub(found), func() { l.segs.close() }, nil
}

// viewLog recovers a log in memory. unclean says that it was not closed.
func viewLog(fs fsync.FS, dir string, g segment.GroupID, o Options, unclean bool) (*Log, error) {
	s := &Store{fs: fs, dir: dir, o: o, held: map[segment.GroupID]bool{g: unclean}}
	r := &recovery{l: newLog(s, g)}
	err := r.examine()
	if err == nil {
		r.placeParts()
		r.l.hard.state = r.l.hard.file.State()
	}
	if err = errors.Join(err, r.closeFiles()); err != nil {
		r.l.segs.close()
		return nil, fmt.Errorf("wal: read group %d: %w", uint64(g), err)
	}
	return r.l, nil
}
