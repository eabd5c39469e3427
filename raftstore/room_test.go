package raftstore

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"weida/raftstore/internal/fixture"
	"weida/segment"
	"weida/wal"
)

// roomRig is a room, and the log below it as a set of refs.
type roomRig struct {
	*room
	t   *testing.T
	log map[BodyRef]bool
}

func newRoomRig(t *testing.T, o roomOptions) *roomRig {
	r := &roomRig{t: t, log: map[BodyRef]bool{}}
	o.here = func(c segment.Commit) bool { return r.log[c.Ref] }
	r.room = newRoom(o)
	return r
}

func (r *roomRig) body(from NodeID, ref BodyRef, n int) bool {
	return r.putBody(from, ref, segment.DigestOf(fixture.Body(ref, n)), fixture.Body(ref, n))
}

// check fails unless the room's books are right.
func (r *roomRig) check() {
	r.t.Helper()
	bytes, files, n := int64(0), 0, 0
	for _, l := range []*itemList{&r.idle, &r.needed} {
		count := 0
		var last *roomItem
		for it := l.first; it != nil; it = it.next {
			if it.prev != last || r.items[it.ref] != it || (it.need == nil) != (l == &r.idle) {
				r.t.Fatalf("item %v is in the wrong place", it.ref)
			}
			if l == &r.idle && !it.arrived() {
				r.t.Fatalf("item %v is nothing", it.ref)
			}
			if l == &r.idle && it.file != nil {
				files++
			}
			bytes += int64(len(it.payload))
			last = it
			count++
		}
		if l.last != last || l.len != count {
			r.t.Fatal("a list is broken")
		}
		n += count
	}
	if bytes != r.bytes || files != r.files || n != len(r.items) || bytes > r.o.bytes {
		r.t.Fatalf("books: %d bytes of %d, %d files, %d items", r.bytes, bytes, r.files, len(r.items))
	}
	if b := r.o.budget; b != nil && b.used.Load() != bytes {
		r.t.Fatalf("budget %d, held %d", b.used.Load(), bytes)
	}
}

func TestRoomBodyBeforeAndAfterEntry(t *testing.T) {
	r := newRoomRig(t, roomOptions{})
	a, b, c := fixture.Ref(2, 1), fixture.Ref(2, 2), fixture.Ref(2, 3)
	e := fixture.Entry(5, 2, fixture.Commit(a, 10), fixture.Commit(b, 20), fixture.Commit(c, 30))
	r.log[c] = true
	r.body(1, a, 10)
	if r.ready(e) || r.missing() != 1 {
		t.Fatalf("ready without a body, or %d missing", r.missing())
	}
	if !r.body(1, b, 20) || !r.ready(e) {
		t.Fatal("not ready with all bodies")
	}
	r.check()
	var app wal.Append
	r.give(e, &app)
	if len(app.Bodies) != 2 || !bytes.Equal(app.Bodies[1].Payload, fixture.Body(b, 20)) || len(r.items) != 0 {
		t.Fatalf("gave %+v, kept %d", app.Bodies, len(r.items))
	}
	r.check()
	if !r.ready(&segment.Entry{Index: 6, Type: segment.EntryConfChangeV2, Data: []byte("x")}) {
		t.Fatal("a configuration needs no body")
	}
	if r.ready(&segment.Entry{Index: 7, Data: []byte("x")}) {
		t.Fatal("ready without a commit table")
	}
}

// Row 47: bytes that are not what the entry's digest names are dropped, counted, and asked for elsewhere.
func TestRoomWrongBody(t *testing.T) {
	ref := fixture.Ref(2, 1)
	for _, before := range []bool{true, false} {
		r := newRoomRig(t, roomOptions{})
		e := fixture.Entry(5, 2, fixture.Commit(ref, 10))
		put := func() { r.putBody(3, ref, segment.DigestOf([]byte("wrong")), []byte("wrong")) }
		if before {
			put()
		}
		if r.ready(e) {
			t.Fatal("a wrong body made the entry ready")
		}
		if !before {
			put()
		}
		if r.ready(e) || r.wrong[3] != 1 {
			t.Fatalf("ready, or wrong bodies are not counted: %v", r.wrong)
		}
		r.check()
		r.ticked(1)
		if list := r.asks(1, []NodeID{1, 3}); len(list) != 1 || list[0].to != 1 {
			t.Fatalf("asks %+v", list)
		}
		r.body(1, ref, 10)
		if !r.ready(e) {
			t.Fatal("not ready with the right body")
		}
		r.check()
	}
}

