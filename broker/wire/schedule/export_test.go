package schedule

import (
	"strconv"
	"testing"

	"weida/broker/wire"
)

// From the fifth message on, the export is that of another request. A consumer has taken the first message meanwhile.
func TestResolverKeepsTheOrderAcrossRequests(t *testing.T) {
	var r Resolver
	for i, m := range []struct {
		value string
		ready bool
		want  string
	}{
		{Exported{Zero: 1000, Due: -5, Arrival: 7, Arrivals: 8}.String(), true, "7"},
		{"", true, ""},
		{Exported{Zero: 1000, Due: 50, Arrivals: 8}.String(), false, "1050"},
		{Exported{Arrival: 7, Arrivals: 8, Follows: true}.String(), true, "7"},
		{Exported{Arrival: 6, Arrivals: 10, Follows: true}.String(), true, "7"},
		{"", true, "7"},
		{"", false, ""},
		{Exported{Zero: 998, Due: 51, Arrival: 10, Arrivals: 10}.String(), true, "1051"},
		{Exported{Due: 2000, Arrivals: 10}.String(), false, "2000"},
	} {
		if got := r.Resolve(wire.Headers{}.With(Header, m.value), m.ready).Get(Header); got != m.want {
			t.Errorf("message %d has %q, want %q", i, got, m.want)
		}
	}
	var full wire.Headers
	for i := 0; full.With(Header, "1").Validate() == nil; i++ {
		full = full.With("h"+strconv.Itoa(i), "x")
	}
	if got := r.Resolve(full, true); len(got) != len(full) || r.Unplaced != 1 {
		t.Errorf("a message without room has %d headers, and %d are unplaced", len(got), r.Unplaced)
	}
	if at := Time(Exported{Zero: 1000, Due: -5}.String()); at != 995 {
		t.Errorf("an unresolved value has the time %d", at)
	}
}
