package raftstore

import (
	"path/filepath"
	"strings"
	"testing"

	"weida/fsync/memfs"
)

// flipIn damages the last file of group 1 whose name contains a text.
func (n *node) flipIn(name string, at int64) {
	n.c.t.Helper()
	path := ""
	for _, f := range n.disk.Files() {
		if filepath.Dir(f) == filepath.Join(rigDir, "groups", "1") && strings.Contains(filepath.Base(f), name) {
			path = max(path, f)
		}
	}
	if err := n.disk.FlipBit(path, at, 1); err != nil {
		n.c.t.Fatalf("%s among %q: %v", name, n.disk.Files(), err)
	}
}

// A replica that lacks the entries of its bodies repairs each kind of damage in place, although no client reads.
func TestRepairsWithoutEntries(t *testing.T) {
	damages := map[string]func(*node){
		"head of a large body":  func(n *node) { n.flipIn(".body", 20) },
		"frame of a large body": func(n *node) { n.flipIn(".body", 100_000) },
		"tail of a large body":  func(n *node) { n.flipIn(".body", 300_000+56*6+100) },
		"inline body":           func(n *node) { n.flip(1, strings.Repeat("i", 1000), 700) },
		"entry":                 func(n *node) { n.flip(1, "only in an entry", 3) },
		"snapshot":              func(n *node) { n.flipIn(".snap", 20) },
		"manifest":              func(n *node) { n.flipIn("manifest", 20) },
	}
	for _, replica := range []string{"installed", "installed and restarted", "trimmed", "leader"} {
		for name, damage := range damages {
			t.Run(replica+"/"+name, func(t *testing.T) {
				o := HostOptions{Shards: 1, SnapshotBytes: 300_000, ScrubEvery: 20, ScrubBytes: 1 << 30}
				c, lead, n := needsSnapshotWith(t, 31, o)
				c.start(n)
				c.open(n, 1, nil)
				c.until("it is installed", func() bool { return n.kvs[1].lastI == lead.kvs[1].lastI })
				switch replica {
				case "installed and restarted":
					c.crash(n, false, memfs.KeepAll)
					c.start(n)
					c.open(n, 1, nil)
				case "trimmed":
					n = c.rest(lead)[0]
				case "leader":
					n = lead
				}
				lead.kvs[1].must(note("only in an entry"))
				c.tick(200) // no later checkpoint overwrites the damage

				damage(n)
				c.until("it is repaired", func() bool { return n.damage(1).Found > 0 && n.damage(1).Open == 0 })
				if n.told(DamageStays) > 0 {
					t.Errorf("the replica was given up: %+v", n.events)
				}
				c.isUp(lead, n)
			})
		}
	}
}
