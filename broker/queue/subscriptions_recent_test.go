package queue

import "testing"

// Time that only a wall clock has supplied does not make the queue forget a settle.
func TestSettlesOutlastAssumedTime(t *testing.T) {
	const hour = 3_600_000
	for _, assumed := range []bool{true, false} {
		s := new(State)
		s.subs.leaseSettles.add(7)
		s.Apply(Command{Kind: Tick, Time: 1}, nil)
		for _, now := range []uint64{hour, 2 * hour} {
			tick := Command{Kind: Tick, Time: now}
			if assumed {
				tick.Assumed = now
			}
			s.Apply(tick, nil)
		}
		if s.subs.leaseSettles.has(7) != assumed {
			t.Errorf("the time is assumed: %v; the settle is remembered: %v", assumed, !assumed)
		}
	}
}
