package queue

import (
	"slices"
	"testing"

	"weida/broker/control/extension"
)

// A field of an older version must not hide a field of the policy that needs a newer one.
func TestPolicyNeedsItsHighestVersion(t *testing.T) {
	const future = 100
	fields := addedPolicyFields
	t.Cleanup(func() { addedPolicyFields = fields })
	addedPolicyFields = append(slices.Clone(fields), extension.Number[Policy]{
		Version: future, Get: func(p *Policy) uint64 { return p.MaxAttempts },
	})
	policy := Policy{MaxAttempts: 1}
	c := Command{Kind: SetPolicy, Policy: &policy, RaisesLimits: true}
	if got := c.ClusterVersion(); got != future {
		t.Errorf("the command needs version %d", got)
	}
	s := State{policy: policy}
	s.counts.Dropped = 1
	if got := s.ClusterVersion(); got != future {
		t.Errorf("the state needs version %d", got)
	}
}
