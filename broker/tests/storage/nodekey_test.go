//go:build full

package storage_test

import (
	"os"
	"path/filepath"
	"testing"

	"weida/broker"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// giveKey puts one of the rig's key pairs into a node's data directory.
func giveKey(r *rig.Cluster, node int, name string) {
	r.T.Helper()
	r.Configs[node].Identity = nil
	for _, end := range []string{".key", ".crt"} {
		r.Check(os.Rename(filepath.Join(r.Dir, name+end), filepath.Join(r.Configs[node].Dir, "node"+end)))
	}
}

// Each file that identifies a node is damaged in each way. The node starts with its old identity, logs the damage once,
// and counts again.
func TestNodeFilesDamagedEverywhere(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const damaged = 1
		r := rig.NewCluster(t, 3, rig.ShortTimeouts)
		c := r.Client()
		confirmsThree(r, c, "q")
		key := r.Nodes[damaged].Fingerprint()
		r.Stop(damaged)
		giveKey(r, damaged, "n2")
		r.Start(damaged)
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
			path := filepath.Join(r.Configs[damaged].Dir, file.name)
			for _, how := range harms {
				r.Stop(damaged)
				harm(t, how, path)
				said := new(rig.LogCapture)
				said.Attach(&r.Configs[damaged])
				r.Start(damaged)
				if _, err := os.Stat(path); err != nil || r.Nodes[damaged].Fingerprint() != key {
					t.Fatalf("%s %s: it is %v now; %v", file.name, how, r.Nodes[damaged].Fingerprint(), err)
				}
				if lines := said.With("=" + path + " "); len(lines) != 1 && (how != "lost" || !file.optional) {
					t.Errorf("%s %s: told %d times: %q", file.name, how, len(lines), lines)
				}
			}
			confirmsThree(r, c, "q")
		}
	})
}

// A key pair that an operator puts in is not taken for damage.
func TestNodeKeyIsReplaced(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, func(c *broker.Config) { c.Identity, c.Seeds = nil, nil })
		r.Stop(0)
		want := r.Identity("other").Fingerprint()
		giveKey(r, 0, "other")
		for range 2 {
			r.Start(0)
			if got := r.Nodes[0].Fingerprint(); got != want {
				t.Fatalf("it is %v, want %v", got, want)
			}
			r.Stop(0)
			harm(t, "lost", filepath.Join(r.Configs[0].Dir, "node.key"))
		}
	})
}

// A key with a flipped bit still parses. Without a matching certificate it counts as damage, and is restored from the
// spare.
func TestOtherKeyWithoutCertificateIsDamage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, func(c *broker.Config) { c.Identity, c.Seeds = nil, nil })
		want := r.Nodes[0].Fingerprint()
		r.Stop(0)
		r.Identity("other")
		giveKey(r, 0, "other")
		harm(t, "lost", filepath.Join(r.Configs[0].Dir, "node.crt"))
		r.Start(0)
		if got := r.Nodes[0].Fingerprint(); got != want {
			t.Errorf("it is %v, want %v", got, want)
		}
	})
}
