package queue

import (
	"testing"

	"weida/broker/control/feature"
)

// A leader that starts from a snapshot must know that the queue remembers untraced digests, even if its node lags
// behind the cluster version. It would otherwise refuse a plain resend.
func TestUntracedDigestsRaiseTheVersionOfASnapshot(t *testing.T) {
	c := keyedPublish(1, 1, 1)
	c.UntracedDigest[0] = 7
	decoded, err := Decode(c.Append(nil))
	if err != nil || decoded.UntracedDigest != c.UntracedDigest || c.ClusterVersion() != feature.UntracedRepeats {
		t.Fatalf("the command is decoded as %+v, and needs version %d: %v", decoded, c.ClusterVersion(), err)
	}
	s := &State{}
	s.Apply(c, nil)
	restored, err := Restore(s.Snapshot())
	if err != nil || !restored.keys.untraced {
		t.Fatalf("the snapshot has lost its flag: %v", err)
	}
	c.Digest[0]++
	if e := restored.Apply(c, nil)[0]; e.Kind != Duplicate {
		t.Errorf("the repeat has the effect %+v", e)
	}
}
