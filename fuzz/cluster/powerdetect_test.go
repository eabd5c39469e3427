package cluster

import (
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/internal/fleet"
	"weida/fuzz/internal/process"
	"weida/fuzz/powercut"
)

// A few power cuts detect nodes that confirm before the flush. This shows that the other power tests can fail.
func TestPowerSeesWhatIsNotFlushed(t *testing.T) {
	powered(t)
	bin, err := process.BuildSwitched(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []struct {
		rule  string
		nodes int
		want  wire.Want
	}{
		{"wal.advanceEarly", 1, wire.Stored(wire.Flushed)},
		{"raftstore.answersWait", 3, wire.Replicated(2, wire.Flushed)},
	} {
		t.Run(s.rule, func(t *testing.T) {
			rng := seeded(t)
			o := fleet.Options{Bin: bin, Env: []string{process.OffVariable + "=" + s.rule}}
			r := poweredRigOf(t, o, s.nodes, "ext4", rng)
			c := newCuts(r, rng, control.QueueSpec{Replicas: s.nodes}, s.want, "a", "b")
			c.keep = func() powercut.Keep { return powercut.Nothing }
			for c.done < 10 {
				if list := c.cutAndCheck(); len(list) > 0 { // who still publishes ends with the test: there is nobody to answer
					t.Logf("after %d cuts %d messages are missing: %s", c.done, len(list), list[0])
					return
				}
				c.serve()
			}
			t.Errorf("%d cuts found nothing", c.done)
		})
	}
}
