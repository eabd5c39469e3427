package routing

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// benchTable returns a table whose exchange 1 has a number of bindings to 1,000 queues, with the keys of a format.
func benchTable(typ Type, bindings int, format string) *Table {
	t := tableWith(typ)
	for i := range bindings {
		t.Put(Binding{Source: exchange(1), Target: queue(uint64(2 + i%1000)), Key: fmt.Sprintf(format, i)})
	}
	return t
}

// BenchmarkRoute routes keys that are spread evenly over all bindings, which is the worst case for the CPU's caches.
// A key reaches one queue, or all 1,000 through a fanout exchange.
func BenchmarkRoute(b *testing.B) {
	for _, c := range []struct {
		name    string
		typ     Type
		pattern string
	}{
		{"direct", Direct, "order.%06d.eu.paid"},
		{"fanout", Fanout, "%06d"},
		{"topic", Topic, "order.%06d.*.paid"},
		{"topic-hash", Topic, "order.%06d.#"},
		{"topic-hashes", Topic, "#.%06d.#"},
	} {
		for _, bindings := range []int{1000, 100_000} {
			b.Run(fmt.Sprint(c.name, "/", bindings), func(b *testing.B) {
				const count = 1 << 17
				r, table := rand.New(rand.NewPCG(1, 2)), benchTable(c.typ, bindings, c.pattern)
				var text strings.Builder
				for range count {
					fmt.Fprintf(&text, "order.%06d.eu.paid", r.IntN(bindings))
				}
				keys, size := text.String(), text.Len()/count
				var targets []Target
				for i := 0; b.Loop(); i = (i + 1) % count {
					var err error
					if targets, err = table.Route(targets[:0], 1, keys[i*size:][:size]); err != nil || len(targets) == 0 {
						b.Fatal(targets, err)
					}
				}
			})
		}
	}
}

// BenchmarkHostilePatterns routes the longest key past 1,000 patterns that all match it up to their last word.
func BenchmarkHostilePatterns(b *testing.B) {
	table := tableWith(Topic)
	for i := range 1000 {
		choices := strings.NewReplacer("0", "*.", "1", "a.").Replace(fmt.Sprintf("%010b", i))
		table.Put(Binding{Source: exchange(1), Target: queue(2), Key: strings.Repeat("#.a.", 58) + choices + "a"})
	}
	for key := strings.Repeat("a.", 127) + "b"; b.Loop(); {
		if targets, err := table.Route(nil, 1, key); err != nil || len(targets) != 0 {
			b.Fatal(targets, err)
		}
	}
}
