package clocks_test

import (
	"testing"
	"time"

	"weida/broker/cluster/clocks"
)

func TestOneWrongClockDecidesNothing(t *testing.T) {
	const h, trip = time.Hour, 10 * time.Millisecond
	for _, c := range []struct {
		name                     string
		own                      time.Duration
		peers                    []time.Duration
		earliest, latest, offset time.Duration
	}{
		{"alone", h, nil, h, h, 0},
		{"two agree", 0, []time.Duration{0}, -trip / 2, trip / 2, 0},
		{"ahead of one", h, []time.Duration{0}, -trip / 2, h, h - trip/2},
		{"behind one", -h, []time.Duration{0}, -h, trip / 2, -h + trip/2},
		{"ahead of two", h, []time.Duration{0, 0}, -trip / 2, trip / 2, h - trip/2},
		{"behind two", -h, []time.Duration{0, 0}, -trip / 2, trip / 2, -h + trip/2},
		{"a peer of two is ahead", 0, []time.Duration{0, h}, 0, trip / 2, 0},
		{"a peer of three is behind", 0, []time.Duration{0, 0, -h}, -trip / 2, trip / 2, 0},
	} {
		now := time.Unix(1_800_000_000, 0)
		s := clocks.NewSet(func() time.Time { return now.Add(-1000 * h) }, func() time.Time { return now.Add(c.own) })
		for i, wrong := range c.peers {
			s.Record(uint64(i), now.Add(wrong-trip/2), now.Add(-1000*h-trip))
		}
		now = now.Add(time.Minute)
		from, _ := s.Earliest()
		earliest, latest := from.Sub(now), s.Latest().Sub(now)
		if earliest != c.earliest || latest != c.latest || s.Offset() != c.offset {
			t.Errorf("%s: from %v to %v with the offset %v; want %+v", c.name, earliest, latest, s.Offset(), c)
		}
		if s.Retain(nil); s.Compared() || s.Offset() != 0 {
			t.Errorf("%s: the readings of former peers still count", c.name)
		}
	}
}
