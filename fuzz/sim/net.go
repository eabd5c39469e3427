package main

import (
	"bytes"
	"encoding/binary"
	"slices"

	"weida/raftstore"
	"weida/segment"
)

// network carries packets and transfers between the nodes.
type network struct {
	c     *cluster
	links map[[2]raftstore.NodeID]*link // lower node first
	cut   map[[2]raftstore.NodeID]bool  // one way

	// Rates of faults, per thousand.
	loss, double, late int // packets that are lost, duplicated, delayed
	transferCuts       int // transfers that are cut
	corrupt            int // bodies that are changed
	stalls             int // large bodies that a client stops sending

	loose     map[looseWant]bool
	lose      func(from, to *node, kind string) bool // lets a scenario drop packets; may be nil
	transfers []*transfer                            // in progress
	payloads  []payloadPacket
	packets   uint64
}

// link is the connection between two nodes. Packets of an earlier epoch do not arrive.
type link struct {
	up           bool
	epoch        uint64
	incarnations [2]uint64
}

func newNetwork(c *cluster) *network {
	return &network{
		c: c, links: map[[2]raftstore.NodeID]*link{}, cut: map[[2]raftstore.NodeID]bool{}, loose: map[looseWant]bool{},
	}
}

func pair(a, b raftstore.NodeID) [2]raftstore.NodeID {
	return [2]raftstore.NodeID{min(a, b), max(a, b)}
}

func (w *network) link(a, b raftstore.NodeID) *link {
	l := w.links[pair(a, b)]
	if l == nil {
		l = &link{}
		w.links[pair(a, b)] = l
	}
	return l
}

// connected reports whether two running nodes can exchange packets now. A running node is connected to itself.
func (w *network) connected(a, b *node) bool {
	return a.up && b.up && !a.paused() && !b.paused() && (a == b || w.passes(a, b) && w.passes(b, a))
}

// passes reports whether a packet that is sent now can arrive.
func (w *network) passes(from, to *node) bool {
	l := w.link(from.id, to.id)
	return from.up && to.up && l.up && l.incarnations == w.incarnations(from, to) &&
		!w.cut[[2]raftstore.NodeID{from.id, to.id}]
}

func (w *network) incarnations(a, b *node) [2]uint64 {
	if a.id > b.id {
		a, b = b, a
	}
	return [2]uint64{a.incarnation, b.incarnation}
}

// nodeUp connects a node to the peers that it reaches.
func (w *network) nodeUp(n *node) {
	for _, o := range w.c.nodes {
		if o != n {
			w.updateLink(n, o, w.c.between(millisecond, 100*millisecond))
		}
	}
}

// nodeDown lets the peers notice, after a while, that a node is down.
func (w *network) nodeDown(n *node) {
	for _, o := range w.c.nodes {
		if o != n {
			w.updateLink(n, o, w.c.between(millisecond, 2*second))
		}
	}
	for _, s := range slices.Clone(w.transfers) {
		if s.from == n || s.to == n {
			s.lost()
		}
	}
}

// updateLink connects or disconnects two nodes after d, according to their state at that time.
func (w *network) updateLink(a, b *node, d micros) {
	if a.id > b.id {
		a, b = b, a
	}
	l := w.link(a.id, b.id)
	w.c.after(d, func() {
		open := a.up && b.up && !w.cut[[2]raftstore.NodeID{a.id, b.id}] && !w.cut[[2]raftstore.NodeID{b.id, a.id}]
		incarnations := w.incarnations(a, b)
		if open == l.up && (!open || l.incarnations == incarnations) {
			return
		}
		l.epoch++
		l.up, l.incarnations = open, incarnations
		w.c.note("%v and %v connected: %v", a, b, open)
		w.notify(a, b, open)
		w.notify(b, a, open)
	})
}

// notify tells a node that its connection to another one is up or down.
func (w *network) notify(n, other *node, up bool) {
	if !n.up {
		return
	}
	incarnation := other.incarnation
	n.schedule(w.c.between(10, millisecond), func() { n.linkChanged(other.id, incarnation, up) })
}

// linkChanged tells the node's host and controller what the node believes of a peer.
func (n *node) linkChanged(other raftstore.NodeID, incarnation uint64, up bool) {
	if up {
		n.host.PeerUp(other, incarnation)
	} else {
		n.host.PeerDown(other)
	}
	n.peers[other], n.peerIncarnations[other] = up, incarnation
	n.readClock(other)
	n.controller.wakeAll()
	n.wake()
}

// setCut cuts or restores one direction. Both nodes close a connection that stays cut, even in one direction.
func (w *network) setCut(from, to raftstore.NodeID, cut bool) {
	if cut {
		w.cut[[2]raftstore.NodeID{from, to}] = true
	} else {
		delete(w.cut, [2]raftstore.NodeID{from, to})
	}
	d := w.c.between(10*millisecond, 300*millisecond)
	if cut {
		d = w.c.between(500*millisecond, 3*second)
	}
	w.updateLink(w.c.node(from), w.c.node(to), d)
}

// heal restores every cut.
func (w *network) heal() {
	for _, a := range w.c.nodes {
		for _, b := range w.c.nodes {
			if w.cut[[2]raftstore.NodeID{a.id, b.id}] {
				w.setCut(a.id, b.id, false)
			}
		}
	}
}

