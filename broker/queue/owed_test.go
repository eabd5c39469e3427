package queue

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Every state survives its snapshot, and the exempt messages are those that are owed and present. The queue of a
// delayed exchange has no ready message, and no dead one before its time.
func TestOwedAndDueMessages(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		delays := rapid.Bool().Draw(t, "delays")
		s, owed := timed(Policy{DeadLetter: true, Delays: delays}), make(map[uint64][]uint64)
		s.Apply(Command{Kind: Tick, Time: s.Time(), OrdersDeaths: true}, nil)
		var dues []uint64
		offsets := func(t *rapid.T) *MoveRequest {
			return &MoveRequest{Target: 7, Offsets: rapid.SliceOfN(rapid.Uint64Range(0, s.Next()), 1, 5).Draw(t, "offsets")}
		}
		t.Repeat(map[string]func(*rapid.T){
			"publish": func(t *rapid.T) {
				c := Command{Dead: DeadExpired}
				if delays {
					c = Command{Delay: durations.Draw(t, "delay")}
					c.Scheduled = c.Delay != 0
				}
				dues = append(dues, s.Time()+c.Delay)
				publishN(s, 1, c)
			},
			"tick": func(t *rapid.T) { s.Apply(Command{Kind: Tick, Time: s.Time() + durations.Draw(t, "ms")}, nil) },
			"owe": func(t *rapid.T) {
				c := Command{Kind: Owe, Move: offsets(t)}
				c.CopiedTo = new(rapid.SampledFrom([]Offsets{{7}, {8}, {7, 8}}).Draw(t, "to"))
				for _, offset := range c.Move.Offsets {
					if s.backlog.dead.has(offset) && owed[offset] == nil {
						owed[offset] = *c.CopiedTo
					}
				}
				decoded, err := Decode(c.Append(nil))
				if err != nil {
					t.Fatal(err)
				}
				s.Apply(decoded, nil)
			},
			"end dead": func(t *rapid.T) { s.Apply(Command{Kind: EndDead, Move: offsets(t)}, nil) },
			"move": func(t *rapid.T) {
				move := offsets(t)
				move.Dead = true
				move.Stamp = MoveStamp{Due: delays, Keep: rapid.Bool().Draw(t, "keep")}
				s.Apply(Command{Kind: BeginMove, Move: move}, nil)
			},
			"end move": func(t *rapid.T) {
				kind := rapid.SampledFrom([]Kind{AbortMove, EndMove, EndMove, Purge}).Draw(t, "kind")
				s.Apply(Command{Kind: kind, Seq: s.Moving()}, nil)
			},
			"": func(t *rapid.T) {
				checkOwed(t, s, owed)
				checkOwed(t, restored(t, s.Snapshot(), 100), owed)
				view := s.View()
				all := slices.Collect(view.Dead)
				for i, m := range all {
					after := slices.Collect(view.DeadAfter(view.DeathRank(m.Offset)))
					if dues[m.Offset] > s.Time() || !slices.Equal(after, all[i+1:]) {
						t.Fatalf("message %d is early, or is followed by %v", m.Offset, after)
					}
				}
				if s.Counts().Ready != 0 || !bytes.Equal(restored(t, s.Snapshot(), 100).Snapshot(), s.Snapshot()) {
					t.Fatalf("a message is ready, or the snapshot changes: %+v", s.Counts())
				}
			},
		})
	})
}

func checkOwed(t *rapid.T, s *State, owed map[uint64][]uint64) {
	var want uint64
	for _, m := range s.View().Peek(0, int(s.Next())) {
		if got := s.View().OwedTo(m.Offset); !slices.Equal(got, owed[m.Offset]) {
			t.Fatalf("message %d is owed to %v, want %v", m.Offset, got, owed[m.Offset])
		}
		if owed[m.Offset] != nil && !s.policy.Delays {
			want++
		}
	}
	if n, size := s.Exempt(); n != want || size != want*(100+MessageCost) || s.StoredBytes() != s.Counts().Bytes-size {
		t.Fatalf("%d messages with %d bytes are exempt, want %d", n, size, want)
	}
}

func TestColumnBeginsAtAnyKey(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var c column
		keys := rapid.SliceOfDistinct(rapid.Uint64Range(0, 1<<20), rapid.ID).Draw(t, "keys")
		for _, k := range keys {
			c.put(k, k)
		}
		first := rapid.Uint64Range(0, 1<<21).Draw(t, "first")
		var got []uint64
		c.from(first, func(k, _ uint64) bool {
			got = append(got, k)
			return true
		})
		slices.Sort(keys)
		if i, _ := slices.BinarySearch(keys, first); !slices.Equal(got, keys[i:]) {
			t.Fatalf("the keys are %v", got)
		}
	})
}

func TestDueMoverVouchesForNoOrigin(t *testing.T) {
	var b backlog
	for stamp, want := range map[MoveStamp]bool{{}: true, {Due: true}: false, {Due: true, TrustedOrigin: true}: true} {
		if got := b.hasTrustedOrigin(0, stamp.Producer(7)); got != want {
			t.Errorf("with %+v, the origin is trusted: %t", stamp, got)
		}
	}
}
