package queue

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func keyedPublish(key, body, term uint64) Command {
	c := Command{Kind: Publish, Body: Ref{Term: term}, Length: 1}
	binary.BigEndian.PutUint64(c.Key[8:], key)
	binary.BigEndian.PutUint64(c.Digest[:], body)
	return c
}

// keyModel is the rule of idempotency keys without an index.
type keyModel struct {
	keys               []modelKey
	limit, window, now uint64
	next, repeats      uint64
}

type modelKey struct{ key, body, offset, term, time uint64 }

func (m *keyModel) forget() {
	for len(m.keys) > 0 && (uint64(len(m.keys)) > m.limit || m.now-m.keys[0].time >= m.window) {
		m.keys = m.keys[1:]
	}
}

func (m *keyModel) publish(key, body, term uint64) Effect {
	i := slices.IndexFunc(m.keys, func(k modelKey) bool { return k.key == key })
	switch {
	case i < 0:
		m.keys = append(m.keys, modelKey{key, body, m.next, term, m.now})
		m.next++
		m.forget()
		return Effect{Kind: Published, Offset: m.next - 1, Term: term}
	case m.keys[i].body != body:
		return Effect{Kind: Refused, Reason: KeyConflict}
	}
	m.repeats++
	return Effect{Kind: Duplicate, Offset: m.keys[i].offset, Term: m.keys[i].term}
}

// Two replicas answer as the model does and have equal snapshots, although one is often restored from its own.
func TestKeysFollowTheModel(t *testing.T) {
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := keyModel{limit: keysDefault, window: keyWindowDefault, now: 1}
		replicas, term := [2]*State{{}, {}}, uint64(1)
		var view *View
		var viewed []byte
		apply := func(c Command) (results [2]Effect) {
			decoded, err := Decode(c.Append(nil))
			if err != nil || decoded.Key != c.Key {
				t.Fatalf("%+v is decoded as %+v: %v", c, decoded, err)
			}
			for i, s := range replicas {
				if effects := s.Apply(c, nil); len(effects) > 0 {
					results[i] = effects[0]
				}
			}
			return results
		}
		apply(Command{Kind: Tick, Time: m.now})
		for step := range uint64(6000) {
			switch n := r.IntN(2000); {
			case n < 1:
				m.limit, m.window = 1+r.Uint64N(1500), []uint64{20, 2000, 1 << 34}[r.IntN(3)]
				apply(Command{Kind: SetPolicy, Policy: &Policy{Keys: m.limit, KeyWindow: m.window}})
			case n < 2:
				m.now += r.Uint64N(m.window)
				apply(Command{Kind: Tick, Time: m.now})
			case n < 4:
				term++
			case n < 6:
				apply(Command{Kind: Purge})
			case n < 16:
				if view != nil && !bytes.Equal(view.s.Snapshot(), viewed) {
					t.Fatalf("seed %d, step %d: a view has changed", seed, step)
				}
				view, viewed = replicas[0].View(), replicas[1].Snapshot()
				var err error
				if replicas[1], err = Restore(viewed); err != nil || !bytes.Equal(replicas[0].Snapshot(), viewed) {
					t.Fatalf("seed %d, step %d: the snapshots differ, or: %v", seed, step, err)
				}
			case n < 100:
				m.now++
				apply(Command{Kind: Tick, Time: m.now})
			default:
				key, body := 1+r.Uint64N(2000), r.Uint64N(10)/9
				c := keyedPublish(key, body, term)
				c.Body.Seq = step
				if got, want := apply(c), m.publish(key, body, term); got != [2]Effect{want, want} {
					t.Fatalf("seed %d, step %d: %+v, want %+v", seed, step, got, want)
				}
			}
			m.forget()
			if k := replicas[1].Keys(0); k.Remembered != uint64(len(m.keys)) || k.Repeats != m.repeats {
				t.Fatalf("seed %d, step %d: %+v, want %d keys and %d repeats", seed, step, k, len(m.keys), m.repeats)
			}
		}
	}
}

// A view shares entries with its state, which goes on to relink and to forget them. The race detector watches.
func TestKeysOfAViewWhileApplying(t *testing.T) {
	var s State
	publish := func(from, to uint64) {
		for n := from; n < to; n++ {
			c := keyedPublish(n, n, n/100+1)
			c.Body.Seq = n
			s.Apply(c, nil)
		}
	}
	s.Apply(Command{Kind: SetPolicy, Policy: &Policy{Keys: 2000}}, nil)
	publish(1, 950)
	view, want, got := s.View(), s.Snapshot(), make(chan []byte)
	go func() { got <- view.s.Snapshot() }()
	if publish(950, 4000); !bytes.Equal(<-got, want) {
		t.Error("the view has changed")
	}
}

