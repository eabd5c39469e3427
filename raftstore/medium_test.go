package raftstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

// mediumSizes are the ends of the range of medium bodies, and the limits within it that other bodies never reach.
var mediumSizes = []int{segment.InlineMax + 1, PayloadFrameMax, segment.BatchMax, segment.MediumMax}

func mediumText(i int) string { return strings.Repeat(textOf(i, 1000), 1100)[:mediumSizes[i]] }

func putMedium(key, body string) Item {
	it := put(key, body)
	it.Medium = true
	return it
}

func (c *cluster) proposeMedium(lead *node) {
	for i := range mediumSizes {
		lead.kvs[1].must(put(fmt.Sprint("small", i), "s"), putMedium(fmt.Sprint("k", i), mediumText(i)))
	}
	c.settle()
	c.tick(4)
}

func (n *node) mustHaveMedium() {
	n.c.t.Helper()
	for i := range mediumSizes {
		if got := n.kvs[1].read(fmt.Sprint("k", i)); got != mediumText(i) {
			n.c.t.Errorf("node %d: the body of %d bytes was read as %d other bytes", n.id, mediumSizes[i], len(got))
		}
	}
	for _, f := range n.disk.Files() {
		if strings.HasSuffix(f, ".body") {
			n.c.t.Errorf("node %d has %s", n.id, f)
		}
	}
}

// Medium bodies reach a follower that is up, and one that catches up from the log or from a snapshot. They survive a
// power cut.
func TestMediumBodiesReplicate(t *testing.T) {
	tier.Volume(t)
	for _, snapshots := range []int{0, 1} {
		c := newClusterWith(t, 3, 5, HostOptions{Shards: 1, SnapshotBytes: []int64{0, 300_000}[snapshots]})
		c.openAll(1, 3)
		lead := c.leader(1)
		c.tick(4)
		late := c.rest(lead)[1]
		c.crash(late, false, memfs.KeepAll)
		c.proposeMedium(lead)
		if snapshots > 0 {
			c.trimmed(lead, lead.kvs[1].lastI)
		}
		c.start(late)
		m := c.open(late, 1, nil)
		c.until("it is up", func() bool { return m.lastI == lead.kvs[1].lastI })
		if got := late.told(SnapshotInstalled); got != snapshots {
			t.Errorf("%d snapshots were installed, want %d", got, snapshots)
		}
		c.tick(4)
		for _, n := range c.nodes {
			c.crash(n, true, memfs.KeepNone)
			c.start(n)
			c.open(n, 1, nil)
		}
		c.leader(1)
		c.tick(10)
		for _, n := range c.nodes {
			n.mustHaveMedium()
		}
	}
}

// The scrub finds damage at the end of a medium body, and another replica supplies the body.
func TestDamagedMediumComesBack(t *testing.T) {
	c, lead := scrubbed(t, 6, 0, 0)
	c.proposeMedium(lead)
	n := c.rest(lead)[0]
	for i := range mediumSizes {
		n.flip(1, mediumText(i), int64(mediumSizes[i]-1))
		c.until("it is repaired", func() bool { return int(n.damage(1).Mended) == i+1 && n.damage(1).Open == 0 })
	}
	n.mustHaveMedium()
}

// A batch may have MediumMax bytes of medium bodies, and MaxBatchBytes of everything else.
func TestMediumBatchLimits(t *testing.T) {
	r := newRig(t)
	m := newKV(t, "a")
	r.open(1, m)
	medium := func(n int) Item { return putMedium("k", strings.Repeat("x", n)) }
	largest := medium(segment.MediumMax)
	rest := MaxBatchBytes - (largest.Size() - segment.MediumMax) - itemOverhead - 1
	for name, items := range map[string][]Item{
		"one body":   {medium(segment.MediumMax + 1)},
		"two bodies": {medium(segment.MediumMax / 2), medium(segment.MediumMax/2 + 1)},
		"the rest":   {medium(segment.InlineMax + 1), note(strings.Repeat("x", rest+1))},
	} {
		if _, err := m.propose(items...); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%s: %v", name, err)
		}
	}
	tag := m.must(largest, note(strings.Repeat("x", rest)))
	r.run()
	m.appended(tag)
	m.complete()
	r.stop()
}
