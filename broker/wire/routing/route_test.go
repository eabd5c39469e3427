package routing

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func queue(uid uint64) End    { return End{Name: fmt.Sprint("q", uid), UID: uid} }
func exchange(uid uint64) End { return End{Name: fmt.Sprint("x", uid), UID: uid, Exchange: true} }

// tableWith returns a table whose exchanges have the uids from 1 on.
func tableWith(types ...Type) *Table {
	t := new(Table)
	for i, typ := range types {
		t.AddExchange(exchange(uint64(i+1)).Name, uint64(i+1), typ)
	}
	return t
}

func reached(t *testing.T, table *Table, from uint64, key string) (uids []uint64) {
	t.Helper()
	targets, err := table.Route(nil, from, key)
	if err != nil {
		t.Fatalf("key %q: %v", key, err)
	}
	for _, target := range targets {
		uids = append(uids, target.UID)
	}
	return uids
}

// naiveMatch follows the definition of a topic pattern. It takes exponential time.
func naiveMatch(pattern, key string) bool {
	split := func(s string) []string {
		if s == "" {
			return nil
		}
		return strings.Split(s, ".")
	}
	var match func(p, k []string) bool
	match = func(p, k []string) bool {
		switch {
		case len(p) == 0:
			return len(k) == 0
		case p[0] == "#":
			return match(p[1:], k) || len(k) > 0 && match(p, k[1:])
		}
		return len(k) > 0 && (p[0] == "*" || p[0] == k[0]) && match(p[1:], k[1:])
	}
	return match(split(pattern), split(key))
}

func topicMatches(t *testing.T, pattern, key string) bool {
	table := tableWith(Topic)
	table.Put(Binding{Source: exchange(1), Target: queue(2), Key: pattern})
	return len(reached(t, table, 1, key)) == 1
}

func TestTopicRules(t *testing.T) {
	dots := strings.Repeat(".", KeyMax)
	for _, c := range []struct {
		pattern string
		yes, no []string
	}{
		{"", []string{""}, []string{"a", "."}},
		{"*", []string{"a", "*", "#"}, []string{"", ".", "a.b"}},
		{"#", []string{"", "a", ".", "a.b.c", dots}, nil},
		{"#.#", []string{"", "a", "a.b.c", dots}, nil},
		{"*.*", []string{".", "a.", ".b", "a.b"}, []string{"", "a", ".."}},
		{"a.#", []string{"a", "a.", "a.b.c"}, []string{"", "ab", "b.a"}},
		{"#.", []string{".", "a."}, []string{"", "a"}},
		{"a..b", []string{"a..b"}, []string{"a.b", "a.x.b"}},
		{"a*.#b", []string{"a*.#b"}, []string{"ax.b", "a.b"}},
		{"a.b", []string{"a.b"}, []string{"a.*", "#", "A.b"}},
		{"#.*.#", []string{"a", dots}, []string{""}},
		{"#.a.#.b", []string{"a.b", "x.a.a.y.b", dots[:200] + "a..b"}, []string{"b.a", "a.b.", dots}},
		{strings.Repeat("#.a.", 63) + "b", []string{strings.Repeat("a.", 127) + "b"}, []string{strings.Repeat("a.", 127)}},
	} {
		for _, key := range slices.Concat(c.yes, c.no) {
			if got := topicMatches(t, c.pattern, key); got != slices.Contains(c.yes, key) {
				t.Errorf("pattern %q, key %q: matches is %v", c.pattern, key, got)
			}
		}
	}
}

func FuzzTopic(f *testing.F) {
	f.Add("a.#.*.#", "a..b")
	f.Add("#.b", "#.b")
	f.Add("a.*", "a."+separator)
	f.Fuzz(func(t *testing.T, pattern, key string) {
		if strings.Contains(pattern, separator) { // package control refuses such a binding
			return
		}
		if len(pattern) > KeyMax || len(key) > KeyMax || strings.Count(pattern, "#") > 3 {
			return
		}
		if got := topicMatches(t, pattern, key); got != naiveMatch(pattern, key) {
			t.Errorf("pattern %q, key %q: matches is %v", pattern, key, got)
		}
	})
}

