package control

import (
	"encoding/hex"
	"testing"
)

// The snapshot keeps the format of cluster version 1 until the raise, and carries the version afterwards.
func TestClusterVersionInLogAndSnapshot(t *testing.T) {
	s := sampled(t)
	if b := s.Snapshot(); b[0] != 3 || s.ClusterVersion() != 1 {
		t.Fatalf("snapshot format %d at cluster version %d", b[0], s.ClusterVersion())
	}
	b := Command{Raise: &Raise{To: 2}}.Append(nil)
	c, err := Decode(b)
	if err != nil || hex.EncodeToString(b) != "030e02" {
		t.Fatalf("%x: %v", b, err)
	}
	for i, c := range []Command{c, c, {Raise: &Raise{To: 1}}} {
		if res := s.Apply(s.Version()+1, c); res.Changed != (i == 0) || res.Err != nil || s.ClusterVersion() != 2 {
			t.Errorf("raise %d: %+v, version %d", i, res, s.ClusterVersion())
		}
	}
	b = s.Snapshot()
	back, err := Restore(b)
	if err != nil || b[0] != 4 || back.ClusterVersion() != 2 || string(back.Snapshot()) != string(b) {
		t.Fatalf("snapshot %x: %v", b, err)
	}
	for _, version := range []byte{0, 1, 3} {
		b[1] = version
		if _, err := Restore(b); err == nil {
			t.Errorf("a snapshot raised to version %d was restored", version)
		}
		if _, err := Decode([]byte{3, 14, version}); err == nil {
			t.Errorf("a raise to version %d was decoded", version)
		}
	}
}
