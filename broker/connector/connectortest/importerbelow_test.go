//go:build full

package connectortest_test

import (
	"slices"
	"testing"

	"weida/broker/connector"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestRemoteSourceAcknowledgesNothingBelowItsEvidence(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, m := &rig{Cluster: inprocess.Start(t, 3, inprocess.AdminRole), files: t.TempDir()}, newMemory()
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.Stop(2)
		m.add("p", 1, "with a position")
		m.add("", 0, "without one")
		o := r.through(m, memorySpec("source", "duplicates"))
		o.Spec.Evidence, o.Client = "replicated:3:flushed", r.ClientOptions(0)
		u := r.run(o)
		s := u.until("below", func(s connector.Status) bool { return s.Below > 0 && s.Reason == "NotReached" })
		if s.Messages > 0 || m.is(func() bool { return slices.Contains(m.settled, true) }) {
			t.Fatalf("a message counts as stored on two replicas: %+v", s)
		}
		r.Start(2)
		s = u.untilTrue("settled", m.allSettled)
		u.stop()
		if s.Messages+s.Duplicates != 2 { // a new connection counts the first as a repeat
			t.Errorf("%+v", s)
		}
	})
}