func randomKey(r *rand.Rand) string {
	words := make([]string, r.IntN(6))
	for i := range words {
		words[i] = []string{"a", "a", "b", "", "*", "#", "a*"}[r.IntN(7)]
	}
	return strings.Join(words, ".")
}

// model is a naive Table.
type model struct {
	types    map[uint64]Type
	closed   map[uint64]bool
	bindings map[modelKey]Binding
}

type modelKey struct {
	source, target uint64
	key            string
}

func (m *model) route(from uint64, key string) (queues []uint64) {
	seen := map[uint64]bool{from: true}
	for pending := []uint64{from}; len(pending) > 0; pending = pending[1:] {
		typ := m.types[pending[0]]
		for _, b := range m.bindings {
			to := b.Target.UID
			if b.Source.UID != pending[0] || b.Suspended || seen[to] || m.closed[to] ||
				typ == Direct && b.Key != key || typ == Topic && !naiveMatch(b.Key, key) {
				continue
			}
			seen[to] = true
			if b.Target.Exchange {
				pending = append(pending, to)
			} else {
				queues = append(queues, to)
			}
		}
	}
	slices.Sort(queues)
	return queues
}

// checkLists compares the bindings from and to an end, from the start and from the middle of each list.
func (m *model) checkLists(t *testing.T, table *Table, end End) {
	t.Helper()
	all := slices.SortedFunc(maps.Values(m.bindings), func(a, b Binding) int {
		return cmp.Or(cmp.Compare(a.Source.Name, b.Source.Name), cmp.Compare(a.Target.Name, b.Target.Name),
			cmp.Compare(a.Key, b.Key))
	})
	from := slices.DeleteFunc(slices.Clone(all), func(b Binding) bool { return b.Source != end })
	to := slices.DeleteFunc(all, func(b Binding) bool { return b.Target != end })
	got := [][]Binding{slices.Collect(table.From(end.UID, End{}, "")), slices.Collect(table.To(end.UID, "", ""))}
	want := [][]Binding{from, to}
	if i := len(from) / 2; len(from) > 0 {
		got, want = append(got, slices.Collect(table.From(end.UID, from[i].Target, from[i].Key))), append(want, from[i+1:])
	}
	if i := len(to) / 2; len(to) > 0 {
		got, want = append(got, slices.Collect(table.To(end.UID, to[i].Source.Name, to[i].Key))), append(want, to[i+1:])
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || table.Len() != len(m.bindings) {
		t.Fatalf("%d bindings, want %d; of %v:\n got %v\nwant %v", table.Len(), len(m.bindings), end, got, want)
	}
}

// The table agrees with a naive one while it grows and shrinks.
func TestAgainstModel(t *testing.T) {
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 0))
		table, m := new(Table), model{map[uint64]Type{}, map[uint64]bool{}, map[modelKey]Binding{}}
		ends := make([]End, 4+10*seed+1) // four exchanges, and then queues
		uid := uint64(0)
		renew := func(i int) {
			uid++
			if ends[i] = queue(uid); i < 4 {
				ends[i], m.types[uid] = exchange(uid), []Type{Topic, Direct, Topic, Fanout}[i]
				table.AddExchange(ends[i].Name, uid, m.types[uid])
			}
		}
		for i := range ends {
			renew(i)
		}
		var made []Binding
		for step := range 4000 {
			i := r.IntN(len(ends))
			switch n := r.IntN(1000); {
			case n < 3:
				table.Remove(ends[i].UID)
				gone := func(b Binding) bool { return b.Source == ends[i] || b.Target == ends[i] }
				maps.DeleteFunc(m.bindings, func(_ modelKey, b Binding) bool { return gone(b) })
				made = slices.DeleteFunc(made, gone)
				renew(i)
			case n < 5 && i >= 4:
				m.closed[ends[i].UID] = table.CloseQueue(ends[i].UID)
			case n < 20:
				creator, suspend := fmt.Sprint(r.IntN(3)), r.IntN(2) == 0
				table.Review(creator, func(Binding) bool { return suspend })
				for k, b := range m.bindings {
					if b.Creators[0] == creator {
						b.Suspended = suspend
						m.bindings[k] = b
					}
				}
			case n < 800 && step < 2000 || n < 100 || len(made) == 0:
				b := Binding{ends[r.IntN(4)], ends[i], randomKey(r), "", []string{fmt.Sprint(r.IntN(3))}, r.IntN(9) == 0, i%2 == 0}
				table.Put(b)
				m.bindings[modelKey{b.Source.UID, b.Target.UID, b.Key}], made = b, append(made, b)
			default:
				at := r.IntN(len(made))
				b := made[at]
				made = slices.Delete(made, at, at+1)
				k := modelKey{b.Source.UID, b.Target.UID, b.Key}
				if _, had := m.bindings[k]; table.Delete(b.Source.UID, b.Target, b.Key) != had {
					t.Fatalf("seed %d: Delete of %v does not return %v", seed, b, had)
				}
				delete(m.bindings, k)
			}
			if from, key := ends[r.IntN(4)].UID, randomKey(r); step%8 == 0 {
				if got, want := reached(t, table, from, key), m.route(from, key); !slices.Equal(got, want) {
					t.Fatalf("seed %d, step %d: key %q reaches %v, want %v", seed, step, key, got, want)
				}
			}
			if step%200 == 0 {
				m.checkLists(t, table, ends[step/200%5])
			}
		}
	}
}

