package main

import (
	"slices"

	"weida/raftstore"
)

// keptLimit is small, so that some bodies find no space.
const keptLimit = 1 << 20

// keep lets another node keep a copy of a body, as if that node had forwarded it. It returns nil if none does. Some
// copies are damaged or incomplete, and the oracle would find those on the node's disk. The choices follow from the
// body's length, so that they leave the run's random numbers alone.
func (s *producerStream) keep(a attempt) *raftstore.KeptBody {
	n, choice := s.n, len(a.payload)
	via := n.nodes[choice%len(n.nodes)]
	r := via.replicas[s.r.id]
	if !a.frame.Large || via == n || !via.up || r == nil {
		return nil
	}
	body := slices.Concat(a.frame.Headers, a.payload)
	name, w := r.queue.Group().KeepBody(int64(len(body)), keptLimit)
	if w == nil {
		return nil
	}
	switch choice / len(n.nodes) % 4 {
	case 0:
		n.stats.fault("kept body is damaged")
		body[len(body)/2]++
	case 1:
		n.stats.fault("kept body is incomplete")
		body = body[:len(body)/2]
	default:
		n.stats.rule(bodyKept)
	}
	_, _ = w.Write(body) // it is in memory, and never fails
	_ = w.Close()
	return &name
}

// NewKeptBody implements raftstore.Group.
func (g watchedGroup) NewKeptBody(n int64, kept *raftstore.KeptBody) (raftstore.BodyWriter, error) {
	body, err := g.Group.NewKeptBody(n, kept)
	if err == nil {
		g.r.lastBody = body.Ref()
	}
	return body, err
}
