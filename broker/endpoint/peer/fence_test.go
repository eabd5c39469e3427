package peer

import (
	"slices"
	"testing"

	"weida/broker/endpoint"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// A fenced key is told of the recovery only under an ID from before it. Under a later one it was added again, and the
// refusing node may not know that yet.
func TestFencedKey(t *testing.T) {
	t.Parallel()
	for below, want := range map[raftstore.NodeID]Why{11: Recovered, 10: NotMember} {
		for _, dials := range []bool{true, false} {
			r := &rig{t: t, dir: t.TempDir()}
			a, b := r.identity("a"), r.identity("b")
			if dialsFirst(a.Fingerprint(), b.Fingerprint()) != dials {
				a, b = b, a
			}
			returning := r.listen(a, Options{
				Cluster: testCluster, Node: 10, Fingerprint: a.Fingerprint(), Disk: [16]byte{1}, Incarnation: 1,
			}, virtual.AnyPort(t))
			survivor := r.listen(b, Options{
				Cluster: testCluster, Node: 2, Fingerprint: b.Fingerprint(), Disk: [16]byte{2}, Incarnation: 1,
				FencedKeys: []endpoint.Fingerprint{a.Fingerprint()}, FencedBelow: below,
			}, virtual.AnyPort(t))
			returning.set(survivor.as())
			if e := returning.got.refusal(t, want); !e.Remote {
				t.Errorf("the refusal is %v", e)
			}
		}
	}
}

// A recovery from copies gives every node a new disk. An old directory that returns knows only the former ones.
func TestFencedDiskDisplacesNobody(t *testing.T) {
	t.Parallel()
	r := &rig{t: t, dir: t.TempDir()}
	a, b := r.identity("a"), r.identity("b")
	if dialsFirst(a.Fingerprint(), b.Fingerprint()) {
		a, b = b, a
	}
	returning := r.listen(a, Options{
		Cluster: testCluster, Node: 1, Fingerprint: a.Fingerprint(), Disk: [16]byte{1}, Incarnation: 1,
	}, virtual.AnyPort(t))
	recovered := r.listen(b, Options{
		Cluster: testCluster, Node: 2, Fingerprint: b.Fingerprint(), Disk: [16]byte{3}, Incarnation: 1,
		FencedDisks: [][16]byte{{1}, {2}},
	}, virtual.AnyPort(t))
	former := Node{ID: 2, Fingerprint: b.Fingerprint(), Disk: [16]byte{2}} // without an address, so it is not dialled
	returning.set(former)
	recovered.set(returning.as())
	if e := returning.got.refusal(t, OtherDisk); e.Remote {
		t.Errorf("the old directory got %v", e)
	}
	if e := recovered.got.refusal(t, Recovered); e.Remote {
		t.Errorf("the recovered node got %v", e)
	}
	former.Addresses = recovered.as().Addresses
	returning.set(former)
	if e := returning.got.refusal(t, Recovered); !e.Remote {
		t.Errorf("the old directory got %v", e)
	}
	recovered.got.until(t, "its events", func() bool {
		if slices.ContainsFunc(recovered.got.events, func(e Event) bool { return e.Kind == Displaced }) {
			t.Error("the recovered node takes itself for a copy")
		}
		return true
	})
}
