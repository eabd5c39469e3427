package control

import (
	"reflect"
	"testing"
	"time"

	"weida/broker/control/clusterid"
	"weida/broker/control/feature"
)

func TestRestoreEndsOnceAndOnlyAtItsVersion(t *testing.T) {
	birth, err := Genesis([]Seed{{Name: "n1", Fingerprint: "key"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, restored := range []bool{false, true} {
		if restored {
			birth.ClusterID = clusterid.Successor(birth.ClusterID, time.Time{})
		}
		s, index := NewState(), uint64(GenesisIndex)
		// apply passes the command and the state through their encodings.
		apply := func(c Command) Result {
			decoded, err := Decode(c.Append(nil))
			if err != nil || !reflect.DeepEqual(decoded, c) {
				t.Fatalf("%+v decodes to %+v, %v", c, decoded, err)
			}
			index++
			res := s.Apply(index, decoded)
			if s, err = Restore(s.Snapshot()); err != nil {
				t.Fatal(err)
			}
			return res
		}
		apply(birth.Command(1))
		if s.Cluster().ID != clusterid.ID(birth.ClusterID).String() || s.Restoring() != restored {
			t.Errorf("the cluster is %+v, and Restoring is %v", s.Cluster(), s.Restoring())
		}
		end := Command{EndRestore: &EndRestore{AMQPSince: 8}}
		if res := apply(end); res.Changed || (res.Err != nil) != restored {
			t.Errorf("below its version, the command gives %+v", res)
		}
		apply(Command{Raise: &Raise{To: feature.RestoredClusters}})
		if res := apply(end); res.Changed != restored || res.Err != nil {
			t.Errorf("the command gives %+v", res)
		}
		if res := apply(Command{EndRestore: &EndRestore{AMQPSince: 7}}); res.Changed || res.Err != nil {
			t.Errorf("a second command gives %+v", res)
		}
		if s.Restoring() || s.UpgradedToVersion9() != restored || s.UpgradedFromVersion7() {
			t.Errorf("Restoring is %v, and AMQPSince %d", s.Restoring(), s.AMQPSince())
		}
	}
}
