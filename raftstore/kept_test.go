package raftstore

import (
	"bytes"
	"fmt"
	"testing"

	"weida/segment"
)

// A follower uses its copy only if that is the body which the leader has. Otherwise it requests the body.
func TestKeptBodies(t *testing.T) {
	body := bytes.Repeat([]byte("kept "), 20_000)
	size := int64(len(body))
	for _, tc := range []struct {
		name  string
		kept  []byte
		other uint64 // is added to the copy's number
		ticks int
		sent  int64
	}{
		{name: "equal", kept: body, sent: 1},
		{name: "different", kept: bytes.ToUpper(body), sent: 2},
		{name: "incomplete", kept: body[:size-1], sent: 2},
		{name: "of another publish", kept: body, other: 1, sent: 2},
		{name: "expired", kept: body, ticks: 60, sent: 2},
	} {
		for _, large := range []bool{false, true} {
			t.Run(fmt.Sprint(tc.name, " large=", large), func(t *testing.T) {
				c := newClusterWith(t, 3, 5, HostOptions{Shards: 1})
				c.openAll(1, 3)
				lead := c.leader(1)
				follower, _ := c.rest(lead)[0].host.served(1)
				kept, w := follower.KeepBody(size, size)
				if _, beyond := follower.KeepBody(size, 2*size-1); beyond != nil {
					t.Error("a copy exceeds the limit")
				}
				if _, err := w.Write(tc.kept); err != nil || w.Close() != nil {
					t.Fatal(err)
				}
				kept.Number += tc.other
				c.tick(4 + tc.ticks)
				var framed int64
				c.drop = func(p *packet) bool {
					for _, f := range p.frames {
						framed += int64(len(f.Data))
					}
					return false
				}
				lead.kvs[1].must(keptItem(t, lead, body, &kept, large))
				c.settle()
				c.tick(60)
				for _, n := range c.nodes {
					if n.kvs[1].read("k") != string(body) {
						t.Errorf("node %d has another body", n.id)
					}
				}
				if sent := (framed + c.streamed) / size; sent != tc.sent {
					t.Errorf("the body was sent %d times, want %d", sent, tc.sent)
				}
				if _, w := follower.KeepBody(size, size); w == nil {
					t.Error("the copy still counts against the limit")
				}
			})
		}
	}
}

func keptItem(t *testing.T, lead *node, body []byte, kept *KeptBody, large bool) Item {
	t.Helper()
	it := putMedium("k", string(body))
	if it.Kept = kept; !large {
		return it
	}
	g, _ := lead.host.served(1)
	w, err := g.NewKeptBody(int64(len(body)), kept)
	if err == nil {
		_, err = w.Write(body)
	}
	if err == nil {
		err = w.Finish(segment.DigestOf(body))
	}
	if err != nil {
		t.Fatal(err)
	}
	return Item{Command: it.Command, HasBody: true, Large: w}
}
