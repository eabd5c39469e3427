//go:build full

package connectortest_test

import (
	"errors"
	"testing"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

func TestFinalErrorIsNotRetried(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		failing := func(final bool) *run {
			m := newMemory()
			m.onOpen = func(driver.Options) error {
				return &driver.Error{Reason: driver.Refused, Advice: "change the spec", Err: errors.New("no"), Final: final}
			}
			u := r.run(r.through(m, memorySpec("source", "none")))
			u.untilWhy(control.Degraded, "RemoteRefused")
			return u
		}
		u := failing(true)
		failing(false).untilRetried(3)
		if s := u.Status(); s.Attempts != 1 || s.Phase != control.Degraded {
			t.Errorf("the status is %+v", s)
		}
		u.stop()
	})
}
