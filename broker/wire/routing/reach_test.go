package routing

import (
	"fmt"
	"testing"
)

func TestOnlyABindingBeyondTheLimitOverreaches(t *testing.T) {
	const wide, other, front, first = 1, 2, 3, 10
	late, pdf := queue(first+TargetsMax), NewFilter("", map[string]string{"format": "pdf"})
	each := func(b Binding) func(int) Binding { return func(int) Binding { return b } }
	own := func(format string) func(int) Binding {
		return func(i int) Binding { return Binding{Key: fmt.Sprintf(format, i)} }
	}
	for name, c := range map[string]struct {
		typ     Type
		present func(int) Binding // of wide, which has TargetsMax
		source  uint64
		added   Binding
		want    bool
	}{
		"fanout":            {Fanout, own("%d"), wide, Binding{Target: late}, true},
		"a bound queue":     {Fanout, each(Binding{}), wide, Binding{Target: queue(first), Key: "again"}, false},
		"one key":           {Direct, each(Binding{Key: "a"}), wide, Binding{Target: late, Key: "a"}, true},
		"another key":       {Direct, each(Binding{Key: "a"}), wide, Binding{Target: late, Key: "b"}, false},
		"a wider pattern":   {Topic, each(Binding{Key: "a.b"}), wide, Binding{Target: late, Key: "#"}, true},
		"a narrower one":    {Topic, each(Binding{Key: "a.*"}), wide, Binding{Target: late, Key: "a.b"}, true},
		"separate patterns": {Topic, own("user.%d.*"), wide, Binding{Target: late, Key: "#"}, false},
		"headers":           {Headers, each(Binding{Filter: pdf}), wide, Binding{Target: late}, true},
		"hash":              {ModulusHash, each(Binding{}), wide, Binding{Target: late}, false},
		"to an exchange":    {Direct, each(Binding{Key: "a"}), other, Binding{Target: exchange(wide)}, true},
		"behind another":    {Direct, each(Binding{Key: "a"}), front, Binding{Target: exchange(other)}, true},
	} {
		table := tableWith(c.typ)
		table.AddExchange(exchange(other).Name, other, Fanout)
		table.AddExchange(exchange(front).Name, front, Fanout)
		table.Put(Binding{Source: exchange(other), Target: queue(first - 1)})
		if c.source == front {
			table.Put(Binding{Source: exchange(front), Target: exchange(wide)})
		}
		for i := range TargetsMax {
			b := c.present(i)
			b.Source = exchange(wide)
			b.Target = queue(uint64(first + i))
			table.Put(b)
		}
		if _, got := table.Overreaches(c.source, []Binding{c.added}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// The exchange of the new binding is narrow, but one that leads to it is not.
func TestOverreachFromAnExchangeBeforeTheSource(t *testing.T) {
	table := tableWith(Fanout)
	table.AddExchange(exchange(2).Name, 2, Topic)
	table.Put(Binding{Source: exchange(1), Target: exchange(2)})
	for i := range uint64(TargetsMax) {
		table.Put(Binding{Source: exchange(1), Target: queue(10 + i)})
	}
	added := Binding{Source: exchange(2), Target: queue(3), Key: "a.#"}
	if key, found := table.Overreaches(2, []Binding{added}); !found || key != "a.#" {
		t.Errorf("got %q, %t", key, found)
	}
	table.Put(added)
	if got, err := table.Route(nil, 1, "a"); len(got) != TargetsMax+1 {
		t.Errorf("beyond the limit, a message reaches %d queues: %v", len(got), err)
	}
}
