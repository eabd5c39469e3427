package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"weida/fsync/memfs"
	"weida/segment"
)

// twoOfThree has a leader and one follower confirm entries that the third, which is down, does not have.
func twoOfThree(c *cluster, lead *node) (second, third *node) {
	second, third = c.rest(lead)[0], c.rest(lead)[1]
	c.crash(third, false, 0)
	for i := range 50 {
		lead.kvs[1].must(put(fmt.Sprint("k", i), textOf(i, 3000)))
		c.settle()
	}
	return second, third
}

// The segment in use is cut short while its node is down, and with it go all promises of what was flushed. That is no
// torn tail: the replica would vote as if it had never confirmed what is gone (matrix 15).
func TestCutFileIsNoTornTail(t *testing.T) {
	const path = rigDir + "/groups/1/00000001.seg"
	for _, x := range []struct {
		name  string
		power bool
		size  int64 // 0: behind a whole batch
	}{
		{"killed, anywhere", false, 100_001},
		{"killed, at a size it had", false, 128 << 10},
		{"killed, between batches", false, 0},
		{"power cut, anywhere", true, 100_001},
		{"power cut, below its first size", true, 32 << 10},
	} {
		t.Run(x.name, func(t *testing.T) {
			c, lead := threeNodes(t, 1)
			if x.size == 0 {
				b, err := c.rest(lead)[0].disk.Bytes(path)
				if err != nil {
					t.Fatal(err)
				}
				x.size = int64(len(bytes.TrimRight(b, "\x00")))
			}
			n, _ := twoOfThree(c, lead)
			c.crash(n, x.power, memfs.KeepNone)
			if err := n.disk.Truncate(path, x.size); err != nil {
				t.Fatal(err)
			}
			c.start(n)
			_, err := n.host.OpenReplica(1, newKV(t, "cut"), ReplicaOptions{Self: replicaOn(n.id)})
			if corrupt, ok := errors.AsType[*segment.CorruptError](err); !ok || corrupt.Path != path {
				t.Fatalf("it opens: %v", err)
			}
		})
	}
}

// A majority has forgotten what was committed, and goes on with other entries. The one replica that remembers is not
// counted as holding those, says why, and keeps what it has.
func TestDivergedReplicaIsNotCounted(t *testing.T) {
	c, lead := threeNodes(t, 2)
	old := c.rest(lead)[0].disk.Clone()
	second, third := twoOfThree(c, lead)
	c.crash(lead, false, 0)
	c.crash(second, false, 0)
	second.disk = old
	second.disk.Kill()
	for _, n := range []*node{second, third} {
		c.start(n)
		c.open(n, 1, nil)
	}
	next := c.leader(1).kvs[1]
	c.start(lead)
	m := c.open(lead, 1, nil)
	c.tick(10)
	tag := next.must(put("other", "of two"))
	c.tick(10)
	if at, now := next.appended(tag), next.now(); now.Held[1] < at || now.Held[2] >= at {
		t.Errorf("entry %d is on two disks: %+v", uint64(at), now)
	}
	if !errors.Is(m.halted, ErrDiverged) || m.read("k40") != textOf(40, 3000) {
		t.Errorf("who remembers says %v", m.halted)
	}
}
