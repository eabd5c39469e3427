package broker_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"weida/broker"
)

// giveKey puts one of the rig's key pairs into a node's data directory.
func (r *clusterRig) giveKey(node int, name string) {
	r.t.Helper()
	r.configs[node].Identity = nil
	for _, end := range []string{".key", ".crt"} {
		if err := os.Rename(filepath.Join(r.dir, name+end), filepath.Join(r.configs[node].Dir, "node"+end)); err != nil {
			r.t.Fatal(err)
		}
	}
}

// Each harm to each of the files that say who a node is: it starts as who it was, says so once, and is counted again.
func TestNodeFilesDamagedEverywhere(t *testing.T) {
	t.Parallel()
	const hurt = 1
	r := newClusterWith(t, 3, broker.Impatient)
	c := r.client()
	r.confirmsThree(c, "q")
	key := r.nodes[hurt].Fingerprint()
	r.stop(hurt)
	r.giveKey(hurt, "n2")
	r.start(hurt)
	for _, file := range []struct {
		name     string
		optional bool // that it is not there is no news
	}{
		{"disk", false},
		{"incarnation", false},
		{"spare", true},
		{"node.key", false},
		{"node.crt", false},
		{"node.spare", true},
	} {
		path := filepath.Join(r.configs[hurt].Dir, file.name)
		for _, how := range harms {
			r.stop(hurt)
			harm(t, how, path)
			said := new(journal)
			r.configs[hurt].Log = slog.New(slog.NewTextHandler(said, nil))
			r.start(hurt)
			if _, err := os.Stat(path); err != nil || r.nodes[hurt].Fingerprint() != key {
				t.Fatalf("%s %s: it is %v now; %v", file.name, how, r.nodes[hurt].Fingerprint(), err)
			}
			if lines := said.with("=" + path + " "); len(lines) != 1 && (how != "lost" || !file.optional) {
				t.Errorf("%s %s: told %d times: %q", file.name, how, len(lines), lines)
			}
		}
		r.confirmsThree(c, "q")
	}
}

// A key pair that an operator puts in is not taken for damage.
func TestNodeKeyIsReplaced(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 1, func(c *broker.Config) { c.Identity, c.Seeds = nil, nil })
	r.stop(0)
	want := r.identity("other").Fingerprint()
	r.giveKey(0, "other")
	for range 2 {
		r.start(0)
		if got := r.nodes[0].Fingerprint(); got != want {
			t.Fatalf("it is %v, want %v", got, want)
		}
		r.stop(0)
		harm(t, "lost", filepath.Join(r.configs[0].Dir, "node.key"))
	}
}

// A key with a flipped bit is a key, too. Without its certificate it is nobody's choice, and the spare stands.
func TestOtherKeyWithoutCertificateIsDamage(t *testing.T) {
	t.Parallel()
	r := newClusterWith(t, 1, func(c *broker.Config) { c.Identity, c.Seeds = nil, nil })
	want := r.nodes[0].Fingerprint()
	r.stop(0)
	r.identity("other")
	r.giveKey(0, "other")
	harm(t, "lost", filepath.Join(r.configs[0].Dir, "node.crt"))
	r.start(0)
	if got := r.nodes[0].Fingerprint(); got != want {
		t.Errorf("it is %v, want %v", got, want)
	}
}