// A missing body is asked for after a tick: of the leader first, then of the others in turn, at once when one does
// not have it, and only as long as an entry needs it.
func TestRoomAsks(t *testing.T) {
	r := newRoomRig(t, roomOptions{})
	ref := fixture.Ref(2, 1)
	e := fixture.Entry(5, 2, fixture.Commit(ref, 10))
	r.ready(e)
	others := []NodeID{1, 2, 4}
	if list := r.asks(2, others); list != nil {
		t.Fatalf("asked before it could have come: %+v", list)
	}
	var asked []NodeID
	for range 14 {
		r.ticked(1)
		r.ready(e)
		for _, a := range r.asks(2, others) {
			asked = append(asked, a.to)
			if len(a.wants) != 1 || a.wants[0].Index != 5 || a.wants[0].Body != fixture.Commit(ref, 10) {
				t.Fatalf("asks %+v", a)
			}
		}
	}
	if !slices.Equal(asked, []NodeID{2, 1, 4, 2, 1}) {
		t.Fatalf("asked %v", asked)
	}
	// 2 and 1 were asked again: 4 is asked at once, and then all were.
	r.putAbsent(ref)
	if list := r.asks(2, others); len(list) != 1 {
		t.Fatal("absent, and nobody else was asked at once")
	}
	r.putAbsent(ref)
	if list := r.asks(2, others); len(list) != 0 {
		t.Fatalf("nobody has it, and all are asked again at once: %+v", list)
	}
	r.ticked(roomAskAgain)
	if list := r.asks(2, others); len(list) != 1 {
		t.Fatal("nobody is asked again")
	}
	if list := r.asks(0, nil); list != nil {
		t.Fatalf("asked nobody: %+v", list)
	}
	r.ticked(roomNeedTicks)
	if r.missing() != 0 || len(r.items) != 0 {
		t.Fatal("a need that nobody repeats is kept")
	}
	r.check()
}

// A tombstone counts only for a body that an entry asked for, from that entry on.
func TestRoomTombstone(t *testing.T) {
	r := newRoomRig(t, roomOptions{})
	a, b := fixture.Ref(2, 1), fixture.Ref(2, 2)
	if r.putSettled(1, a, 9) {
		t.Fatal("took a tombstone that nobody asked for")
	}
	big := fixture.Commit(b, 100)
	big.Large = true
	e := fixture.Entry(5, 2, fixture.Commit(a, 10), big)
	r.ready(e)
	if r.putSettled(1, a, 9) {
		t.Fatal("took a tombstone of a node that was not asked")
	}
	r.ticked(1)
	r.asks(1, []NodeID{1, 2})
	if r.putSettled(1, a, 4) || r.putSettled(2, a, 9) {
		t.Fatal("took a tombstone from before the entry, or of a node that was not asked")
	}
	if !r.putSettled(1, a, 9) || !r.putSettled(1, b, 9) || !r.ready(e) {
		t.Fatal("not ready with tombstones")
	}
	var app wal.Append
	r.give(e, &app)
	if !slices.Equal(app.Voids, []wal.Void{{Ref: a, Settled: 9}, {Ref: b, Settled: 9}}) {
		t.Fatalf("gave %+v", app)
	}
	r.check()
}