func TestKeyWindow(t *testing.T) {
	var s State
	s.Apply(Command{Kind: SetPolicy, Policy: &Policy{Keys: 2, KeyWindow: 100}}, nil)
	s.Apply(keyedPublish(1, 0, 1), nil) // counts from the first Tick
	s.Apply(Command{Kind: Tick, Time: 1000}, nil)
	s.Apply(Command{Kind: Tick, Time: 1030}, nil)
	s.Apply(keyedPublish(2, 0, 2), nil)
	for now, want := range map[uint64]KeyCounts{
		1030: {Remembered: 2, Window: 30}, 1099: {Remembered: 2, Window: 99}, 1100: {Remembered: 1}, 1130: {},
	} {
		if got := s.Keys(now); got != want {
			t.Errorf("at %d: %+v, want %+v", now, got, want)
		}
	}
	if at, ok := s.NextDeadline(); !ok || at < 1130 {
		t.Fatalf("the deadline that frees the keys is %d, %v", at, ok)
	} else if s.Apply(Command{Kind: Tick, Time: at}, nil); s.keys.chunks.len > 0 || s.keys.buckets != nil {
		t.Error("an idle queue keeps the memory of expired keys")
	}
	if at, ok := s.NextDeadline(); ok {
		t.Errorf("a queue without keys has the deadline %d", at)
	}
}

func TestKeyWithASequence(t *testing.T) {
	s := new(State)
	s.Apply(keyedPublish(1, 1, 1), nil)
	slot := s.Apply(Command{Kind: Register, Producer: "p"}, nil)[0].Slot
	for i, c := range []struct {
		seq, key, body uint64
		want           Effect
		next           uint64
	}{
		{1, 2, 2, Effect{Kind: Published, Offset: 1, Term: 3}, 2},
		{2, 1, 1, Effect{Kind: Duplicate, Offset: 0, Term: 1, Low: 1}, 3},
		{2, 1, 1, Effect{Kind: Duplicate, Offset: 0, Term: 1, Low: 1}, 3},
		{3, 1, 9, Effect{Kind: Refused, Reason: KeyConflict, Low: 1}, 3},
		{1, 7, 2, Effect{Kind: Duplicate, Offset: 1, Term: 3, Low: 1}, 3}, // the sequence decides
		{3, 7, 7, Effect{Kind: Published, Offset: 2, Term: 3}, 4},
	} {
		publish := keyedPublish(c.key, c.body, 3)
		publish.Kind, publish.Slot, publish.Seq, publish.Body.Seq = PublishFrom, slot, c.seq, uint64(i)
		if got := s.Apply(publish, nil)[0]; got != c.want {
			t.Errorf("publish %d: %+v, want %+v", i, got, c.want)
		}
		var err error
		if s, err = Restore(s.Snapshot()); err != nil {
			t.Fatal(err)
		}
		if got := s.Apply(Command{Kind: Register, Producer: "p"}, nil)[0].Next; got != c.next {
			t.Errorf("after publish %d the next sequence is %d, want %d", i, got, c.next)
		}
	}
}

func TestImpossibleKeysAreRefused(t *testing.T) {
	for cause, spoil := range map[string]func(*State){
		"too many":           func(s *State) { s.policy.Keys = 1 },
		"outside the window": func(s *State) { s.clock.now += keyWindowDefault },
		"beyond the end":     func(s *State) { s.keys.push(&keyRecord{hash: [16]byte{1}, offset: 2, term: 2, time: 1}) },
		"is zero":            func(s *State) { _, c := treeEditLast(&s.keys.chunks); c.entries[0].hash = [16]byte{} },
	} {
		var s State
		for _, c := range []Command{{Kind: Tick, Time: 1}, keyedPublish(1, 0, 1), keyedPublish(2, 0, 2)} {
			s.Apply(c, nil)
		}
		spoil(&s)
		if _, err := Restore(s.Snapshot()); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("want an error with %q: %v", cause, err)
		}
	}
}

// BenchmarkMillionKeys measures a queue that remembers a million keys and has no messages.
func BenchmarkMillionKeys(b *testing.B) {
	const keys = 1_000_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	var s State
	var effects []Effect
	n, before := uint64(0), heap()
	publish := func() {
		n++
		c := keyedPublish(n, n, 1)
		c.Body.Seq = n
		effects = s.Apply(c, effects[:0])
	}
	s.Apply(Command{Kind: SetPolicy, Policy: &Policy{Keys: keys}}, nil)
	for range 2 * keys {
		publish()
	}
	s.Apply(Command{Kind: Purge}, nil)
	perKey := (heap() - before) / keys
	snapshot := s.Snapshot()
	b.Run("publish", func(b *testing.B) {
		for b.Loop() {
			publish()
		}
		b.ReportMetric(perKey, "heap-B/key")
		b.ReportMetric(float64(len(snapshot))/keys, "snapshot-B/key")
	})
	b.Run("view", func(b *testing.B) {
		for b.Loop() {
			s.View()
			publish()
		}
	})
	b.Run("restore", func(b *testing.B) {
		for b.Loop() {
			if _, err := Restore(snapshot); err != nil {
				b.Fatal(err)
			}
		}
	})
}
