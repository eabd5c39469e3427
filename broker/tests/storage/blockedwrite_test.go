//go:build full

package storage_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/virtual"
)

// A write or an allocation blocks in two queues on every node. Their messages get no evidence of storage, and queues of
// the same shard go on at every level.
func TestBlockedWriteStallsNoOtherQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d := rig.NewDisks(t, rig.OneShard)
		const one, three = "blocked-one", "blocked-three"
		d.MakeQueue(one, control.QueueSpec{Replicas: 1})
		d.MakeQueue(three, control.QueueSpec{Replicas: 3})
		blocked := []*writer{
			writerOf(d, one, wire.Stored(wire.Written)),
			writerOf(d, three, wire.Replicated(2, wire.Flushed)),
		}
		others := []*writer{}
		for i, want := range []wire.Evidence{
			wire.Accepted(), wire.Stored(wire.Written), wire.Stored(wire.Flushed),
			wire.Replicated(2, wire.Flushed), wire.Replicated(3, wire.Flushed),
		} {
			spec := control.QueueSpec{Replicas: 1}
			if want.Replicas > 1 {
				spec.Replicas = 3
			}
			name := fmt.Sprint("other", i)
			d.MakeQueue(name, spec)
			others = append(others, writerOf(d, name, want))
		}
		for _, w := range blocked {
			w.put(1)
		}
		for _, op := range []faultfs.Op{faultfs.OpAllocate, faultfs.OpWrite} {
			var gates []*faultfs.Gate
			for i, f := range d.Files {
				for _, queue := range []string{one, three} {
					g := f.Gate(faultfs.Match{Op: op, Path: filepath.Join(d.GroupDir(i, queue), "*.seg")})
					t.Cleanup(g.Open)
					gates = append(gates, g)
				}
			}
			results := make(chan client.Result, len(blocked))
			for _, w := range blocked {
				m := client.Message{Bytes: make([]byte, 60<<10)} // the first does not fit into the allocated space
				d.Check(w.p.Send(d.Ctx, m, func(r client.Result) { results <- r }))
			}
			d.Until("both queues block", func() bool {
				var entered [2]int
				for i, g := range gates {
					entered[i%2] += len(g.Entered())
				}
				return entered[0] > 0 && entered[1] > 0
			})
			for _, w := range others {
				if w.put(3); w.refused > 0 {
					t.Errorf("%s blocks: %d messages of another queue were refused", op, w.refused)
				}
			}
			if len(results) > 0 {
				t.Fatalf("%s blocks, and a message ends as %+v", op, <-results)
			}
			for _, g := range gates {
				g.Open()
			}
			for range blocked {
				if r := <-results; r.Outcome != client.OK {
					t.Errorf("after the %s: %+v", op, r)
				}
			}
		}
	})
}