// send carries one packet, and calls deliver if it arrives. It returns how long the packet is on its way.
func (w *network) send(from, to *node, kind string, deliver func()) micros {
	if !w.passes(from, to) || w.lose != nil && w.lose(from, to, kind) {
		return 0
	}
	w.packets++
	if w.c.rng.IntN(1000) < w.loss {
		return 0
	}
	d := w.c.between(50, 700)
	if w.c.rng.IntN(1000) < w.late {
		d = w.c.between(millisecond, 400*millisecond)
	}
	l, epoch, incarnation := w.link(from.id, to.id), w.link(from.id, to.id).epoch, to.incarnation
	w.c.after(d, func() { // the sender may be dead by now
		if to.incarnation == incarnation && l.epoch == epoch && !w.cut[[2]raftstore.NodeID{from.id, to.id}] {
			to.schedule(0, deliver)
		}
	})
	return d
}

// copies draws how many times a packet is sent.
func (w *network) copies() int {
	if w.c.rng.IntN(1000) < w.double {
		return 2
	}
	return 1
}

func copyFrames(list []raftstore.Frame) []raftstore.Frame {
	out := make([]raftstore.Frame, len(list))
	for i, f := range list {
		out[i] = raftstore.Frame{Group: f.Group, Data: bytes.Clone(f.Data)}
	}
	return out
}

// Raft implements raftstore.Transport.
func (n *node) Raft(id raftstore.NodeID, _ int, frames []raftstore.Frame) {
	to := n.node(id)
	for range n.net.copies() {
		list := copyFrames(frames)
		n.net.send(n, to, "raft", func() {
			if refused := to.host.ReceiveRaft(n.id, list); len(refused) > 0 {
				n.net.send(to, n, "refusal", func() {
					n.host.ReceiveRefusals(to.id, refused)
					n.wake()
				})
			}
			to.wake()
		})
	}
}

// Beat implements raftstore.Transport.
func (n *node) Beat(id raftstore.NodeID, data []byte) {
	to, data := n.node(id), bytes.Clone(data)
	n.net.send(n, to, "beat", func() {
		to.host.ReceiveBeat(n.id, data)
		to.wake()
	})
}

// Payload implements raftstore.Transport.
func (n *node) Payload(id raftstore.NodeID, shard int, frames []raftstore.Frame) {
	to := n.node(id)
	for range n.net.copies() {
		list := copyFrames(frames)
		n.net.noteLooseWants(n, list)
		d := n.net.send(n, to, "payload", func() {
			n.net.corruptBodies(to, list)
			to.host.ReceivePayload(n.id, list)
			to.wake()
		})
		packet := payloadPacket{n.id, id, shard, n.now + d, 0}
		for _, f := range list {
			packet.bytes += len(f.Data)
		}
		n.net.payloads = append(n.net.payloads, packet)
	}
}

// payloadPacket is a packet of Payload that is on its way.
type payloadPacket struct {
	from, to raftstore.NodeID
	shard    int
	arrives  micros
	bytes    int
}

// PayloadBacklog implements raftstore.Transport. A packet counts until it arrives.
func (n *node) PayloadBacklog(to raftstore.NodeID, shard int) (total int) {
	n.net.payloads = slices.DeleteFunc(n.net.payloads, func(p payloadPacket) bool { return p.arrives <= n.now })
	for _, p := range n.net.payloads {
		if p.from == n.id && p.to == to && p.shard == shard {
			total += p.bytes
		}
	}
	return total
}

// The layout of body frames and want frames, as far as corruptBodies needs it.
const (
	bodyFrame       = 1
	bodyFrameDigest = 1 + 16
	bodyFrameLength = bodyFrameDigest + 16
	bodyFrameBytes  = bodyFrameLength + 4

	wantFrame      = 2
	wantFrameWants = 1 + 2
	wantRef        = 8 // in a want
	wantFlags      = wantRef + 16 + 8 + 16
	wantSize       = wantFlags + 1
	wantLoose      = 1 << 1
)

// looseWant is a body that a node asked for to install a snapshot.
type looseWant struct {
	node  raftstore.NodeID
	group raftstore.GroupID
	ref   [16]byte
}

// noteLooseWants records the bodies that a node asks for without a digest. No commit record can verify them: they are
// trusted as the snapshot is, so they must not be corrupted.
func (w *network) noteLooseWants(from *node, list []raftstore.Frame) {
	for _, f := range list {
		if len(f.Data) < wantFrameWants || f.Data[0] != wantFrame {
			continue
		}
		for b := f.Data[wantFrameWants:]; len(b) >= wantSize; b = b[wantSize:] {
			if b[wantFlags]&wantLoose != 0 {
				w.loose[looseWant{from.id, f.Group, [16]byte(b[wantRef:])}] = true
			}
		}
	}
}

// corruptBodies changes some bodies together with their digests. Only a comparison with the commit record detects it.
func (w *network) corruptBodies(to *node, list []raftstore.Frame) {
	for i := range list {
		b := list[i].Data
		if len(b) <= bodyFrameBytes || b[0] != bodyFrame || w.c.rng.IntN(1000) >= w.corrupt ||
			int(binary.LittleEndian.Uint32(b[bodyFrameLength:])) != len(b)-bodyFrameBytes ||
			w.loose[looseWant{to.id, list[i].Group, [16]byte(b[1:])}] {
			continue
		}
		w.c.stats.fault("wrong body")
		body := b[bodyFrameBytes:]
		body[w.c.rng.IntN(len(body))] ^= 1
		d := segment.DigestOf(body)
		copy(b[bodyFrameDigest:], d[:])
	}
}
