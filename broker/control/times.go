package control

import (
	"fmt"
	"time"

	"weida/broker/control/feature"
)

// longDelayMax takes the place of DelayMax in a delivery policy and a lifetime, from feature.LongTimes on.
const longDelayMax = feature.LongTimeMaxMS * time.Millisecond

// timeFlaw returns what is wrong with a time of a delivery policy or a lifetime, or "".
func timeFlaw(t Duration) string {
	if d := time.Duration(t); d != 0 && (d < DelayMin || d > longDelayMax) {
		return fmt.Sprintf("%v: between %v and %.0fh (ten years) are allowed", d, DelayMin, longDelayMax.Hours())
	}
	return ""
}

// hasLongTime reports whether a time is above DelayMax.
func (s *QueueSpec) hasLongTime() bool {
	p := &s.Delivery
	return max(p.Backoff.Initial, p.Backoff.Max, p.AckTimeout, p.TTL, s.Lifetime.Expires) > Duration(DelayMax)
}
