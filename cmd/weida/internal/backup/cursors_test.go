//go:build full

package backup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// appendToStream publishes messages to the stream s, and returns the cursor after each.
func (c *testCluster) appendToStream(count int) (cursors []wire.Cursor) {
	r, err := c.client.Read(c.Ctx, "s", client.ReadOptions{From: wire.Start{Kind: wire.StartNext}, Follow: true})
	c.Check(err)
	defer r.Close()
	for range count {
		_, err := c.client.PublishMessage(c.Ctx, "s", client.Message{})
		c.Check(err)
		m, err := r.Next(c.Ctx)
		c.Check(err)
		cursors = append(cursors, m.Cursor)
	}
	return cursors
}

// goesOnAt checks the offset at which a reader of s with a cursor goes on. Before that, it must get the gap replaced.
func (c *testCluster) goesOnAt(at wire.Cursor, want uint64) {
	c.T.Helper()
	r, err := c.client.Read(c.Ctx, "s", client.ReadOptions{From: wire.Start{Kind: wire.StartCursor, Cursor: at}})
	c.Check(err)
	defer r.Close()
	m, err := r.Next(c.Ctx)
	if want < at.Offset {
		gap, ok := errors.AsType[*wire.Gap](err)
		if !ok || gap.Reason != wire.GapReplaced || gap.From != want || gap.End != at.Offset {
			c.T.Fatalf("%v gets %+v, %v, want a gap from %d", at, m, err, want)
		}
		m, err = r.Next(c.Ctx)
	}
	if err != nil || m.Offset != want {
		c.T.Fatalf("%v gets %+v, %v, want offset %d", at, m, err, want)
	}
}

// Each stream gets three messages before its backup and two after it. The next cluster restores that backup.
func TestCursorsGoOnAfterSeveralRestores(t *testing.T) {
	t.Parallel()
	for _, sameUID := range []bool{true, false} {
		virtual.Run(t, fmt.Sprint("same uid: ", sameUID), func(t *testing.T) {
			// A uid is the index of an entry in the control log, and each exchange takes one entry.
			startAt := func(index uint64) *testCluster {
				c := startTestCluster(t, 1)
				time.Sleep(time.Second)
				for i := 0; ; i++ {
					it, err := c.api.ApplyExchange(c.Ctx, fmt.Sprint("filler", index, "-", i), "fanout")
					c.Check(err)
					if it.Metadata.UID >= index {
						return c
					}
				}
			}
			index := uint64(100)
			c := startAt(index)
			c.MakeQueue("s", control.QueueSpec{Stream: true})
			uid := c.Queue("s").Metadata.UID
			goesOn := make(map[wire.Cursor]uint64)
			for range 4 {
				saved := c.appendToStream(3)
				for _, at := range saved {
					goesOn[at] = at.Offset
				}
				contents := c.backUpAll()
				for _, at := range c.appendToStream(2) {
					goesOn[at] = saved[2].Offset
				}
				if !sameUID {
					index += 5
				}
				c = startAt(index)
				c.restoreAll(contents)
				if (c.Queue("s").Metadata.UID == uid) != sameUID {
					t.Fatalf("the first uid is %d, and the latest %d", uid, c.Queue("s").Metadata.UID)
				}
			}
			c.appendToStream(3)
			c.Restart(0)
			for at, want := range goesOn {
				c.goesOnAt(at, want)
			}
		})
	}
}
