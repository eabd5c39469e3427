//go:build full

package clienttest_test

import (
	"bytes"
	"sync"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
)

// A producer without an id sends a refused and an unread message to the next leader, if the last one says that it has
// answered all that it read. Otherwise the producer ends, and the message without an answer is indeterminate.
func TestUnstoredMessagesGoToTheNextLeader(t *testing.T) {
	for _, c := range []struct {
		name    string
		last    []wire.Frame
		resends bool
	}{
		{"moved", []wire.Frame{&wire.ErrorFrame{Code: wire.LeaderChanged}, &wire.Done{}}, true},
		{"stopping", []wire.Frame{&wire.ErrorFrame{Code: wire.Stopping}}, true},
		{"moved without DONE", []wire.Frame{&wire.ErrorFrame{Code: wire.LeaderChanged}}, false},
	} {
		virtual.Run(t, c.name, func(t *testing.T) {
			h := newMockCluster(t, 3)
			h.dial.Addrs = append(h.dial.Addrs, h.nodes[1].addr)
			h.nodes[0].says(hallOpened, h.nodes[1].to(6))
			h.nodes[1].says(hallOpened)
			p, err := h.client().Producer(h.ctx, "demo", client.ProducerOptions{Want: written})
			must(t, err)
			s, b := &script{t: t, ctx: h.ctx}, h.nodes[0].stream()
			r := s.results()
			s.send(p, r, "a", "b", "c")
			b.publish(1)
			b.publish(2)
			b.send(&wire.Indeterminate{Seq: 1, Code: wire.LeaderChanged}, &wire.Refused{Seq: 2, Code: wire.LeaderChanged})
			b.send(c.last...)
			b.close()
			r.next(1, client.Indeterminate)
			if !c.resends {
				r.next(2, client.Refused)
				r.next(3, client.Indeterminate)
				return
			}
			b = h.nodes[1].stream()
			b.publish(2)
			b.publish(3)
			b.send(&wire.EvidenceFrame{First: 2, Count: 2, Evidence: written, Term: 6})
			r.next(2, client.OK)
			r.next(3, client.OK)
		})
	}
}

// Publish tries again after each end that proves its message not stored, and after no other.
func TestPublishTriesAgainOnlyIfNotStored(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		moved := &wire.ErrorFrame{Code: wire.LeaderChanged}
		h := newMockCluster(t, 2)
		h.nodes[0].says(hallOpened)
		c, results := h.client(), make(chan client.Result)
		go func() {
			r, _ := c.Publish(h.ctx, "demo", []byte("a")) // the result has the error
			results <- r
		}()
		for _, last := range [][]wire.Frame{
			{&wire.Refused{Seq: 1, Code: wire.LedElsewhere}, moved},
			{moved, &wire.Done{}},
			{&wire.ErrorFrame{Code: wire.Stopping}},
			{moved},
		} {
			b := h.nodes[0].stream()
			if m := b.publish(1); !bytes.Equal(m.Body, []byte("a")) {
				t.Fatalf("%+v", m)
			}
			b.send(last...)
			b.close()
		}
		if r := <-results; r.Outcome != client.Indeterminate {
			t.Errorf("%+v", r)
		}
		h.asked(4)
	})
}

// When a node stops, the client does not dial it before the others, and its producers wait together for an address at
// which nothing answers.
func TestAbsentNodesAreDialedLast(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		silent, err := socket.ListenUDP(virtual.AnyPort(t))
		must(t, err)
		dials := make(map[string]bool) // each has a port of its own
		var listening sync.WaitGroup
		listening.Go(func() {
			for {
				_, from, err := silent.ReadFrom(make([]byte, 1500))
				if err != nil {
					return
				}
				dials[from.String()] = true
			}
		})
		h := newMockCluster(t, 3)
		h.nodes[0].says(hallOpened)
		h.nodes[1].says(hallOpened)
		h.dial.Addrs = append(h.dial.Addrs, silent.LocalAddr().String(), h.nodes[1].addr)
		const producers = 8
		c, s := h.client(), &script{t: t, ctx: h.ctx}
		var streams []*side
		for range producers {
			p, err := c.Producer(h.ctx, "demo", client.ProducerOptions{Want: written})
			must(t, err)
			s.send(p, s.results(), "a")
			streams = append(streams, h.nodes[0].stream())
		}
		for _, b := range streams {
			b.send(&wire.ErrorFrame{Code: wire.Stopping})
		}
		for range producers {
			h.nodes[1].stream().publish(1)
		}
		h.asked(producers, producers)
		_ = silent.Close() // nothing was written
		if listening.Wait(); len(dials) > producers/2 {
			t.Errorf("the silent address was dialed %d times", len(dials))
		}
	})
}
