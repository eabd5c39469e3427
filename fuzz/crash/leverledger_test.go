//go:build full

package main

import (
	"strings"
	"testing"
)

func TestLeverLedger(t *testing.T) {
	var l leverLedger
	for _, fate := range []string{fateHang, fateMove, fateMove, fateRemove} {
		l.Confirm(l.Add(leverState{group: "g", fate: fate}))
	}
	for _, want := range []string{fateHang, fateAck} {
		if fate, err := l.see("0"); fate != want || err != nil {
			t.Errorf("the worker must %s: %v", fate, err)
		}
	}
	for _, c := range []struct {
		parked string
		purged uint64
		want   string
	}{
		{"1 2", 1, ""},
		{"1", 1, "message 2 with the fate move has vanished"},
		{"1 2 2", 1, "twice"},
		{"2 1", 1, "after message 2"},
		{"0 1 2", 1, "not selected"},
		{"1 2", 2, "2 messages were removed"},
	} {
		err := l.check(strings.Fields(c.parked), c.purged)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	l.setPaused(true)
	l.Add(leverState{group: "g", fate: fateAck})
	if _, early := l.see("3"); early != nil {
		t.Error(early)
	}
	if _, late := l.see("4"); late == nil {
		t.Error("a delivery during a pause was not noticed")
	}
}
