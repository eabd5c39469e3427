package staging

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/raftstore/internal/base"
	"weida/raftstore/internal/fixture"
	"weida/segment"
	"weida/wal"
)

// rig is an area, with a set of references as its log.
type rig struct {
	*Area
	t   *testing.T
	log map[segment.BodyRef]bool
}

func newRig(t *testing.T, budget *Budget) *rig {
	r := &rig{t: t, log: map[segment.BodyRef]bool{}}
	r.Area = New(Options{
		Stored:    func(c segment.Commit) bool { return r.log[c.Ref] },
		Streaming: func(segment.BodyRef) bool { return false },
		Budget:    budget,
	})
	return r
}

// missing counts the claimed bodies that have not arrived.
func (r *rig) missing() (n int) {
	for it := range r.claimed.all {
		if !it.Arrived() {
			n++
		}
	}
	return n
}

func (r *rig) body(from base.NodeID, ref segment.BodyRef, n int) bool {
	return r.PutBody(from, ref, segment.DigestOf(fixture.Body(ref, n)), fixture.Body(ref, n))
}

// check verifies the area's lists and counters.
func (r *rig) check() {
	r.t.Helper()
	bytes, files, n := int64(0), 0, 0
	for _, l := range []*itemList{&r.unclaimed, &r.claimed} {
		count := 0
		var last *item
		for it := l.first; it != nil; it = it.next {
			if it.prev != last || r.items[it.ref] != it || (it.claim == nil) != (l == &r.unclaimed) {
				r.t.Fatalf("item %v is in the wrong place", it.ref)
			}
			if l == &r.unclaimed && !it.Arrived() {
				r.t.Fatalf("unclaimed item %v has no content", it.ref)
			}
			if l == &r.unclaimed && it.File != nil {
				files++
			}
			bytes += int64(len(it.Payload))
			last = it
			count++
		}
		if l.last != last || l.len != count {
			r.t.Fatal("a list is broken")
		}
		n += count
	}
	if bytes != r.bytes || files != r.files || n != len(r.items) || bytes > r.bytesMax {
		r.t.Fatalf("accounting: %d bytes of %d, %d files, %d items", r.bytes, bytes, r.files, len(r.items))
	}
	if b := r.o.Budget; b != nil && b.used.Load() != bytes {
		r.t.Fatalf("budget %d, held %d", b.used.Load(), bytes)
	}
}

func TestBodyBeforeAndAfterEntry(t *testing.T) {
	r := newRig(t, nil)
	a, b, c := fixture.Ref(2, 1), fixture.Ref(2, 2), fixture.Ref(2, 3)
	e := fixture.Entry(5, 2, fixture.Commit(a, 10), fixture.Commit(b, 20), fixture.Commit(c, 30))
	r.log[c] = true
	r.body(1, a, 10)
	if r.Ready(e) || r.missing() != 1 {
		t.Fatalf("ready without a body, or %d missing", r.missing())
	}
	if !r.body(1, b, 20) || !r.Ready(e) {
		t.Fatal("not ready with all bodies")
	}
	r.check()
	var app wal.Append
	r.Take(e, &app)
	if len(app.Bodies) != 2 || !bytes.Equal(app.Bodies[1].Payload, fixture.Body(b, 20)) || len(r.items) != 0 {
		t.Fatalf("gave %+v, kept %d", app.Bodies, len(r.items))
	}
	r.check()
	if !r.Ready(&segment.Entry{Index: 6, Type: segment.EntryConfChangeV2, Data: []byte("x")}) {
		t.Fatal("a configuration needs no body")
	}
	if r.Ready(&segment.Entry{Index: 7, Data: []byte("x")}) {
		t.Fatal("ready without a commit table")
	}
}

// A body that does not match its commit record is dropped, counted, and requested from another node.
func TestWrongBody(t *testing.T) {
	ref := fixture.Ref(2, 1)
	for _, before := range []bool{true, false} {
		r := newRig(t, nil)
		e := fixture.Entry(5, 2, fixture.Commit(ref, 10))
		put := func() { r.PutBody(3, ref, segment.DigestOf([]byte("wrong")), []byte("wrong")) }
		if before {
			put()
		}
		if r.Ready(e) {
			t.Fatal("a wrong body made the entry ready")
		}
		if !before {
			put()
		}
		if r.Ready(e) || r.mismatches[3] != 1 {
			t.Fatalf("ready, or wrong bodies are not counted: %v", r.mismatches)
		}
		r.check()
		r.Tick(1)
		if list := r.Requests(1, []base.NodeID{1, 3}); len(list) != 1 || list[0].To != 1 {
			t.Fatalf("asks %+v", list)
		}
		r.body(1, ref, 10)
		if !r.Ready(e) {
			t.Fatal("not ready with the right body")
		}
		r.check()
	}
}

