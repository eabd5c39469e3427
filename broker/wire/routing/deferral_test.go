package routing

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestCostlyRoutingLeavesTheLock(t *testing.T) {
	var further []string
	for i := range FurtherKeysMax {
		further = append(further, fmt.Sprint("a.", i%500))
	}
	locked, lookups := false, 0
	header := func(string) (string, bool) {
		if locked {
			lookups++
		}
		return "7", true
	}
	for name, c := range map[string]struct {
		typ     Type
		binding func(i int) Binding
		m       Message
	}{
		"filters": {Headers, func(i int) Binding {
			return Binding{Filter: NewFilter("", map[string]string{strings.Repeat("n", 200): fmt.Sprint(i)})}
		}, Message{Header: header}},
		"large headers": {Headers, func(i int) Binding {
			return Binding{Filter: NewFilter("", map[string]string{"n": fmt.Sprint(i % 9)})}
		}, Message{Header: header, HeaderBytes: 100_000}},
		"patterns": {Topic, func(i int) Binding {
			return Binding{Key: strings.Repeat("#.a.", 30) + strings.Repeat("*.", i%50) + "#"}
		}, Message{Key: strings.Repeat("a.", 60) + "b", FurtherKeys: further[:200]}},
		"keys": {Topic, func(int) Binding { return Binding{Key: "a.*"} }, Message{FurtherKeys: further}},
	} {
		table := tableWith(c.typ)
		for i := range 1000 {
			b := c.binding(i)
			b.Source, b.Target = exchange(1), queue(uint64(2+i))
			table.Put(b)
		}
		m, deferral := c.m, new(Deferral)
		want, _ := table.RouteMessage(nil, 1, &m)
		m.Deferral, locked, lookups = deferral, true, 0
		_, err := table.RouteMessage(nil, 1, &m)
		if locked = false; !errors.Is(err, ErrDeferred) || lookups > 500 || len(want) == 0 {
			t.Fatalf("%s: %v after %d lookups, for %d targets", name, err, lookups, len(want))
		}
		table.Remove(want[0].UID)
		table.SetVersion(2)
		deferral.Run(m)
		if got, err := table.RouteMessage(nil, 1, &m); err != nil || !slices.Equal(got, want[1:]) || deferral.Run(m) {
			t.Errorf("%s: %d targets of %d, %v", name, len(got), len(want), err)
		}
	}
}

func TestLongChainIsDeferred(t *testing.T) {
	const length = stepsMax
	table := new(Table)
	for uid := uint64(1); uid <= length; uid++ {
		table.AddExchange(exchange(uid).Name, uid, Fanout)
		if uid > 1 {
			table.Put(Binding{Source: exchange(uid - 1), Target: exchange(uid)})
		}
	}
	table.Put(Binding{Source: exchange(length), Target: queue(length + 1), Suspended: true})
	m := Message{Deferral: new(Deferral)}
	if table.WouldRoute(1, &m); !m.Deferral.Run(m) {
		t.Fatal("the walk was not deferred")
	}
	if got, err := table.RouteMessage(nil, 1, &m); len(got) > 0 || err != nil || !table.WouldRoute(1, &m) {
		t.Errorf("the stopped binding gives %v, %v", got, err)
	}
	table.Delete(length, queue(length+1), "")
	table.SetVersion(2)
	if m.Deferral = new(Deferral); MatchesNothing(table, 1, &m) || !m.Deferral.Run(m) || !MatchesNothing(table, 1, &m) {
		t.Error("only the finished walk may say that nothing matches")
	}
}
