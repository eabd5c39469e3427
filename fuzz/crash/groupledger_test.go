package main

import (
	"errors"
	"strconv"
	"strings"
	"testing"
)

func TestGroupLedgerNoticesOrderAndCap(t *testing.T) {
	var l groupLedger
	ordered, capped := groupID{"groups-ordered", "a"}, groupID{"groups-capped", "a"}
	for range 5 {
		if err := errors.Join(l.confirm(ordered, l.add(ordered)), l.confirm(capped, l.add(capped))); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(id groupID, number int, rule string) {
		t.Helper()
		_, err := l.see(id, strconv.Itoa(number))
		if (err == nil) != (rule == "") || err != nil && !strings.HasPrefix(err.Error(), rule) {
			t.Errorf("message %d of %v: %v, want %q", number, id, err, rule)
		}
	}
	expect(ordered, 0, "")
	l.finish(ordered, 0)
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
	var l groupLedger
	id := groupID{"groups-capped", "a"}
	for range 4 {
		number, err := l.see(id, strconv.Itoa(l.add(id)))
		if err != nil {
			t.Fatal(err)
		}
		if err := l.confirm(id, number); (err != nil) != (number == 3) {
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