// Each pattern has its own queue, so that no match hides another.
func TestTopicAgainstNaive(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	table, patterns := tableWith(Topic), make([]string, 1000)
	for i := range patterns {
		patterns[i] = randomKey(r)
		table.Put(Binding{Source: exchange(1), Target: queue(uint64(i + 2)), Key: patterns[i]})
	}
	for range 500 {
		key := randomKey(r)
		got := reached(t, table, 1, key)
		for i, pattern := range patterns {
			if _, found := slices.BinarySearch(got, uint64(i+2)); found != naiveMatch(pattern, key) {
				t.Fatalf("pattern %q, key %q: matches is %v", pattern, key, found)
			}
		}
	}
}

func TestCycleGivesOneCopy(t *testing.T) {
	table := tableWith(Fanout, Topic, Direct)
	for from := range uint64(3) {
		for _, to := range []End{exchange(1), exchange(2), exchange(3), queue(9), queue(10 + from)} {
			table.Put(Binding{Source: exchange(from + 1), Target: to, Key: "k"})
		}
	}
	if got := reached(t, table, 2, "k"); !slices.Equal(got, []uint64{9, 10, 11, 12}) {
		t.Errorf("reached %v", got)
	}
	if got := table.Remove(1); !slices.Equal(got, []End{exchange(2), exchange(3)}) || table.Len() != 8 {
		t.Errorf("the removal changed %v and left %d bindings", got, table.Len())
	}
}

func TestRouteErrors(t *testing.T) {
	table := tableWith(Fanout)
	table.Put(Binding{Source: exchange(1), Target: queue(2)})
	for _, c := range []struct {
		from uint64
		key  string
		want error
	}{{2, "", ErrNoExchange}, {1, strings.Repeat("k", KeyMax+1), ErrKeyTooLong}} {
		if got, err := table.Route(make([]Target, 1), c.from, c.key); !errors.Is(err, c.want) || len(got) != 1 {
			t.Errorf("got %d targets and %v, want %v", len(got), err, c.want)
		}
	}
}