// A missing body is requested after one tick, from the leader first and then from the others in turn. An absent
// response advances to the next node at once. The requests stop when the claim expires.
func TestRequests(t *testing.T) {
	r := newRig(t, nil)
	ref := fixture.Ref(2, 1)
	e := fixture.Entry(5, 2, fixture.Commit(ref, 10))
	r.Ready(e)
	others := []base.NodeID{1, 2, 4}
	if list := r.Requests(2, others); list != nil {
		t.Fatalf("asked before it could have come: %+v", list)
	}
	var asked []base.NodeID
	for range 14 {
		r.Tick(1)
		r.Ready(e)
		for _, a := range r.Requests(2, others) {
			asked = append(asked, a.To)
			if len(a.Wants) != 1 || a.Wants[0].Index != 5 || a.Wants[0].Body != fixture.Commit(ref, 10) {
				t.Fatalf("asks %+v", a)
			}
		}
	}
	if !slices.Equal(asked, []base.NodeID{2, 1, 4, 2, 1}) {
		t.Fatalf("asked %v", asked)
	}
	// Nodes 2 and 1 have been asked in this pass. Node 4 is asked at once, which completes the pass.
	r.PutAbsent(ref)
	if list := r.Requests(2, others); len(list) != 1 {
		t.Fatal("absent, and nobody else was asked at once")
	}
	r.PutAbsent(ref)
	if list := r.Requests(2, others); len(list) != 0 {
		t.Fatalf("nobody has it, and all are asked again at once: %+v", list)
	}
	r.Tick(retryTicks)
	if list := r.Requests(2, others); len(list) != 1 {
		t.Fatal("nobody is asked again")
	}
	if list := r.Requests(0, nil); list != nil {
		t.Fatalf("asked nobody: %+v", list)
	}
	r.Tick(claimTicks)
	if r.missing() != 0 || len(r.items) != 0 {
		t.Fatal("a need that nobody repeats is kept")
	}
	r.check()
}

// A tombstone is accepted only for a requested body, and only at or after the index of its entry.
func TestTombstone(t *testing.T) {
	r := newRig(t, nil)
	a, b := fixture.Ref(2, 1), fixture.Ref(2, 2)
	if r.PutSettled(1, a, 9) {
		t.Fatal("took a tombstone that nobody asked for")
	}
	big := fixture.Commit(b, 100)
	big.Large = true
	e := fixture.Entry(5, 2, fixture.Commit(a, 10), big)
	r.Ready(e)
	if r.PutSettled(1, a, 9) {
		t.Fatal("took a tombstone of a node that was not asked")
	}
	r.Tick(1)
	r.Requests(1, []base.NodeID{1, 2})
	if r.PutSettled(1, a, 4) || r.PutSettled(2, a, 9) {
		t.Fatal("took a tombstone from before the entry, or of a node that was not asked")
	}
	if !r.PutSettled(1, a, 9) || !r.PutSettled(1, b, 9) || !r.Ready(e) {
		t.Fatal("not ready with tombstones")
	}
	var app wal.Append
	r.Take(e, &app)
	if !slices.Equal(app.Voids, []wal.Void{{Ref: a, Settled: 9}, {Ref: b, Settled: 9}}) {
		t.Fatalf("gave %+v", app)
	}
	r.check()
}

// A body that has no commit record is accepted only from a node that was asked for it.
func TestLoose(t *testing.T) {
	r := newRig(t, nil)
	a := fixture.Ref(2, 1)
	r.body(3, a, 10)
	var app wal.Append
	r.WantLoose(7, segment.Commit{Ref: a})
	if r.Peek(a).Arrived() {
		t.Fatal("took what came by itself")
	}
	list := r.Requests(1, []base.NodeID{1, 2})
	if len(list) != 1 || list[0].To != 1 || !list[0].Wants[0].Loose || list[0].Wants[0].Index != 7 {
		t.Fatalf("asks %+v", list)
	}
	if r.body(3, a, 20) || r.PutSettled(3, a, 9) {
		t.Fatal("took the body of a node that was not asked")
	}
	r.Tick(retryTicks)
	r.WantLoose(7, segment.Commit{Ref: a})
	if list = r.Requests(1, []base.NodeID{1, 2}); len(list) != 1 || list[0].To != 2 {
		t.Fatalf("asks %+v", list)
	}
	r.body(1, a, 30) // late, but from a node that was asked
	if r.TakeBody(a, &app); len(app.Bodies) != 1 || len(app.Bodies[0].Payload) != 30 {
		t.Fatal("did not take the body of a node that was asked")
	}
	big := segment.Commit{Ref: fixture.Ref(2, 2), Length: 100_000, Digest: segment.Digest{1}, Large: true}
	r.WantLoose(7, big)
	if list = r.Requests(1, nil); !list[0].Wants[0].Loose || list[0].Wants[0].Body != big {
		t.Fatalf("asks %+v", list)
	}
	r.check()
}