// A body of a snapshot, which no commit record proves, counts only from a node that was asked for it.
func TestRoomLoose(t *testing.T) {
	r := newRoomRig(t, roomOptions{})
	a := fixture.Ref(2, 1)
	r.body(3, a, 10)
	var app wal.Append
	r.want(7, segment.Commit{Ref: a})
	if r.giveLoose(a, &app) {
		t.Fatal("took what came by itself")
	}
	list := r.asks(1, []NodeID{1, 2})
	if len(list) != 1 || list[0].to != 1 || !list[0].wants[0].Loose || list[0].wants[0].Index != 7 {
		t.Fatalf("asks %+v", list)
	}
	if r.body(3, a, 20) || r.putSettled(3, a, 9) {
		t.Fatal("took the body of a node that was not asked")
	}
	r.ticked(roomAskAgain)
	r.want(7, segment.Commit{Ref: a})
	if list = r.asks(1, []NodeID{1, 2}); len(list) != 1 || list[0].to != 2 {
		t.Fatalf("asks %+v", list)
	}
	if !r.body(1, a, 30) || !r.giveLoose(a, &app) || len(app.Bodies[0].Payload) != 30 { // late, and asked
		t.Fatal("did not take the body of a node that was asked")
	}
	big := segment.Commit{Ref: fixture.Ref(2, 2), Length: 100_000, Digest: Digest{1}, Large: true}
	r.want(7, big)
	if list = r.asks(1, nil); !list[0].wants[0].Loose || list[0].wants[0].Body != big {
		t.Fatalf("asks %+v", list)
	}
	r.check()
}

// What nobody asked for never drives out what an entry needs; what an entry needs drives out the rest, and what
// later entries need.
func TestRoomBounds(t *testing.T) {
	r := newRoomRig(t, roomOptions{bytes: 1 << 20, count: 100})
	const n = 60 << 10
	var needed []segment.Commit
	for i := range uint64(8) {
		needed = append(needed, fixture.Commit(fixture.Ref(2, 100+i), n))
	}
	first, second := fixture.Entry(5, 2, needed[:4]...), fixture.Entry(6, 2, needed[4:]...)
	r.ready(second)
	for i := range 4 {
		r.body(1, needed[4+i].Ref, n)
	}
	for i := range uint64(200) {
		r.body(1, fixture.Ref(2, 1000+i), n)
		r.check()
	}
	if !r.ready(second) {
		t.Fatal("bodies that nobody asked for drove out needed ones")
	}
	r.ready(first)
	for i := range 4 {
		if !r.body(1, needed[i].Ref, n) {
			t.Fatal("a needed body was not taken although others could go")
		}
		r.check()
	}
	// The needs of later entries fill the rest; those of an earlier one still get in.
	var later []segment.Commit
	for i := range uint64(40) {
		later = append(later, fixture.Commit(fixture.Ref(2, 2000+i), n))
	}
	last := fixture.Entry(9, 2, later...)
	r.ready(last)
	for _, c := range later {
		r.body(1, c.Ref, n)
		r.check()
	}
	early := fixture.Commit(fixture.Ref(2, 50), n)
	r.ready(fixture.Entry(4, 2, early))
	if !r.body(1, early.Ref, n) || !r.ready(first) || !r.ready(second) || r.ready(last) {
		t.Fatal("later entries came first")
	}
	r.check()
}

// A body that nobody asked for is not driven out by a newer one before it is stale.
func TestRoomStale(t *testing.T) {
	r := newRoomRig(t, roomOptions{count: 3})
	for i := range uint64(3) {
		r.body(1, fixture.Ref(2, 1+i), 10)
	}
	if r.body(1, fixture.Ref(2, 9), 10) {
		t.Fatal("a newer body drove out one that is needed before it")
	}
	r.ticked(roomStaleTicks)
	if !r.body(1, fixture.Ref(2, 9), 10) || r.items[fixture.Ref(2, 1)] != nil || r.items[fixture.Ref(2, 2)] == nil {
		t.Fatal("a stale body did not make way")
	}
	r.check()
}

// Refs are bound to terms.
func TestRoomTerms(t *testing.T) {
	r := newRoomRig(t, roomOptions{})
	old, needed, now := fixture.Ref(2, 1), fixture.Ref(2, 2), fixture.Ref(3, 1)
	r.body(1, old, 10)
	r.body(1, now, 10)
	e := fixture.Entry(5, 2, fixture.Commit(needed, 10))
	r.ready(e)
	r.committed(3)
	if r.items[old] != nil || r.items[now] == nil {
		t.Fatal("the wrong bodies were dropped")
	}
	if r.body(1, fixture.Ref(2, 7), 10) {
		t.Fatal("took a body of a dead term that nobody asked for")
	}
	if !r.body(1, needed, 10) || !r.ready(e) { // of an entry that this log still lacks
		t.Fatal("refused a body that an entry needs")
	}
	r.check()
	r.clear()
	r.check()
}

