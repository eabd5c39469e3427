package deaths

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"weida/broker/wire"
)

func TestCountsByQueueAndReason(t *testing.T) {
	work := Death{Queue: "a;b,c%2C", Reason: wire.ReasonRejected, Time: 10, Exchange: "x", RoutingKey: "k,;"}
	wait := Death{Queue: "wait", Reason: wire.ReasonExpired, Time: 20}
	var h wire.Headers
	for round := range int64(3) {
		for _, d := range []Death{work, wait} {
			d.Time += 100 * round
			h = With(h, Add(Of(h), d))
		}
	}
	work.Count, wait.Count = 3, 3
	if got := Of(h); !slices.Equal(got, []Death{wait, work}) || First(got) != work {
		t.Errorf("got %+v", got)
	}
}

func TestLatestRouteIsRecordedFromVersion8(t *testing.T) {
	const first = "q;rejected;2;10;x;k"
	for _, c := range []struct{ exchange, key, want string }{
		{"x", "k", first}, {"", "", first + ",;"}, {"y;", "k,", first + ",y%3B;k%2C"},
	} {
		for _, before := range []string{"q;rejected;1;10;x;k", "q;rejected;1;10;x;k,other;route"} {
			h := wire.Headers{{Key: Header, Value: before}}
			list := Add(Of(h), Death{Queue: "q", Reason: wire.ReasonRejected, Exchange: c.exchange, RoutingKey: c.key})
			if got := With(h, list).Get(Header); got != first {
				t.Errorf("%+v at version 7: %q", c, got)
			}
			h = WithVersion8(h, list)
			exchange, key := Of(h)[0].LastRoute()
			if h.Get(Header) != c.want || exchange != c.exchange || key != c.key {
				t.Errorf("%+v: %q has the route %q, %q", c, h.Get(Header), exchange, key)
			}
			h = WithVersion8(h, Add(Of(h), Death{Queue: "wait", Reason: wire.ReasonExpired}))
			if got := h.Get(Header); got != "wait;expired;1;0;;,"+first {
				t.Errorf("%+v after a death elsewhere: %q", c, got)
			}
		}
	}
}

func TestDeadLetterWithoutTheHeader(t *testing.T) {
	h := wire.Headers{{Key: Header, Value: "q;rejected;-1;0;;,junk"}}
	if got := Of(h); got != nil {
		t.Errorf("a message that never died: %+v", got)
	}
	h = h.With(wire.HeaderOriginQueue, "q").With(wire.HeaderReason, wire.ReasonExpired).With(wire.HeaderExchange, "x")
	if got := Of(h); !slices.Equal(got, []Death{{Queue: "q", Reason: wire.ReasonExpired, Count: 1, Exchange: "x"}}) {
		t.Errorf("got %+v", got)
	}
}

func TestHeaderIsBounded(t *testing.T) {
	for _, c := range []struct{ own, name, want int }{
		{1, 1, entriesMax}, {1, 500, 3}, {wire.HeaderBytesMax - 60, 1, 2}, {wire.HeaderBytesMax - 10, 1, 0},
	} {
		h := wire.Headers{{Key: "own", Value: strings.Repeat("v", c.own)}}
		var last string
		for i := range 40 {
			last = strings.Repeat("q", c.name) + strconv.Itoa(i)
			h = With(h, Add(Of(h), Death{Queue: last, Reason: wire.ReasonExpired}))
		}
		if got := Of(h); h.Validate() != nil || len(got) != c.want || len(got) > 0 && got[0].Queue != last {
			t.Errorf("%+v: %d entries, %v", c, len(got), h.Validate())
		}
	}
}
