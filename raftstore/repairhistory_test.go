package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

// putLarge proposes a key whose body has a file of its own.
func putLarge(t *testing.T, m *kv, key, body string) {
	t.Helper()
	w, err := m.group.NewBody(int64(len(body)))
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Write([]byte(body))
	if err := errors.Join(err, w.Finish(segment.DigestOf([]byte(body)))); err != nil {
		t.Fatal(err)
	}
	item := put(key, "")
	item.Inline, item.Large = nil, w
	m.must(item)
}

// Bits flip anywhere in a replica's files, and files are cut, between writes and restarts. The replica either reports
// that it has to be rebuilt, or opens again with every body.
func TestRepairHistory(t *testing.T) {
	tier.Search(t)
	repairHistory(t, 118205373249698) // a segment that has nothing but batches without records
	repairHistory(t, 273791252)       // a damaged entry before the first, after an install and a restart
	histories(t, 20, repairHistory)
}

func repairHistory(t *testing.T, seed uint64) {
	defer func() {
		if t.Failed() {
			t.Logf("replay with WEIDA_SEED=%d go test ./raftstore -run TestRepairHistory", seed)
		}
	}()
	rng := rand.New(rand.NewPCG(seed, 8))
	c, _ := scrubbed(t, seed, rng.IntN(2)*10, 60_000)
	n := c.nodes[rng.IntN(3)]
	for range 4 {
		for range rng.IntN(8) {
			m, key := c.leader(1).kvs[1], fmt.Sprint("k", rng.IntN(20))
			if rng.IntN(8) == 0 {
				putLarge(t, m, key, textOf(rng.Int(), 70_000))
			} else {
				m.must(put(key, textOf(rng.Int(), 1+rng.IntN(200))))
			}
			c.tick(1)
		}
		c.tick(10)
		what := n.harmAny(rng)
		c.tick(45 + RepairFailTicks)
		if st := n.kvs[1].group.Status(); st.Damaged != nil || st.ReadOnly != nil {
			return
		} else if st.Damage.Open > 0 {
			t.Fatalf("%s: neither repaired nor given up: %+v", what, st.Damage)
		}
		if rng.IntN(3) > 0 {
			c.crash(n, rng.IntN(2) == 0, memfs.KeepNone)
			c.start(n)
			c.open(n, 1, nil)
			c.tick(50)
		}
		c.same(1, false)
		c.bodies(1)
	}
}

// harmAny flips a bit of one of the files of group 1, mostly of a segment, or cuts it, and says which.
func (n *node) harmAny(rng *rand.Rand) string {
	suffix := []string{".seg", ".seg", ""}[rng.IntN(3)]
	files := slices.DeleteFunc(n.disk.Files(), func(f string) bool {
		return !strings.HasPrefix(f, rigDir+"/groups/1/") || !strings.HasSuffix(f, suffix)
	})
	path := files[rng.IntN(len(files))]
	b, err := n.disk.Bytes(path)
	end := len(bytes.TrimRight(b, "\x00"))
	if err != nil || end == 0 {
		return "nothing"
	}
	at := int64(end - 1 - rng.IntN(min(end, []int{2000, end}[rng.IntN(2)]))) // small records are at the end
	if rng.IntN(6) == 0 {
		err = n.disk.Truncate(path, at)
	} else {
		err = n.disk.FlipBit(path, at, 2)
	}
	if err != nil {
		n.c.t.Fatal(err)
	}
	return fmt.Sprint(path, " at ", at)
}
