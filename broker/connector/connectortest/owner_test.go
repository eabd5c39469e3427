//go:build full

package connectortest_test

import (
	"testing"

	"weida/broker/connector"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// Clusters take turns with one connector directory. Each sink keeps what the others have written, whether or not they
// have the same uid.
func TestSinksOfSeveralClusters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, want := newRig(t), ""
		for _, turn := range []struct {
			cluster string
			uid     uint64
		}{{"a", 7}, {"b", 8}, {"a", 7}, {"c", 7}, {"b", 8}} {
			o := r.options(sinkSpec())
			o.Cluster, o.UID = turn.cluster, turn.uid
			r.publish(turn.cluster)
			want += turn.cluster + "\n"
			u := r.run(o)
			r.Until("the message is accepted", func() bool { return r.Live("q").Present() == 0 })
			if u.stop(); r.read("f") != want {
				t.Fatalf("the file has %q, want %q", r.read("f"), want)
			}
		}
	})
}

func TestSourceIgnoresTheStateOfAnotherCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.publish("another file")
		u := r.run(r.options(sinkSpec()))
		r.Until("the message is accepted", func() bool { return r.Live("q").Present() == 0 })
		u.stop()
		r.write("g", "one\n")
		o := r.options(sourceSpec())
		o.Cluster, o.Spec.Address = "restored", "g"
		u = r.run(o)
		u.until("a result", func(s connector.Status) bool { return s.Position == 1 || s.Phase == control.Degraded })
		u.stop()
		r.holds(1, "one")
	})
}
