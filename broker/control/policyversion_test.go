package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"weida/broker/internal/extension"
)

// A field of an older version must not hide one of a newer version.
func TestPolicyNeedsItsHighestVersion(t *testing.T) {
	const future = MaxClusterVersion + 1
	fields := addedPolicyFields
	t.Cleanup(func() { addedPolicyFields = fields })
	addedPolicyFields = append(slices.Clone(fields), extension.Number[QueueSpec]{
		Name: "spec.future", Version: future, Get: func(s *QueueSpec) uint64 { return s.Limits.Messages },
	})
	for name, spec := range map[string]QueueSpec{
		"no other field":    {},
		"virtual host":      {VirtualHost: "shop"},
		"ignored arguments": {IgnoredArguments: "x-queue-mode"},
		"maximum length":    {Delivery: DeliveryPolicy{MaxLength: 1}},
		"exchange":          {Delivery: DeliveryPolicy{DeadLetterExchange: "dead"}},
	} {
		spec.Limits.Messages = 1
		m := Mutation{Kind: KindQueue, Name: "shop/q", Queue: &spec}
		err := m.CheckVersion(future - 1)
		if err == nil || !strings.Contains(err.Message, fmt.Sprint("spec.future needs cluster version ", future)) {
			t.Errorf("%s: below the version, the result is %v", name, err)
		}
		if err := m.CheckVersion(future); err != nil {
			t.Errorf("%s: at the version, the result is %v", name, err)
		}
	}
}
