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

// Each file that identifies a node is damaged in each way. The node starts with its old identity, logs the damage once,
// and counts again.
func TestNodeFilesDamagedEverywhere(t *testing.T) {
	t.Parallel()
	const damaged = 1
	r := newClusterWith(t, 3, broker.ShortTimeouts)
	c := r.client()
	r.confirmsThree(c, "q")
	key := r.nodes[damaged].Fingerprint()
	r.stop(damaged)
	r.giveKey(damaged, "n2")
	r.start(damaged)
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
		path := filepath.Join(r.configs[damaged].Dir, file.name)
		for _, how := range harms {
			r.stop(damaged)
			harm(t, how, path)
			said := new(logCapture)
			r.configs[damaged].Log = slog.New(slog.NewTextHandler(said, nil))
			r.start(damaged)
			if _, err := os.Stat(path); err != nil || r.nodes[damaged].Fingerprint() != key {
				t.Fatalf("%s %s: it is %v now; %v", file.name, how, r.nodes[damaged].Fingerprint(), err)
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

// A key with a flipped bit still parses. Without a matching certificate it counts as damage, and is restored from the
// spare.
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
