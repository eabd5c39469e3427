package control

import (
	"fmt"
	"time"

	"weida/internal/cluster/feature"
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

// checkTimesVersion refuses a time above DelayMax below feature.LongTimes. An older node would refuse the entry.
func (m *Mutation) checkTimesVersion(clusterVersion uint32) *Error {
	if m.Queue == nil || clusterVersion >= feature.LongTimes {
		return nil
	}
	p := &m.Queue.Delivery
	if max(p.Backoff.Initial, p.Backoff.Max, p.AckTimeout, p.TTL, m.Queue.Lifetime.Expires) <= Duration(DelayMax) {
		return nil
	}
	return &Error{Reason: Unsafe, Kind: m.Kind, Name: m.Name, Message: fmt.Sprintf("a time above 365 days needs cluster "+
		"version %d, and the cluster is at version %d; start every member with this build; `weida status` names the "+
		"members that hold the version back", feature.LongTimes, clusterVersion)}
}
