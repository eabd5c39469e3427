package queue

import (
	"math"
	"slices"
	"testing"
)

func TestLowerTTLSparesThePresentMessages(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		policies []Policy // a message follows each
		ready    uint64   // 100 ms later
	}{
		"the first ttl":       {[]Policy{{}, {TTL: 5, SparesPresent: true}}, 2},
		"a lower one":         {[]Policy{{TTL: 500}, {TTL: 5, SparesPresent: true}}, 2},
		"both have passed":    {[]Policy{{TTL: 50}, {TTL: 5, SparesPresent: true}}, 0},
		"lowered twice":       {[]Policy{{}, {TTL: 50, SparesPresent: true}, {TTL: 5, SparesPresent: true}}, 3},
		"raised":              {[]Policy{{}, {TTL: 5, SparesPresent: true}, {TTL: 50}}, 3},
		"lowered by its user": {[]Policy{{}, {TTL: 50, SparesPresent: true}, {TTL: 5}}, 0},
	} {
		s := timed(Policy{})
		for _, p := range c.policies {
			s.Apply(Command{Kind: SetPolicy, Policy: &p}, nil)
			publishN(s, 1, Command{})
			s = throughSnapshot(t, s)
		}
		s.Apply(Command{Kind: Tick, Time: 1100}, nil)
		if got := s.Counts().Ready; got != c.ready {
			t.Errorf("%s: %d messages are ready, want %d", name, got, c.ready)
		}
	}
}

func TestSparedMessagesKeepTheirOwnTimes(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	for _, p := range []Policy{{}, {TTL: 50, SparesPresent: true}, {TTL: 5, SparesPresent: true}} {
		s.Apply(Command{Kind: SetPolicy, Policy: &p}, nil)
		publishN(s, 1, Command{})
	}
	s = throughSnapshot(t, s)
	if got := []uint64{s.ttlOf(0), s.ttlOf(1), s.ttlOf(2)}; !slices.Equal(got, []uint64{math.MaxUint64, 50, 5}) {
		t.Errorf("the times to live are %v", got)
	}
}

func TestRestoredMessagesStaySpared(t *testing.T) {
	t.Parallel()
	s := timed(Policy{TTL: 5, SparesPresent: true})
	publishN(s, 2, Command{Age: AgeSpared})
	publishN(s, 1, Command{Age: 1})
	s = throughSnapshot(t, s)
	s.Apply(Command{Kind: Tick, Time: 2000}, nil)
	if s.expired(0) || s.expired(1) || !s.expired(2) || !s.backlog.holds(0) || !s.backlog.holds(1) {
		t.Errorf("the counts are %+v", s.Counts())
	}
}
