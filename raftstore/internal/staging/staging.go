// Package staging owns the bodies that a replica has received but cannot append yet, and the list of bodies that it
// still needs. It decides which to keep and whom to ask for the missing ones. It does no I/O.
//
// Bodies and entries travel on different connections, so either may arrive first:
//
//	PutBody, PutFile, PutSettled ─▶ ┌──────┐ ◀─ Ready(entry): are all its bodies here?
//	                                │ Area │
//	    Requests: whom to ask next ◀─└──────┘ ─▶ Take(entry): move them into the entry's batch
//
// A body is claimed while an entry, a snapshot or a repair needs it, and unclaimed otherwise. When space runs out,
// unclaimed bodies are evicted or refused. A claimed body is evicted only for the body of an earlier entry.
package staging

import (
	"slices"

	"weida/raftstore/internal/base"
	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// Options configures an Area.
type Options struct {
	// Stored reports whether the log holds the body of a commit record, or a tombstone for it.
	Stored func(segment.Commit) bool
	// Streaming reports whether a large body is being received. Such a body is not requested.
	Streaming func(segment.BodyRef) bool
	// DropFile deletes a large body that is not needed.
	DropFile func(*wal.BodyFile)
	// Budget is the memory limit that the areas of a node share; nil for none.
	Budget *Budget
	// SkipVerify accepts a body that does not match its commit record. Tests use it to show that the check is needed.
	SkipVerify bool
}

const (
	// bytesMax limits the inline bytes of one area. It fits a leader's window and one more entry with a medium body.
	bytesMax = 5 << 20
	// countMax limits the unclaimed bodies and, separately, the claimed ones.
	countMax = 8192
	// filesMax limits the unclaimed large bodies.
	filesMax = 64

	// staleTicks is the age at which a newer unclaimed body may evict an unclaimed body.
	staleTicks = 20
	// claimTicks is how long a claim lasts unless it is repeated.
	claimTicks = 20
)

// Area is the staging area of one replica. Only the replica's shard uses it.
type Area struct {
	o        Options
	bytesMax int64
	countMax int
	tick     uint64
	floor    segment.Term // unclaimed bodies of lower terms are refused

	items      map[segment.BodyRef]*item
	unclaimed  itemList // oldest first
	claimed    itemList // in the order of the claims
	bytes      int64    // of all inline bodies
	files      int      // large bodies in unclaimed
	mismatches map[base.NodeID]uint64
	spent      [][]byte // frames of the bodies that Take has handed out
	position   streamPosition
	looseSize  int64 // the size that is assumed for a loose body
	requests   int   // made so far
	full       bool  // see Full
}

// Content is what has arrived for a reference: an inline body, a large body, a tombstone, or nothing.
type Content struct {
	Inline  bool
	Payload []byte         // of an inline body
	Digest  segment.Digest // of an inline body
	frame   []byte         // holds Payload, and may be reused once that is written
	File    *wal.BodyFile
	Settled segment.Index // of a tombstone: the body was settled at or before this index
}

// Arrived reports whether there is a body or a tombstone.
func (c Content) Arrived() bool { return c.Inline || c.File != nil || c.Settled != 0 }

// item is the state of one reference. It has content, a claim, or both.
type item struct {
	Content
	ref        segment.BodyRef
	from       base.NodeID // sender of the content
	arrivedAt  uint64      // tick
	claim      *claim
	prev, next *item
}

// New returns an empty area.
func New(o Options) *Area {
	return &Area{
		o: o, bytesMax: bytesMax, countMax: countMax, looseSize: looseBytes,
		items: make(map[segment.BodyRef]*item), mismatches: make(map[base.NodeID]uint64),
	}
}

// Ready reports whether every body of an entry is staged or stored, and claims them all. Missing bodies are requested
// from the next tick on. The caller repeats the call to keep the claims alive.
func (a *Area) Ready(e *segment.Entry) bool {
	a.full = false
	if e.Type != segment.EntryNormal {
		return true
	}
	all := true
	err := segment.EachCommit(e.Data, func(c segment.Commit) error {
		all = a.readyBody(e.Index, c) && all
		return nil
	})
	return all && err == nil
}

func (a *Area) readyBody(i segment.Index, c segment.Commit) bool {
	it := a.verified(c)
	arrived := it != nil && it.Arrived()
	if !arrived && a.o.Stored(c) {
		a.drop(it)
		return true
	}
	if it != nil || a.makeRoom(i) {
		if fresh := a.claim(it, i, c); fresh != nil {
			fresh.expected = !c.Large
		}
		if !arrived && !c.Large {
			a.position.missing(a.items[c.Ref].claim, a.tick)
		}
	}
	return arrived
}

// makeRoom reports whether entry i may claim another body. At the limit, a claim of a later entry gives way, because
// that entry cannot be appended first.
func (a *Area) makeRoom(i segment.Index) bool {
	if a.claimed.len < a.countMax {
		return true
	}
	for it := a.claimed.last; it != nil && !a.full; it = it.prev {
		if it.claim.index > i {
			a.drop(it)
			return true
		}
	}
	a.full = true
	return false
}

// Full reports whether the last call of Ready has left bodies unclaimed, because earlier entries have all the claims.
func (a *Area) Full() bool { return a.full }

// WantLoose claims a body that no entry names but that the snapshot at index i holds, and requests it at once. The
// caller repeats the call to keep the claim alive.
//
// A snapshot has no digest for an inline body, so an unrequested copy is discarded. The body must come from a node that
// was asked and read it from its disk. That node is trusted as much as the sender of the snapshot.
func (a *Area) WantLoose(i segment.Index, c segment.Commit) {
	it := a.items[c.Ref]
	if it != nil && it.claim == nil && it.Inline {
		a.drop(it)
		it = nil
	}
	if fresh := a.claim(it, i, c); fresh != nil {
		fresh.loose, fresh.due = true, a.tick
	}
}

// WantAgain claims a body of entry i whose stored copy is damaged, and requests it at once. An unrequested copy is
// accepted if it matches the commit record. The caller repeats the call to keep the claim alive.
func (a *Area) WantAgain(i segment.Index, c segment.Commit) {
	if fresh := a.claim(a.verified(c), i, c); fresh != nil {
		fresh.due = a.tick
	}
}

// claim records that index i needs the body c, whose item is it or nil. It returns the claim if that is new.
func (a *Area) claim(it *item, i segment.Index, c segment.Commit) (fresh *claim) {
	if it == nil {
		it = &item{ref: c.Ref}
		a.items[c.Ref] = it
	} else if it.claim == nil {
		a.unlink(it)
	}
	if it.claim == nil {
		fresh = &claim{index: i, body: c, due: a.tick + firstRequestTicks}
		it.claim = fresh
		a.link(it)
	}
	it.claim.index, it.claim.repeatedAt = min(it.claim.index, i), a.tick
	return fresh
}

// verified returns the item of c, or nil. Content that does not match c is dropped first and, if it is claimed,
// requested from the next node.
func (a *Area) verified(c segment.Commit) *item {
	it := a.items[c.Ref]
	if it == nil || a.matches(it, c) {
		return it
	}
	a.mismatches[it.from]++
	a.drop(it)
	if it.claim == nil {
		return nil
	}
	it.claim.tryNext(a.tick)
	a.items[it.ref] = it
	a.link(it)
	return it
}

// matches reports whether the item's body, if it has one, has the length and digest of c.
func (a *Area) matches(it *item, c segment.Commit) bool {
	switch {
	case a.o.SkipVerify:
		return true
	case it.Inline:
		return !c.Large && int64(len(it.Payload)) == c.Length && it.Digest == c.Digest
	case it.File != nil:
		return c.Large && it.File.Length() == c.Length && it.File.Digest() == c.Digest
	}
	return true
}

// Mismatches counts the bodies from a node that did not match their commit record.
func (a *Area) Mismatches(from base.NodeID) uint64 { return a.mismatches[from] }

// Take moves the staged bodies of a ready entry into the batch that holds the entry.
func (a *Area) Take(e *segment.Entry, batch *wal.Append) {
	if e.Type != segment.EntryNormal {
		return
	}
	err := segment.EachCommit(e.Data, func(c segment.Commit) error {
		if frame := a.Peek(c.Ref).frame; frame != nil {
			a.spent = append(a.spent, frame)
		}
		if a.TakeBody(c.Ref, batch); !c.Large {
			a.position.taken = c.Ref
		}
		return nil
	})
	if err != nil {
		panic("bug: raftstore: decode an entry that was ready: " + err.Error())
	}
}

// Written says that every batch that Take has filled is written, so that the memory of its bodies can be reused.
func (a *Area) Written() {
	for _, frame := range a.spent {
		base.FreeBuffer(frame)
	}
	a.spent = nil
}

// TakeBody moves whatever has arrived for ref into a batch, and ends its claim.
func (a *Area) TakeBody(ref segment.BodyRef, batch *wal.Append) {
	switch c := a.Remove(ref); {
	case c.Inline:
		batch.Bodies = append(batch.Bodies, wal.Body{Ref: ref, Payload: c.Payload})
	case c.File != nil:
		batch.Large = append(batch.Large, c.File)
	case c.Settled != 0:
		batch.Voids = append(batch.Voids, wal.Void{Ref: ref, Settled: c.Settled})
	}
}

// Peek returns what has arrived for ref. It stays in the area.
func (a *Area) Peek(ref segment.BodyRef) Content {
	if it := a.items[ref]; it != nil {
		return it.Content
	}
	return Content{}
}

// Remove ends the claim on ref and returns what has arrived. The caller then owns the file, if there is one.
func (a *Area) Remove(ref segment.BodyRef) Content {
	it := a.items[ref]
	if it == nil {
		return Content{}
	}
	a.unlink(it)
	delete(a.items, ref)
	return a.release(it)
}

// drop removes an item, which may be nil, and deletes its file.
func (a *Area) drop(it *item) {
	if it == nil {
		return
	}
	if f := a.Remove(it.ref).File; f != nil {
		a.o.DropFile(f)
	}
}

// PutBody stages an inline body whose digest d has been verified. It reports whether the body was accepted.
func (a *Area) PutBody(from base.NodeID, ref segment.BodyRef, d segment.Digest, payload []byte) bool {
	return a.putInline(from, ref, Content{Inline: true, Digest: d, Payload: payload})
}

// PutFrame is PutBody for a decoded body frame. The area reuses p.Frame, if that is set, once the body is written.
func (a *Area) PutFrame(from base.NodeID, p *codec.Payload) bool {
	c := Content{Inline: true, Digest: p.Body.Digest, Payload: p.Bytes}
	if base.Reusable(p.Frame) {
		c.frame = p.Frame
	}
	return a.putInline(from, p.Body.Ref, c)
}

func (a *Area) putInline(from base.NodeID, ref segment.BodyRef, c Content) bool {
	a.o.Budget.noteArrival()
	if a.position.pass(ref); a.position.duplicate(ref) && a.items[ref] == nil {
		return false
	}
	return a.put(&item{ref: ref, from: from, Content: c})
}

// PutFile stages a finished large body. If it returns false, the caller still owns the file.
func (a *Area) PutFile(from base.NodeID, f *wal.BodyFile) bool {
	return a.put(&item{ref: f.Ref(), from: from, Content: Content{File: f}})
}

// PutSettled stages a tombstone for a body that was settled at or before the committed index at. It is accepted only
// from a node that was asked. at must not precede the claiming entry, since no body is settled before its entry.
func (a *Area) PutSettled(from base.NodeID, ref segment.BodyRef, at segment.Index) bool {
	it := a.items[ref]
	if it == nil || it.claim == nil || at < it.claim.index || !slices.Contains(it.claim.asked, from) {
		return false
	}
	return a.put(&item{ref: ref, from: from, Content: Content{Settled: at}})
}

// PutAbsent records that the node that was asked cannot provide a body, so that the next node is asked. A leader
// also says so unasked, of the last body that it has skipped.
func (a *Area) PutAbsent(ref segment.BodyRef) {
	a.position.pass(ref)
	if it := a.items[ref]; it != nil && it.claim != nil && it.claim.inFlight && !it.Arrived() {
		it.claim.tryNext(a.tick)
	}
}

// PutUnsure is PutAbsent for a node that may have a copy all the same. It may give that to the others, so their earlier
// answers no longer count.
func (a *Area) PutUnsure(ref segment.BodyRef) {
	a.PutAbsent(ref)
	if it := a.items[ref]; it != nil && it.claim != nil {
		it.claim.lacking = nil
	}
}

// PutLacking is PutAbsent for a node that is sure to have no readable copy.
func (a *Area) PutLacking(from base.NodeID, ref segment.BodyRef) {
	a.PutAbsent(ref)
	it := a.items[ref]
	if it == nil || it.claim == nil || it.Arrived() || !slices.Contains(it.claim.asked, from) {
		return
	}
	if !slices.Contains(it.claim.lacking, from) {
		it.claim.lacking = append(it.claim.lacking, from)
		return
	}
	a.unlink(it) // it goes last, or bodies that nobody has would use up all requests
	a.link(it)
}

// Lacks reports whether a claimed body has not arrived, and n has said that it has no readable copy. So must all nodes
// that were members at the last request, because one that has left since may have given the body to n.
func (a *Area) Lacks(n base.NodeID, ref segment.BodyRef) bool {
	it := a.items[ref]
	if it == nil || it.claim == nil || it.Arrived() {
		return false
	}
	mayHave := func(n base.NodeID) bool { return !slices.Contains(it.claim.lacking, n) }
	return !mayHave(n) && !slices.ContainsFunc(it.claim.members, mayHave)
}

// put stages new content, unless it is obsolete, a duplicate or a mismatch, or there is no space for it.
func (a *Area) put(it *item) bool {
	old := a.items[it.ref]
	switch {
	case old == nil && it.ref.Term < a.floor, old != nil && old.Arrived():
		return false
	case old == nil:
	case !a.matches(it, old.claim.body) && !old.claim.trusts(it):
		a.mismatches[it.from]++
		a.PutAbsent(it.ref)
		return false
	default:
		old.claim.lacking = nil // even if there is no space for it
		if it.claim = old.claim; it.claim.loose && it.Inline {
			a.looseArrived(int64(len(it.Payload)))
		}
	}
	if !a.reserve(it) {
		return false
	}
	if old != nil { // it keeps its place among the claims
		old.Content, old.from, old.arrivedAt = it.Content, it.from, a.tick
		return true
	}
	it.arrivedAt = a.tick
	a.items[it.ref] = it
	a.link(it)
	return true
}

// Tick advances time by n ticks and expires the claims that were not repeated. Their bodies stay, unclaimed.
func (a *Area) Tick(n int) {
	a.tick += uint64(n)
	for it := range a.claimed.all {
		switch {
		case a.tick-it.claim.repeatedAt < claimTicks:
		case !it.Arrived() || it.Settled != 0 || it.ref.Term < a.floor:
			a.drop(it)
		default:
			a.unlink(it)
			it.claim = nil
			a.link(it)
		}
	}
}

// Committed drops the unclaimed bodies of terms below t, in which an entry has been committed. No later entry can name
// them. An earlier entry that this replica still lacks will claim its bodies when it arrives.
func (a *Area) Committed(t segment.Term) {
	if t <= a.floor {
		return
	}
	a.floor = t
	for it := range a.unclaimed.all {
		if it.ref.Term < t {
			a.drop(it)
		}
	}
}

// HasClaims reports whether any body is claimed.
func (a *Area) HasClaims() bool { return a.claimed.len > 0 }

// Clear drops all bodies and claims.
func (a *Area) Clear() {
	a.spent = nil
	for it := range a.unclaimed.all {
		a.drop(it)
	}
	for it := range a.claimed.all {
		a.drop(it)
	}
}

// link appends an item to the list that its claim determines.
func (a *Area) link(it *item) {
	if it.claim != nil {
		a.claimed.push(it)
		return
	}
	a.unclaimed.push(it)
	if it.File != nil {
		a.files++
	}
}

func (a *Area) unlink(it *item) {
	if it.claim != nil {
		a.claimed.remove(it)
		return
	}
	a.unclaimed.remove(it)
	if it.File != nil {
		a.files--
	}
}

// itemList is an intrusive doubly linked list.
type itemList struct {
	first, last *item
	len         int
}

// all iterates from the first item. The loop body may remove the current item.
func (l *itemList) all(yield func(*item) bool) {
	for it := l.first; it != nil; {
		next := it.next
		if !yield(it) {
			return
		}
		it = next
	}
}

func (l *itemList) push(it *item) {
	it.prev, it.next = l.last, nil
	if l.last != nil {
		l.last.next = it
	} else {
		l.first = it
	}
	l.last = it
	l.len++
}

func (l *itemList) remove(it *item) {
	if it.prev != nil {
		it.prev.next = it.next
	} else {
		l.first = it.next
	}
	if it.next != nil {
		it.next.prev = it.prev
	} else {
		l.last = it.prev
	}
	it.prev, it.next = nil, nil
	l.len--
}
