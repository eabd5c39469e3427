package schedule

import (
	"testing"

	"weida/broker/wire"
)

// From the fourth message on, the export is that of another request. A consumer has taken the first message meanwhile.
func TestResolverKeepsTheOrderAcrossRequests(t *testing.T) {
	var r Resolver
	for i, m := range []struct {
		value string
		ready bool
		want  string
	}{
		{Exported{Zero: 1000, QueueTime: -5}.String(), true, "995"},
		{"", true, ""},
		{Exported{Zero: 1000, QueueTime: -5, Follows: true}.String(), true, "995"},
		{Exported{Zero: 998, QueueTime: -9, Follows: true}.String(), true, "995"},
		{"", true, "995"},
		{"", false, ""},
		{Exported{Zero: 998, QueueTime: 70}.String(), false, "1070"},
		{"2030-01-01T00:00:00+01:00", false, "2030-01-01T00:00:00+01:00"},
	} {
		if got := r.Resolve(wire.Headers{}.With(Header, m.value), m.ready).Get(Header); got != m.want {
			t.Errorf("message %d has %q, want %q", i, got, m.want)
		}
	}
	if at := Time(Exported{Zero: 1000, QueueTime: -5, Follows: true}.String()); at != 995 {
		t.Errorf("an unresolved value has the time %d", at)
	}
}
