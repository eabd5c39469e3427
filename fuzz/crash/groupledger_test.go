//go:build full

package main

import (
	"errors"
	"strconv"
	"strings"
	"testing"
)

func TestGroupLedgerNoticesOrderAndCap(t *testing.T) {
	ordered, capped := &group{groupID: groupID{"groups-ordered", "a"}}, &group{groupID: groupID{"groups-capped", "a"}}
	for range 5 {
		err := errors.Join(ordered.confirm(ordered.ledger.Add(groupState{})), capped.confirm(capped.ledger.Add(groupState{})))
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(g *group, number int, rule string) {
		t.Helper()
		_, err := g.see(strconv.Itoa(number))
		if (err == nil) != (rule == "") || err != nil && !strings.HasPrefix(err.Error(), rule) {
			t.Errorf("message %d of %v: %v, want %q", number, g.groupID, err, rule)
		}
	}
	expect(ordered, 0, "")
	ordered.finish(0)
	expect(ordered, 1, "")
	expect(ordered, 0, "") // a delivery may arrive late
	expect(ordered, 2, "order")
	expect(ordered, 5, "nobody")
	for _, number := range []int{2, 0, 1, 1} {
		expect(capped, number, "")
	}
	expect(capped, 3, "cap")
}

func TestGroupLedgerNoticesTheCapAtALateConfirm(t *testing.T) {
	g := &group{groupID: groupID{"groups-capped", "a"}}
	for range 4 {
		number, err := g.see(strconv.Itoa(g.ledger.Add(groupState{})))
		if err != nil {
			t.Fatal(err)
		}
		if err := g.confirm(number); (err != nil) != (number == 3) {
			t.Errorf("the confirm of message %d: %v", number, err)
		}
	}
}

func TestPatchesFitTheSource(t *testing.T) {
	for name, p := range patches {
		if _, _, err := p.Source(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
