//go:build system

package cluster

import (
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/internal/mutant"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// Nodes that confirm before the flush lose messages on every disk, and a few power cuts detect that. This shows that
// the other power tests can fail.
func TestPowerSeesWhatIsNotFlushed(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	powered(t)
	bin, err := mutant.Build(t.TempDir())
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
			o := testbed.Options{Bin: bin, Env: []string{mutant.Variable + "=" + s.rule}}
			r := poweredRigOf(t, o, s.nodes, "ext4", rng)
			c := newCutsOf(r, rng, control.QueueSpec{Replicas: s.nodes}, s.want, cutSizes, []string{"a", "b"})
			c.keep = func() powercut.Keep { return powercut.Nothing }
			for c.done < 10 {
				r.setLatency(10 * diskLatency) // so that confirmations run ahead of the flushes of all disks at once
				short, err := c.cutAndRecover()
				// A log that confirms early also records that too much is flushed. If that record survives the cut,
				// recovery reports the loss before the test can count it.
				if err != nil && strings.Contains(err.Error(), "but the log was promised to be flushed") {
					t.Log(err)
					return
				}
				r.must(err)
				for _, violation := range short {
					if strings.Contains(violation, "but 0 disks hold it") {
						t.Log(violation)
						return // the producers end with the test
					}
				}
				c.serve()
			}
			t.Errorf("%d cuts found no message that every disk has lost", c.done)
		})
	}
}
