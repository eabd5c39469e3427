package queue

import (
	"cmp"
	"math"
	"math/rand/v2"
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

// A message expires at the later of the times that its publish and the present policy give it, wherever it waits.
func TestExpiryFollowsThePublishAndThePresentPolicy(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random, s := rand.New(rand.NewPCG(seed, 0)), timed(Policy{})
		type published struct{ at, ttl uint64 }
		var messages []published
		for range 30 {
			p := Policy{TTL: []uint64{0, 3000, 9000, 50_000}[random.IntN(4)], SparesPresent: true}
			s.Apply(Command{Kind: SetPolicy, Policy: &p, TTLByPublish: true}, nil)
			for range random.IntN(2) * random.IntN(100) {
				priority, delay := random.Uint64N(2)*(seed%3), random.Uint64N(2)*(seed%2)*5000
				publishN(s, 1, Command{Priority: uint8(priority), Delay: delay})
				messages = append(messages, published{s.Time(), cmp.Or(p.TTL, math.MaxUint32)})
			}
			s = throughSnapshot(t, s)
			held := make([]bool, len(messages))
			for offset := range held {
				held[offset] = s.Holds(uint64(offset))
			}
			for now, more := s.Time()+2000*uint64(1+random.IntN(2)), true; more; {
				s.Apply(Command{Kind: Tick, Time: now}, nil)
				at, ok := s.NextDeadline()
				more = ok && at <= now
			}
			for offset, m := range messages {
				deadline := m.at + max(m.ttl, p.TTL)
				stays := held[offset] && (p.TTL == 0 || s.Time() < deadline)
				if s.Holds(uint64(offset)) != stays && s.Time() != deadline {
					t.Fatalf("seed %d: at %d under the ttl %d, it is %t that %+v stays", seed, s.Time(), p.TTL, !stays, m)
				}
			}
		}
	}
}

func TestPolicyWithTTLByPublishUnblocksAQueue(t *testing.T) {
	t.Parallel()
	s, p := timed(Policy{}), Policy{TTL: 5, SparesPresent: true}
	publishN(s, 1, Command{})
	s.Apply(Command{Kind: SetPolicy, Policy: &p}, nil)
	publishN(s, 3, Command{})
	s.Apply(Command{Kind: Tick, Time: 2000}, nil)
	if s.Counts().Ready != 4 || !s.AwaitsTTLByPublish() {
		t.Fatalf("the entries of version 12 give the counts %+v", s.Counts())
	}
	c := Command{Kind: SetPolicy, Policy: &p, TTLByPublish: true}
	s.Apply(c, nil)
	s.Apply(Command{Kind: Tick, Time: 2001}, nil)
	if s.Counts().Ready != 1 || !s.Holds(0) || s.AwaitsTTLByPublish() ||
		c.ClusterVersion() != 13 || s.ClusterVersion() != 13 {
		t.Errorf("the counts are %+v", s.Counts())
	}
}

func TestSpansOfMessagesThatHaveLeftTakeNoRoom(t *testing.T) {
	t.Parallel()
	s := timed(Policy{})
	for range 2 * sparedMax {
		for _, ttl := range []uint64{0, 5} {
			s.Apply(Command{Kind: SetPolicy, Policy: &Policy{TTL: ttl, SparesPresent: true}, TTLByPublish: true}, nil)
			publishN(s, 1, Command{})
		}
		s.Apply(Command{Kind: Tick, Time: s.Time() + 2000}, nil)
	}
	if spans, ready := len(s.expiries.spared), s.Counts().Ready; spans > 2 || ready != 2*sparedMax {
		t.Errorf("the queue has %d spans and %d messages", spans, ready)
	}
}
