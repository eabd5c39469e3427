package queue

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"weida/fuzz/testbed/testseed"
	"weida/segment"
)

// historyRig applies commands to a state, and plays its log: it gives out refs, and keeps the live bodies.
type historyRig struct {
	*testing.T
	s        *State
	ref      Ref
	live     map[Ref][]byte // only an index has its bytes
	messages map[uint64]HistoryMessage
	open     []Effect
}

func newHistoryRig(t *testing.T, p Policy) *historyRig {
	r := &historyRig{T: t, s: new(State), ref: Ref{Term: 1}, live: map[Ref][]byte{}, messages: map[uint64]HistoryMessage{}}
	r.pass(1)
	r.apply(Command{Kind: SetPolicy, Policy: &p})
	return r
}

func (r *historyRig) apply(c Command) []Effect {
	r.Helper()
	encoded := c.Append(nil)
	if again, err := Decode(encoded); err != nil || !bytes.Equal(again.Append(nil), encoded) {
		r.Fatalf("%+v is decoded as %+v: %v", c, again, err)
	}
	return r.follow(r.s.Apply(c, nil))
}

func (r *historyRig) follow(effects []Effect) []Effect {
	free := func(ref Ref) bool {
		if _, ok := r.live[ref]; !ok {
			r.Fatalf("the body %v is freed, and is not live", ref)
		}
		delete(r.live, ref)
		return true
	}
	for _, e := range effects {
		switch {
		case e.Kind == Assigned:
			r.open = append(r.open, e)
		case e.Scattered != nil:
			e.Scattered.s.Bodies(free)
		case e.Kind == Freed:
			for i := range e.Count {
				free(Ref{e.Ref.Term, e.Ref.Seq + i})
			}
		}
	}
	return effects
}

func (r *historyRig) pass(ms uint64) {
	r.apply(Command{Kind: Tick, Time: r.s.Time() + ms, Wall: int64(1e12 + r.s.Time() + ms)})
}

func (r *historyRig) newBody(b []byte) Ref {
	r.ref.Seq++
	r.live[r.ref] = b
	return r.ref
}

func (r *historyRig) publish(c Command) {
	c.Kind, c.Body = Publish, r.newBody(nil)
	if e := r.apply(c)[0]; e.Kind == Published {
		m := Message{Offset: e.Offset, Ref: c.Body, Length: uint64(c.Length), HeaderBytes: c.HeaderBytes, Large: c.Large}
		m.Codec = c.Codec
		r.messages[e.Offset] = HistoryMessage{Message: m, Wall: r.s.clock.wall}
	}
}

func (r *historyRig) storeIndexes(times int) {
	for first, index := range maps.Collect(func(yield func(uint64, []byte) bool) { r.s.UnstoredIndexes(0, yield) }) {
		for range times {
			r.apply(Command{
				Kind: StoreIndex, Offset: first, Body: r.newBody(index), Length: int64(len(index)),
				Digest: segment.DigestOf(index),
			})
		}
	}
}

// checkBodies compares the bodies that a snapshot lists with the live ones, and goes on with the restored state.
func (r *historyRig) checkBodies() {
	r.Helper()
	view, listed := r.s.View(), []Ref{}
	for first, n := range view.BodyRuns {
		if len(listed) > 0 && !listed[len(listed)-1].before(first) {
			r.Fatalf("the run at %v is out of order", first)
		}
		for i := range n {
			listed = append(listed, Ref{first.Term, first.Seq + i})
		}
	}
	for ref := range view.LargeBodies {
		listed = append(listed, ref)
	}
	needed := slices.Collect(r.s.Bodies)
	if len(listed) != len(r.live) || len(needed) != len(r.live) {
		r.Fatalf("%d bodies are live, and the state lists %d and %d", len(r.live), len(listed), len(needed))
	}
	for _, m := range view.Peek(0, 1<<20) {
		needed = append(needed, m.Ref)
	}
	for _, ref := range append(listed, needed...) {
		if _, ok := r.live[ref]; !ok {
			r.Fatalf("the body %v is needed, and was freed", ref)
		}
	}
	restored, err := Restore(r.s.Snapshot())
	if err != nil || !bytes.Equal(restored.Snapshot(), r.s.Snapshot()) {
		r.Fatalf("the snapshot is not restored: %v", err)
	}
	r.s = restored
}

// checkMessages reads the whole history.
func (r *historyRig) checkMessages() {
	r.Helper()
	var index IndexReader
	for h, offset := r.s.History(), r.s.History().First; offset < h.End; offset++ {
		if !index.Has(offset) {
			b, _ := r.s.HistoryBlock(offset)
			if b.Index == nil {
				b.Index = r.live[b.IndexRef]
			}
			index.Load(b)
		}
		got, want := HistoryMessage{}, r.messages[offset]
		err := index.At(offset, &got)
		if got.Large != nil && want.Large != nil && *got.Large == *want.Large {
			got.Large = want.Large
		}
		want.Epoch = r.s.PositionAt(offset + 1).Epoch
		if _, live := r.live[got.Ref]; err != nil || got != want || !live || got.Epoch/EpochsPerTerm != got.Ref.Term {
			r.Fatalf("offset %d is %+v, want %+v; its body is live: %v; %v", offset, got, want, live, err)
		}
	}
}

