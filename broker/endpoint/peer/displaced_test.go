package peer

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/virtual"
)

// displaced waits for a node's Displaced event.
func (n *node) displaced() *DisplacedError {
	n.t.Helper()
	var e *DisplacedError
	n.got.until(n.t, "that it is displaced", func() bool {
		for _, ev := range n.got.events {
			if ev.Kind == Displaced && errors.As(ev.Err, &e) {
				return true
			}
		}
		return false
	})
	return e
}

// refusedAt waits for a refusal between this node and another, by either side.
func (n *node) refusedAt(other *node) {
	n.t.Helper()
	n.got.until(n.t, "a refusal", func() bool {
		for _, ev := range n.got.events {
			if ev.Kind == Refused && ev.Node == other.o.Node {
				return true
			}
		}
		return false
	})
}

// A process on a restored copy is displaced by the first node that it meets, whatever its incarnation and whichever
// side dials. None of its frames is delivered.
func TestDirectoryPutBackIsDisplaced(t *testing.T) {
	for i := range 2 {
		for _, starts := range []uint64{0, 1, 2} {
			virtual.Run(t, fmt.Sprintf("node %d, %d starts too many", i+1, starts), func(t *testing.T) {
				r := newRig(t, 2, nil)
				other := r.nodes[1-i]
				registered := r.nodes[i].o
				n := r.again(i, func(o *Options) {
					o.Incarnation = registered.Incarnation + starts
					o.Nonce = [16]byte{0xff}
					o.Follows = func(n uint64, _ [16]byte) bool { return n < registered.Incarnation }
				})
				known := n.as()
				known.Addresses, known.Disk = []string{n.addr()}, registered.Disk
				known.Incarnation, known.Nonce = registered.Incarnation, registered.Nonce
				other.set(known)
				n.set(other.as())
				e := n.displaced()
				if e.By != other.o.Node || e.Incarnation != n.o.Incarnation || !strings.Contains(e.Error(), "weida node replace") {
					t.Errorf("%+v: %v", e, e)
				}
				other.refusedAt(n)
				if s := other.stats(n); s.Up || s.Incarnation != 0 {
					t.Errorf("it was taken for the node: %+v", s)
				}
			})
		}
	}
}

// An incarnation that was linked counts as known even if none is registered.
func TestPeersRemember(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		for i := range 2 {
			r := newRig(t, 2, nil)
			r.meet()
			other, gone := r.nodes[1-i], r.nodes[i].o
			n := r.again(i, func(o *Options) {
				o.Incarnation += 2
				o.Follows = func(n uint64, _ [16]byte) bool { return n < gone.Incarnation }
			})
			n.set(other.as())
			if e := n.displaced(); e.Known != gone.Incarnation {
				t.Errorf("%+v", e)
			}
		}
	})
}

// A copy of a running node is refused while the original responds, although the copy started later. The original keeps
// its link.
func TestTwinOfARunningNode(t *testing.T) {
	for i := range 2 {
		virtual.Run(t, fmt.Sprint("node ", i+1), func(t *testing.T) {
			r := newRig(t, 2, nil)
			r.meet()
			first, other := r.nodes[i], r.nodes[1-i]
			addr := virtual.AnyPort(t)
			twin := r.next(i, addr, nil)
			twin.set(other.as())
			if e := twin.displaced(); !e.Twin {
				t.Errorf("%+v", e)
			}
			other.refusedAt(twin)
			if s := other.stats(first); !s.Up || s.Incarnation != first.o.Incarnation {
				t.Errorf("the copy took its place: %+v", s)
			}
			twin.close()
			first.close() // a process that starts after this is its successor
			next := r.next(i, addr, nil)
			known := next.as()
			other.set(known)
			next.set(other.as())
			other.got.await(t, fmt.Sprintf("up %d in %d", next.o.Node, next.o.Incarnation))
		})
	}
}

// A peer that has lost its link to the original must not accept the copy, which another peer is about to refuse.
func TestTwinIsLinkedWithNobody(t *testing.T) {
	for i := range 3 {
		virtual.Run(t, fmt.Sprint("node ", i+1), func(t *testing.T) {
			r := newRig(t, 3, nil)
			original, linked, unlinked := r.nodes[i], r.nodes[(i+1)%3], r.nodes[(i+2)%3]
			nowhere := original.as()
			nowhere.Addresses = nil
			original.set(linked.as())
			linked.set(original.as())
			unlinked.set(nowhere)
			eventually(t, "the original has one link", func() bool { return linked.stats(original).Up })

			// The copy greets the unlinked peer at once, and learns the other's address only later.
			twin := r.next(i, virtual.AnyPort(t), func(o *Options) { o.hooks.firstAnswersWait = time.Hour })
			late := linked.as()
			late.Addresses = nil
			twin.set(unlinked.as(), late)
			eventually(t, "the unlinked peer has answered the copy", func() bool {
				twin.links.mu.RLock()
				defer twin.links.mu.RUnlock()
				return twin.links.byID[unlinked.o.Node].answered.Load()
			})
			twin.set(unlinked.as(), linked.as())
			if e := twin.displaced(); !e.Twin {
				t.Errorf("%+v", e)
			}
			twin.close()

			original.set(linked.as(), unlinked.as())
			unlinked.set(original.as())
			unlinked.got.await(t, fmt.Sprintf("up %d in %d", original.o.Node, original.o.Incarnation))
		})
	}
}
