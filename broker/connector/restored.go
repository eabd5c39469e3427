package connector

import (
	"fmt"

	"weida/broker/control"
)

// restoredKey is the policy key with which a restore keeps a source from starting. The restored queue does not know the
// source's position, so the source would store old messages again, or skip new ones.
const restoredKey = "restored"

// checkRestored refuses an unknown value of restoredKey.
func checkRestored(s control.ConnectorSpec) error {
	if value, set := s.Policy[restoredKey]; set && (value != "wait" || s.Direction != "source") {
		return &SpecError{"spec.policy." + restoredKey, "is for a source, and its only value is wait"}
	}
	return nil
}

// whyWaiting returns why a restored source does not start, or nil.
func whyWaiting(s control.ConnectorSpec) error {
	if s.Policy[restoredKey] == "" {
		return nil
	}
	return &stopError{"Restored", fmt.Sprintf("the source was restored from a backup, and waits so that it neither "+
		"repeats nor skips messages; check where its policy makes it start, and apply it without policy.%s", restoredKey)}
}