// An unclaimed body never evicts a claimed one. A claimed body evicts unclaimed ones, then those of later entries.
func TestEviction(t *testing.T) {
	r := newRig(t, nil)
	r.bytesMax, r.countMax = 1<<20, 100
	const n = 60 << 10
	var needed []segment.Commit
	for i := range uint64(8) {
		needed = append(needed, fixture.Commit(fixture.Ref(2, 100+i), n))
	}
	first, second := fixture.Entry(5, 2, needed[:4]...), fixture.Entry(6, 2, needed[4:]...)
	r.Ready(second)
	for i := range 4 {
		r.body(1, needed[4+i].Ref, n)
	}
	for i := range uint64(200) {
		r.body(1, fixture.Ref(2, 1000+i), n)
		r.check()
	}
	if !r.Ready(second) {
		t.Fatal("bodies that nobody asked for drove out needed ones")
	}
	r.Ready(first)
	for i := range 4 {
		if !r.body(1, needed[i].Ref, n) {
			t.Fatal("a needed body was not taken although others could go")
		}
		r.check()
	}
	// The bodies of a later entry fill the remaining space. Those of an earlier entry still get in.
	var later []segment.Commit
	for i := range uint64(40) {
		later = append(later, fixture.Commit(fixture.Ref(2, 2000+i), n))
	}
	last := fixture.Entry(9, 2, later...)
	r.Ready(last)
	for _, c := range later {
		r.body(1, c.Ref, n)
		r.check()
	}
	early := fixture.Commit(fixture.Ref(2, 50), n)
	r.Ready(fixture.Entry(4, 2, early))
	if !r.body(1, early.Ref, n) || !r.Ready(first) || !r.Ready(second) || r.Ready(last) {
		t.Fatal("later entries came first")
	}
	r.check()
}

// Later entries that have taken all claims must not keep an earlier one from its bodies. Nothing could be appended
// until the gate's timeout.
func TestEarlierEntryTakesOverClaims(t *testing.T) {
	const bodies = 4 // of each entry
	r := newRig(t, nil)
	r.countMax = 2 * bodies
	entry := func(i segment.Index) *segment.Entry {
		var list []segment.Commit
		for k := range uint64(bodies) {
			list = append(list, fixture.Commit(fixture.Ref(2, uint64(i)*bodies+k), 5))
		}
		return fixture.Entry(i, 2, list...)
	}
	r.Resent(10)
	for _, i := range []segment.Index{6, 7, 8, 5} {
		r.Ready(entry(i))
		if r.Full() != (i == 8) || r.claimed.len > r.countMax {
			t.Fatalf("after entry %d, the area has %d claims and is full: %v", i, r.claimed.len, r.Full())
		}
	}
	for _, request := range r.Requests(1, nil) {
		for _, w := range request.Wants {
			r.body(1, w.Body.Ref, 5)
		}
	}
	if !r.Ready(entry(5)) || !r.Ready(entry(6)) {
		t.Error("the first two entries lack bodies")
	}
	r.check()
}

// A newer unclaimed body evicts an older one only once that is stale.
func TestStale(t *testing.T) {
	r := newRig(t, nil)
	r.countMax = 3
	for i := range uint64(3) {
		r.body(1, fixture.Ref(2, 1+i), 10)
	}
	if r.body(1, fixture.Ref(2, 9), 10) {
		t.Fatal("a newer body drove out one that is needed before it")
	}
	r.Tick(staleTicks)
	if !r.body(1, fixture.Ref(2, 9), 10) || r.items[fixture.Ref(2, 1)] != nil || r.items[fixture.Ref(2, 2)] == nil {
		t.Fatal("a stale body did not make way")
	}
	r.check()
}

// A commit in a later term drops the unclaimed bodies of earlier terms.
func TestTerms(t *testing.T) {
	r := newRig(t, nil)
	old, needed, now := fixture.Ref(2, 1), fixture.Ref(2, 2), fixture.Ref(3, 1)
	r.body(1, old, 10)
	r.body(1, now, 10)
	e := fixture.Entry(5, 2, fixture.Commit(needed, 10))
	r.Ready(e)
	r.Committed(3)
	if r.items[old] != nil || r.items[now] == nil {
		t.Fatal("the wrong bodies were dropped")
	}
	if r.body(1, fixture.Ref(2, 7), 10) {
		t.Fatal("took a body of a dead term that nobody asked for")
	}
	if !r.body(1, needed, 10) || !r.Ready(e) { // of an entry that this log still lacks
		t.Fatal("refused a body that an entry needs")
	}
	r.check()
	r.Clear()
	r.check()
}

