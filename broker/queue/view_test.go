package queue

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
)

// Views of several ages, each read by its own goroutine, show the state at their creation. CI runs this with the race
// detector.
func TestViewsAreReadWhileApplyGoesOn(t *testing.T) {
	s := &State{}
	fill(s, 3, 2000)
	s.Apply(Command{Kind: Attach, Subscription: "a", Session: 1, Limit: 500}, nil)
	var readers sync.WaitGroup
	for round := range uint64(20) {
		want, view := s.Snapshot(), s.View()
		counts, peek := s.Counts(), (&View{*s}).Peek(round*50, 200)
		readers.Go(func() {
			for range 3 {
				var got []byte
				view.Pieces(func(b []byte) bool { got = append(got, b...); return true })
				if !bytes.Equal(got, want) || view.Counts() != counts {
					t.Errorf("the view of round %d changed", round)
				}
				if !reflect.DeepEqual(view.Peek(round*50, 200), peek) {
					t.Errorf("what the view of round %d shows changed", round)
				}
			}
		})
		for i := range uint64(200) {
			n := round*200 + i
			for _, c := range []Command{
				{Kind: PublishFrom, Slot: 1 + n%1000, Seq: 1<<40 + n, Low: 1<<40 + n, Body: Ref{2, n + 1}, Length: int64(n)},
				{Kind: Settle, Subscription: "a", Offset: n * 7919 % 500, Attempt: 1 + n%3, Term: 1, Verb: Verb(1 + n%3)},
				{Kind: Limit, Subscription: "a", Limit: 500 + n/4},
			} {
				s.Apply(c, nil)
			}
		}
		if round == 15 {
			s.Apply(Command{Kind: Attach, Subscription: "a", Session: 2, Limit: 600}, nil)
			s.Apply(Command{Kind: Purge}, nil)
			s.Apply(Command{Kind: Retire, Producer: "7"}, nil)
		}
	}
	readers.Wait()
}

// A view's runs and large bodies together are exactly the bodies of its state, and the runs are maximal.
func TestBodyRuns(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 7))
			s := &State{}
			s.Apply(Command{Kind: Attach, Subscription: "a", Session: 1, Limit: 1 << 40}, nil)
			term, seq, offset := uint64(1), uint64(0), uint64(0)
			large := map[Ref]Large{}
			for range 2000 {
				if rng.IntN(200) == 0 {
					term, seq = term+1+rng.Uint64N(2), 0
				}
				seq += 1 + rng.Uint64N(20)/19
				c := Command{Kind: Publish, Body: Ref{term, seq}, Length: int64(rng.IntN(3)), Term: term}
				if rng.IntN(50) == 0 {
					c.Length = 1 << 20
					c.Large = &Large{Length: c.Length, Digest: [16]byte{byte(seq)}}
					large[c.Body] = *c.Large
				}
				s.Apply(c, nil)
				offset++
				if rng.IntN(3) == 0 {
					s.Apply(Command{
						Kind: Settle, Subscription: "a", Offset: rng.Uint64N(offset), Attempt: 1, Term: term, Verb: Accept,
					}, nil)
				}
			}
			want := map[Ref]bool{}
			s.Bodies(func(r Ref) bool { want[r] = true; return true })
			v := s.View()
			s.Apply(Command{Kind: Purge}, nil)
			got := map[Ref]bool{}
			var last Ref
			v.BodyRuns(func(first Ref, n uint64) bool {
				if first == last {
					t.Errorf("run from %v goes on where the one before ends", first)
				}
				for i := range n {
					r := Ref{first.Term, first.Seq + i}
					if got[r] {
						t.Errorf("%v twice", r)
					}
					got[r] = true
				}
				last = Ref{first.Term, first.Seq + n}
				return true
			})
			runs := len(got)
			v.LargeBodies(func(r Ref, l Large) bool {
				if got[r] || l != large[r] {
					t.Errorf("large body %v is %v, or is part of a run", r, l)
				}
				got[r] = true
				return true
			})
			if !maps.Equal(got, want) || runs == len(got) || runs == 0 {
				t.Errorf("%d bodies, want %d", len(got), len(want))
			}
			calls := 0
			v.BodyRuns(func(Ref, uint64) bool { calls++; return false })
			v.LargeBodies(func(Ref, Large) bool { calls++; return false })
			if calls != 2 {
				t.Errorf("%d calls after no more was wanted", calls)
			}
		})
	}
}