func (r *historyRig) step(rng *rand.Rand) {
	switch n := rng.IntN(1000); {
	case n < 10:
		r.publish(Command{Length: 70_000, Large: &Large{Length: 70_000, Digest: [16]byte{1}}})
	case n < 40:
		r.publish(Command{Length: 900, Codec: 1, CompressedLength: 90, HeaderBytes: 9, Priority: uint8(n % 2)})
	case n < 70:
		r.publish(Command{Length: 5, Key: [16]byte{byte(n)}})
	case n < 650:
		r.publish(Command{Length: int64(n % 3)})
	case n < 900 && len(r.open) > 0:
		i := rng.IntN(len(r.open))
		e := r.open[i]
		r.open = slices.Delete(r.open, i, i+1)
		r.apply(Command{Kind: Settle, Subscription: "s", Verb: Accept, Offset: e.Offset, Attempt: 1, Term: e.Ref.Term})
	case n < 950:
		r.pass(rng.Uint64N(100))
	case n < 970:
		r.apply(Command{Kind: Grant, Subscription: "s", Session: 1, Limit: r.s.counts.Accepted + 30})
	case n < 985:
		r.storeIndexes(1 + n%2)
	case n < 989:
		r.ref = Ref{Term: r.ref.Term + 1}
	case n < 992:
		r.apply(Command{Kind: Purge})
	case n < 995:
		cut := Command{Kind: CutHistory, Offset: rng.Uint64N(r.s.Next() + 9)}
		if cut.Offset%3 == 0 {
			cut.Origin = &HistoryOrigin{UID: 7, End: cut.Offset, Generation: cut.Offset % 5, Epochs: []uint64{9}}
		}
		r.apply(cut)
	default:
		r.apply(Command{Kind: SetPolicy, Policy: &Policy{
			HistoryAge: []uint64{0, 0, 500, 20_000}[rng.IntN(4)], HistoryBytes: []uint64{0, 20_000, 600_000}[rng.IntN(3)],
			Stream: r.s.policy.Stream,
		}})
	}
}

// Every body is freed once, and not while the backlog or the history needs it. A view does not change.
func TestHistoryOwnsItsBodies(t *testing.T) {
	for _, seed := range testseed.Range(t, 40) {
		rng, r := rand.New(rand.NewPCG(seed, 1)), newHistoryRig(t, Policy{Stream: seed%4 == 0})
		r.apply(Command{Kind: Attach, Subscription: "s", Session: 1})
		for range 30 {
			view, before := r.s.View(), r.s.Snapshot()
			for range 100 {
				r.step(rng)
			}
			if !bytes.Equal(view.s.Snapshot(), before) {
				t.Fatalf("seed %d: a view has changed", seed)
			}
			r.checkMessages()
			r.checkBodies()
		}
		lacks := func(ref Ref, _ *Large) bool { return ref.Term < r.ref.Term-1 || ref.Seq%7 == 0 }
		backlog := r.s.Counts().Present()
		r.follow(r.s.Discard(lacks, nil))
		r.checkBodies()
		for ref := range r.live {
			if lacks(ref, nil) {
				t.Fatalf("seed %d: a recovery of %d messages has kept the missing body %v", seed, backlog, ref)
			}
		}
	}
}

func TestLimitsCutLateAndNeverEarly(t *testing.T) {
	const each, kept = 1000, 6400
	for _, p := range []Policy{{HistoryBytes: kept * each}, {HistoryAge: kept * each}} {
		p.Stream = true
		r := newHistoryRig(t, p)
		for i := range uint64(2 * kept) {
			r.pass(each)
			r.publish(Command{Length: each - MessageCost})
			r.storeIndexes(1)
			if n := r.s.History().Messages; n < min(i+1, kept) || n > kept+kept/blocksPerLimit+1 {
				t.Fatalf("%+v keeps %d of %d messages", p, n, i+1)
			}
		}
		if size := len(r.s.Snapshot()); size > 64*blocksPerLimit {
			t.Errorf("the snapshot has %d bytes", size)
		}
	}
}

func TestRepeatsCutNothingAndAreNotHoarded(t *testing.T) {
	r := newHistoryRig(t, Policy{Stream: true, HistoryBytes: 1 << 20})
	for i := range 5000 {
		r.publish(Command{Length: 100, Key: [16]byte{1, byte(min(i, 99))}})
	}
	if h := r.s.History(); h.First != 0 || h.Messages != 100 || len(r.live) > 110 {
		t.Errorf("the history is %+v, with %d bodies", h, len(r.live))
	}
}

func TestWrongIndexIsNotStored(t *testing.T) {
	r := newHistoryRig(t, Policy{Stream: true})
	for range blockMessagesMax {
		r.publish(Command{})
	}
	r.apply(Command{Kind: StoreIndex, Body: r.newBody([]byte("other")), Digest: segment.DigestOf([]byte("other"))})
	r.checkMessages()
}

