package control

import (
	"bytes"
	"strings"
	"testing"
)

// A replacement survives the command codec and a snapshot, and leaves the old key and disk without a usable replica.
func TestReplaceNode(t *testing.T) {
	birth, err := Genesis([]Seed{{"n1", "k1", "a:1", ""}, {"n2", "k2", "b:1", ""}, {"n3", "k3", "c:1", ""}})
	if err != nil {
		t.Fatal(err)
	}
	s := NewState()
	apply := func(c Command, want Reason) Result {
		t.Helper()
		decoded, err := Decode(c.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		res := s.Apply(max(s.Version(), GenesisIndex)+1, decoded)
		if res.Err == nil && want != "" || res.Err != nil && res.Err.Reason != want {
			t.Fatalf("refused with %v, want %q", res.Err, want)
		}
		return res
	}
	register := func(key, disk string) Command {
		return Command{Register: &Register{NodeSpec: NodeSpec{Fingerprint: key}, Disk: disk, Incarnation: 1, At: 1}}
	}
	replace := func(name, key string) Command {
		return Command{Mutation: &Mutation{
			Verb: NodeReplace, Kind: KindNode, Name: name, Node: &NodeSpec{Fingerprint: key}, At: 1,
		}}
	}
	apply(birth.Command(1), "")
	for _, key := range []string{"k1", "k2", "k3"} {
		apply(register(key, "disk-"+key), "")
	}
	apply(replace("n3", "new"), Invalid) // older builds refuse it too
	apply(Command{Raise: &Raise{To: OperationsVersion}}, "")
	apply(replace("n3", "k1"), Exists)
	apply(replace("n9", "new"), NotFound)
	client := &ClientSpec{Fingerprint: "sha256:" + strings.Repeat("a", 64), Role: "admin"}
	apply(Command{Mutation: &Mutation{Verb: Create, Kind: KindClient, Name: "app", Client: client, At: 1}}, "")
	apply(replace("n3", client.Fingerprint), Exists)
	n := apply(replace("n3", "new"), "").Node
	if n.Number() != 3 || n.Spec.Address != "c:1" || n.Status.State != NodeJoining || n.Status.Disk != "" {
		t.Errorf("after the replacement: %+v", n)
	}
	if apply(replace("n3", "new"), "").Changed {
		t.Error("the same request changed the node again")
	}
	apply(replace("n2", "other"), Unsafe)
	apply(replace("n3", "k3"), Exists) // its disk may have been rolled back
	apply(register("k3", "disk-k3"), NotFound)
	apply(register("new", "disk-k3"), "")
	if s.nodes.usable(&s.cluster.Replicas[2]) {
		t.Error("the old replica is usable with the new key")
	}
	restored, err := Restore(s.Snapshot())
	if err != nil || !bytes.Equal(restored.Snapshot(), s.Snapshot()) {
		t.Errorf("the snapshot differs: %v", err)
	}
}