// A node's rooms share a budget, and each may hold the bodies of an entry whatever the others do.
func TestRoomBudget(t *testing.T) {
	b := &roomBudget{limit: 1 << 20}
	one, two := newRoomRig(t, roomOptions{budget: b}), newRoomRig(t, roomOptions{budget: b})
	for i := range uint64(100) {
		one.body(1, fixture.Ref(2, 1+i), 60<<10)
	}
	if one.bytes > 1<<20 {
		t.Fatalf("%d bytes", one.bytes)
	}
	var list []segment.Commit
	for i := range uint64(4) {
		list = append(list, fixture.Commit(fixture.Ref(2, 1+i), 60<<10))
	}
	e := fixture.Entry(5, 2, list...)
	two.ready(e)
	for _, c := range list {
		if !two.body(1, c.Ref, 60<<10) {
			t.Fatal("another group's bodies keep this one from its own")
		}
	}
	if !two.ready(e) {
		t.Fatal("not ready")
	}
	one.clear()
	two.clear()
	if b.used.Load() != 0 {
		t.Fatalf("%d bytes are not given back", b.used.Load())
	}
}

// TestRoomRandom drives a room with everything at once: its books stay right, it never holds more than it may, and an
// entry whose bodies keep coming becomes ready.
//
// WEIDA_RUNS sets the number of rooms, WEIDA_SEED replays one.
func TestRoomRandom(t *testing.T) {
	runRoom(t, 2915212424174) // the room is full of what earlier entries wanted, until that is forgotten
	histories(t, 30, runRoom)
}

func runRoom(t *testing.T, seed uint64) {
	defer func() {
		if t.Failed() {
			t.Logf("replay with WEIDA_SEED=%d go test ./raftstore -run TestRoomRandom", seed)
		}
	}()
	rng := rand.New(rand.NewPCG(seed, 4))
	b := &roomBudget{limit: 700 << 10}
	r := newRoomRig(t, roomOptions{bytes: 600 << 10, count: 50, budget: b})
	ref := func() BodyRef { return fixture.Ref(Term(2+rng.IntN(2)), 1+rng.Uint64N(80)) }
	size := func(ref BodyRef) int { return int(ref.Seq*977) % 60_000 }
	entry := func() *segment.Entry {
		i, term := Index(1+rng.IntN(20)), Term(2)
		var list []segment.Commit
		for k := range uint64(1 + rng.IntN(4)) {
			x := fixture.Ref(term, uint64(i)*4+k)
			list = append(list, fixture.Commit(x, size(x)))
		}
		return fixture.Entry(i, term, list...)
	}
	answer := func(all bool) {
		for _, a := range r.asks(1, []NodeID{1, 2}) {
			for _, w := range a.wants {
				if all || rng.IntN(2) == 0 {
					r.body(a.to, w.Body.Ref, int(w.Body.Length))
				}
			}
		}
	}
	for range 3000 {
		switch rng.IntN(8) {
		case 0, 1:
			x := ref()
			r.body(1, x, size(x))
		case 2:
			x := ref()
			r.putBody(2, x, segment.DigestOf([]byte("no")), []byte("no"))
		case 3:
			r.putSettled(1, ref(), Index(rng.IntN(30)))
		case 4:
			r.ticked(rng.IntN(3))
			answer(false)
		case 5:
			r.putAbsent(ref())
		default:
			if e := entry(); r.ready(e) {
				var app wal.Append
				r.give(e, &app)
				for _, b := range app.Bodies {
					if !bytes.Equal(b.Payload, fixture.Body(b.Ref, size(b.Ref))) {
						t.Fatalf("gave a wrong body %v", b.Ref)
					}
				}
			}
		}
		r.check()
	}
	e := entry()
	for n := 0; !r.ready(e); n++ {
		if n > roomNeedTicks+2*roomAskAgain {
			t.Fatal("an entry whose bodies come never gets ready")
		}
		r.ticked(1)
		answer(true)
	}
}