func TestTimeThatOneClockSuppliesDoesNotCutAll(t *testing.T) {
	for _, c := range []struct {
		gap      uint64
		compared bool
		left     uint64 // until the cut
	}{{400, false, 600}, {5000, false, 1000}, {5000, true, 0}} {
		r := newHistoryRig(t, Policy{HistoryAge: 1000})
		r.publish(Command{})
		r.apply(Command{Kind: Tick, Time: 1 + c.gap, Assumed: 1 + c.gap, Compared: c.compared})
		r.checkBodies()
		if at, _ := r.s.NextDeadline(); at-min(at, r.s.Time()) != c.left || r.s.History().Messages != min(c.left, 1) {
			t.Errorf("%+v: the cut is at %d, and the history is %+v", c, at, r.s.History())
		}
	}
}

func TestPositionsShowReplacedMessages(t *testing.T) {
	r := newHistoryRig(t, Policy{Stream: true})
	for _, term := range []uint64{1, 1, 3, 3, 7} {
		r.ref.Term = term
		r.publish(Command{})
	}
	of := func(term uint64) uint64 { return r.s.PositionAt(1).Epoch + (term-1)*EpochsPerTerm }
	for p, want := range map[Position]uint64{
		{0, 0}: 0, {2, of(1)}: 2, {3, 0}: 3, {5, of(7)}: 5, // valid
		{3, of(1)}: 2, {9, of(3)}: 4, {9, of(7)}: 5, {9, 0}: 5, {4, of(2)}: 2, {4, of(5)}: 2,
		{2, of(1) + 1}: 0, {3, of(3) + 1}: 2, {9, of(3) + 1}: 2, // the term was used before
	} {
		if got := r.s.ValidUntil(p); got != want {
			t.Errorf("%+v is valid until %d, want %d", p, got, want)
		}
	}
}

func TestNamedReadersCompareAndSet(t *testing.T) {
	r := newHistoryRig(t, Policy{Stream: true})
	for i, c := range []struct {
		action                   ReaderAction
		offset, holder, previous uint64
		refused                  bool
		stored                   uint64
	}{
		{ReaderReplace, 1, 0, 0, true, 0},
		{ReaderCreate, 2, 0, 0, false, 2},
		{ReaderCreate, 3, 0, 0, true, 2},
		{ReaderClaim, 9, 71, 0, false, 2},
		{ReaderAdvance, 4, 71, 0, false, 4},
		{ReaderReset, 1, 72, 0, false, 1},
		{ReaderAdvance, 5, 71, 0, true, 1},
		{ReaderReplace, 6, 0, 4, true, 1},
		{ReaderReplace, 6, 0, 1, false, 6},
		{ReaderReplace, 6, 0, 1, false, 6},
		{ReaderAdvance, 7, 72, 0, true, 6},
		{ReaderDelete, 0, 0, 0, false, 0},
	} {
		change := ReaderChange{c.action, NamedReader{"a", Position{Offset: c.offset}, c.holder}, c.previous}
		e := r.apply(Command{Kind: ChangeReader, Reader: &change})[0]
		r.checkBodies()
		if got, _ := r.s.Reader("a"); (e.Kind == Refused) != c.refused || got.Offset != c.stored {
			t.Fatalf("change %d has the effect %+v, and leaves %+v", i, e, got)
		}
	}
	for i := range rune(ReadersMax + 1) {
		change := ReaderChange{Action: ReaderCreate, NamedReader: NamedReader{Name: string('a' + i)}}
		if e := r.apply(Command{Kind: ChangeReader, Reader: &change})[0]; (e.Reason == Full) != (i == ReadersMax) {
			t.Fatalf("reader %d: %+v", i, e)
		}
	}
}

// BenchmarkHistoryOfABillion reports the heap and the snapshot of a stream. One message in a hundred is a repeat.
func BenchmarkHistoryOfABillion(b *testing.B) {
	messages := uint64(1e9)
	if testing.Short() {
		messages = 1e5
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for b.Loop() {
		before, s, c := heap(), new(State), Command{Body: Ref{Term: 1}}
		s.Apply(Command{Kind: SetPolicy, Policy: &Policy{Stream: true}}, nil)
		for ; s.backlog.next < messages; s.backlog.next++ {
			c.Body.Seq++
			c.Length = int64(128 + c.Body.Seq*37%256)
			s.history.add(s.backlog.next, &message{ref: c.Body, length: uint64(c.Length)}, &c, &s.policy, &s.clock)
			if s.backlog.next%100 != 0 {
				continue
			}
			c.Body.Seq++
			s.history.discardBody(&c, nil)
			s.clock.now += 5
			s.clock.wall = int64(2e12 + s.clock.now)
			s.UnstoredIndexes(0, func(first uint64, index []byte) bool {
				c.Body.Seq++
				s.Apply(Command{Kind: StoreIndex, Offset: first, Body: c.Body, Digest: segment.DigestOf(index)}, nil)
				return false
			})
		}
		b.ReportMetric((heap()-before)/1e6, "heap-MB")
		b.ReportMetric(float64(len(s.Snapshot()))/1e6, "snapshot-MB")
	}
}
