package control

import (
	"testing"

	"weida/broker/control/feature"
)

func TestDeliveryCountSurvivesASnapshot(t *testing.T) {
	for name, first := range map[string]uint32{"from 6": MaintenanceVersion - 1, "from 7": MaintenanceVersion} {
		t.Run(name, func(t *testing.T) {
			r := newPolicyRegistry(t, first)
			r.apply("q", QueueSpec{OmitDeliveryCount: true}, "spec.omitDeliveryCount needs cluster version 8")
			r.do(Command{Raise: &Raise{To: feature.OmitDeliveryCount}})
			for _, omit := range []bool{true, false} {
				r.apply("q", QueueSpec{OmitDeliveryCount: omit}, "")
				s, err := Restore(r.s.Snapshot())
				if err != nil || s.Queues()[0].Spec.OmitDeliveryCount != omit ||
					s.UpgradedFromVersion7() != (first == MaintenanceVersion) {
					t.Errorf("with omit=%t, the snapshot differs: %v", omit, err)
				}
			}
		})
	}
}
