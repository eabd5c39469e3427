package dormant

import (
	"maps"
	"slices"
	"sync"
)

// A Set remembers at least as many changes as it has replicas, within these bounds. Each change keeps a summary in
// memory, and a longer list would cost a reader more than the whole set.
const journalMin, journalMax = 128, 8192

// Set has the summaries of a node's dormant replicas. The zero value is empty. Any goroutine may call it.
type Set struct {
	mu      sync.RWMutex
	byUID   map[uint64]*Summary // guarded by mu
	journal []Change            // guarded by mu; the latest changes, oldest first
	end     Cursor              // guarded by mu; how many changes there have been
}

// Cursor is a position in the changes of a Set. The zero value is that of the empty set.
type Cursor uint64

// Change says that a replica has become dormant, or has ceased to be.
type Change struct {
	Summary *Summary
	Dormant bool
}

// Changes is what has happened to a Set after a cursor.
type Changes struct {
	// Reset says that the set has forgotten some of them. List then has every dormant replica, and the reader begins
	// again with none.
	Reset bool
	List  []Change // oldest first
	Next  Cursor
}

// Get returns the summary of a dormant replica, or nil.
func (t *Set) Get(uid uint64) *Summary {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byUID[uid]
}

// Len counts the dormant replicas.
func (t *Set) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byUID)
}

// All returns the summaries in no order.
func (t *Set) All() []*Summary {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.AppendSeq(make([]*Summary, 0, len(t.byUID)), maps.Values(t.byUID))
}

// Since returns the changes after a cursor. A reader that keeps up thus never visits the other replicas.
func (t *Set) Since(c Cursor) Changes {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if behind := int(t.end - c); behind <= len(t.journal) {
		return Changes{List: slices.Clone(t.journal[len(t.journal)-behind:]), Next: t.end}
	}
	all := make([]Change, 0, len(t.byUID))
	for _, s := range t.byUID {
		all = append(all, Change{s, true})
	}
	return Changes{Reset: true, List: all, Next: t.end}
}

// Add takes the summary of a replica that was not dormant.
func (t *Set) Add(s *Summary) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byUID == nil {
		t.byUID = make(map[uint64]*Summary)
	}
	t.byUID[s.Group.ID] = s
	t.recordLocked(Change{s, true})
}

// Remove reports whether the replica was dormant.
func (t *Set) Remove(uid uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byUID[uid]
	if s != nil {
		delete(t.byUID, uid)
		t.recordLocked(Change{s, false})
	}
	return s != nil
}

func (t *Set) recordLocked(c Change) {
	if kept := min(max(len(t.byUID), journalMin), journalMax); len(t.journal) >= 2*kept {
		t.journal = slices.Delete(t.journal, 0, len(t.journal)-kept)
	}
	t.journal = append(t.journal, c)
	t.end++
}
