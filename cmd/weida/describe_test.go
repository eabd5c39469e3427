package main

import (
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
)

// describe shows the latest data-loss event first, and no such row for a queue without one.
func TestDescribeShowsDataLoss(t *testing.T) {
	t.Parallel()
	events := []status.LossEvent{{FromOffset: 5, Term: 100}, {FromOffset: 7, Term: 200}, {FromOffset: 9, Term: 300}}
	const causes = "after a power cut, a lost redo file or `quorum recover`"
	const lost = "data loss ! " + causes + ", messages that were confirmed from offset "
	for _, row := range []struct {
		loss *status.DataLoss
		want string
	}{
		{nil, ""},
		{&status.DataLoss{Count: 1}, "data loss ! confirmed messages may be gone " + causes},
		{&status.DataLoss{Count: 1, Events: events[:1]}, lost + "5 on, before term 100, may be gone"},
		{&status.DataLoss{Count: 3, Events: events}, lost + "9 on, before term 300, may be gone (the latest of 3 events) " +
			"earlier: from offset 7 on, before term 200 earlier: from offset 5 on, before term 100"},
	} {
		var out strings.Builder
		it := &adminclient.Resource{Kind: control.KindQueue, Spec: []byte("{}"), Live: &status.Live{DataLoss: row.loss}}
		must(t, describe(&out, it, nil, time.Now()))
		_, rest, found := strings.Cut(out.String(), "producers with an id")
		if got := strings.Join(strings.Fields(rest), " "); !found || got != row.want {
			t.Errorf("want %q at the end of\n%s", row.want, &out)
		}
	}
}