// The areas of a node share a budget, but each can always hold the bodies of one entry.
func TestBudget(t *testing.T) {
	b := &Budget{Limit: 2 << 20}
	one, two := newRig(t, b), newRig(t, b)
	for i := range uint64(100) {
		one.body(1, fixture.Ref(2, 1+i), 60<<10)
	}
	if one.bytes > 2<<20 {
		t.Fatalf("%d bytes", one.bytes)
	}
	var list []segment.Commit
	for i := range uint64(4) {
		list = append(list, fixture.Commit(fixture.Ref(2, 1+i), 60<<10))
	}
	e := fixture.Entry(5, 2, list...)
	two.Ready(e)
	for _, c := range list {
		if !two.body(1, c.Ref, 60<<10) {
			t.Fatal("another group's bodies keep this one from its own")
		}
	}
	if !two.Ready(e) {
		t.Fatal("not ready")
	}
	one.Clear()
	two.Clear()
	if b.used.Load() != 0 {
		t.Fatalf("%d bytes are not given back", b.used.Load())
	}
}

// Under random operations the accounting stays right, the limits hold, and an entry whose bodies keep arriving becomes
// ready. WEIDA_RUNS sets the number of runs, and WEIDA_SEED replays one.
func TestAreaRandom(t *testing.T) {
	tier.Search(t)
	runRandom(t, 2915212424174) // the area is full of earlier entries' bodies until their claims expire
	for _, seed := range testseed.Costly(t, 30) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { runRandom(t, seed) }) {
			return
		}
	}
}

func runRandom(t *testing.T, seed uint64) {
	defer func() {
		if t.Failed() {
			t.Logf("replay with WEIDA_SEED=%d go test ./raftstore/internal/staging -run TestAreaRandom", seed)
		}
	}()
	rng := rand.New(rand.NewPCG(seed, 4))
	b := &Budget{Limit: 700 << 10}
	r := newRig(t, b)
	r.bytesMax, r.countMax = 600<<10, 50
	ref := func() segment.BodyRef { return fixture.Ref(segment.Term(2+rng.IntN(2)), 1+rng.Uint64N(80)) }
	size := func(ref segment.BodyRef) int { return int(ref.Seq*977) % 60_000 }
	entry := func() *segment.Entry {
		i, term := segment.Index(1+rng.IntN(20)), segment.Term(2)
		var list []segment.Commit
		for k := range uint64(1 + rng.IntN(4)) {
			x := fixture.Ref(term, uint64(i)*4+k)
			list = append(list, fixture.Commit(x, size(x)))
		}
		return fixture.Entry(i, term, list...)
	}
	answer := func(all bool) {
		for _, a := range r.Requests(1, []base.NodeID{1, 2}) {
			for _, w := range a.Wants {
				if all || rng.IntN(2) == 0 {
					r.body(a.To, w.Body.Ref, int(w.Body.Length))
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
			r.PutBody(2, x, segment.DigestOf([]byte("no")), []byte("no"))
		case 3:
			r.PutSettled(1, ref(), segment.Index(rng.IntN(30)))
		case 4:
			r.Tick(rng.IntN(3))
			answer(false)
		case 5:
			r.PutAbsent(ref())
		default:
			if e := entry(); r.Ready(e) {
				var app wal.Append
				r.Take(e, &app)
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
	for n := 0; !r.Ready(e); n++ {
		if n > claimTicks+2*retryTicks {
			t.Fatal("an entry whose bodies come never gets ready")
		}
		r.Tick(1)
		answer(true)
	}
}

// Node 1 says that it lacks a body, and may get it from node 2 afterwards.
func TestLackingAnswersExpire(t *testing.T) {
	for _, second := range []string{"lacks it", "is unsure at first", "leaves"} {
		r, ref := newRig(t, nil), fixture.Ref(2, 1)
		r.WantAgain(5, fixture.Commit(ref, 10))
		r.Requests(0, []base.NodeID{1, 2})
		r.PutLacking(1, ref)
		if r.Requests(0, []base.NodeID{1, 2}); r.Lacks(1, ref) {
			t.Fatal("the answer counts before node 2 has answered")
		}
		switch second {
		case "lacks it":
			r.PutLacking(2, ref)
		case "is unsure at first":
			r.PutUnsure(ref)
			r.PutLacking(2, ref)
		case "leaves":
			r.PutAbsent(ref) // its stream breaks
			r.Tick(retryTicks)
			r.Requests(0, []base.NodeID{1})
		}
		if got := r.Lacks(1, ref); got != (second == "lacks it") {
			t.Errorf("node 2 %s: the answer of node 1 counts: %v", second, got)
		}
	}
}
