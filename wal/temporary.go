package wal

import (
	"errors"

	"weida/segment"
)

// A temporary log (Origin.Temporary) keeps the name that every log has while it is being built. No later process reads
// a directory with that name, so nothing in it has to reach the disk in any order. A log that is removed soon after its
// creation therefore costs no flush. A flush that its owner requests is made as for any other log.
//
// An exclusive queue has such a log, because it often lives for one reply. An ordinary log would take about ten flushes
// to be created, claimed, closed and removed. After a restart the queue is empty, and refuses messages until the
// control leader deletes it.

func (s *Store) isTemporary(g segment.GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.temporary[g]
}

// createTemporary is createLog for a temporary log.
func (s *Store) createTemporary(g segment.GroupID, o *Origin) (*Log, error) {
	s.mu.Lock()
	s.known[g], s.temporary[g] = true, true
	s.mu.Unlock()
	l := newLog(s, g)
	if err := s.build(l, l.dir, o); err != nil {
		return nil, errors.Join(err, s.removeTemporary(g))
	}
	return l, nil
}

// removeTemporary is removeGroup for a temporary log. The next OpenStore removes what an error leaves.
func (s *Store) removeTemporary(g segment.GroupID) error {
	s.mu.Lock()
	delete(s.known, g)
	delete(s.held, g)
	delete(s.temporary, g)
	s.mu.Unlock()
	s.watermarks.releaseBoth(g)
	return s.removeTree(s.groupDir(g) + newSuffix)
}

// closesUnflushed reports whether Close may leave the log as a killed process would. Its files must not be closed
// during a flush.
func (l *Log) closesUnflushed() bool {
	return l.temporary && l.Advance() == nil && len(l.flush.marks) == 0
}
