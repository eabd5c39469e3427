package raftstore

import (
	"bytes"
	"fmt"
	"testing"
)

// A transport may cut its frames from one buffer, and may keep that buffer. The host never writes to it.
func TestFramesOfATransportAreNotReused(t *testing.T) {
	c := newClusterWith(t, 3, 5, HostOptions{Shards: 1})
	c.openAll(1, 3)
	lead := c.leader(1)
	c.tick(4)
	const size = 4 << 10 // the capacity of a pooled buffer
	var kept, copies [][]byte
	c.drop = func(p *packet) bool {
		if p.kind != "payload" {
			return false
		}
		for i, f := range p.frames {
			shared := make([]byte, size)
			p.frames[i].Data = shared[:copy(shared, f.Data)]
			kept, copies = append(kept, shared), append(copies, bytes.Clone(shared))
		}
		c.node(p.to).host.ReceivePayload(p.from, p.frames)
		return true
	}
	for i := range 20 {
		lead.kvs[1].must(put(fmt.Sprint("k", i), textOf(i, size-200)))
		c.settle()
		clear(NewPayloadBuffer(size))
	}
	if len(kept) < 40 {
		t.Fatalf("only %d frames were sent", len(kept))
	}
	for i := range kept {
		if !bytes.Equal(kept[i], copies[i]) {
			t.Fatalf("the buffer of frame %d was overwritten", i)
		}
	}
}
