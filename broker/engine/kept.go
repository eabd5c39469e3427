package engine

import (
	"io"

	"weida/raftstore"
)

// KeepBody implements raftstore.BodyKeeper. A group without Raft keeps nothing.
func (g *attachedGroup) KeepBody(n, limit int64) (raftstore.KeptBody, io.WriteCloser) {
	if keeper, ok := g.Group.(raftstore.BodyKeeper); ok {
		return keeper.KeepBody(n, limit)
	}
	return raftstore.KeptBody{}, nil
}

// NewKeptBody implements raftstore.BodyKeeper.
func (g *attachedGroup) NewKeptBody(n int64, kept *raftstore.KeptBody) (raftstore.BodyWriter, error) {
	if keeper, ok := g.Group.(raftstore.BodyKeeper); ok {
		return keeper.NewKeptBody(n, kept)
	}
	return g.NewBody(n)
}

func (p *Producer) newKeptBody(n int64, kept *raftstore.KeptBody) (raftstore.BodyWriter, error) {
	keeper, ok := p.q.Group().(raftstore.BodyKeeper)
	if !ok || kept == nil {
		return p.NewBody(n)
	}
	body, err := keeper.NewKeptBody(n, kept)
	if err != nil {
		_ = p.explain(err) // ends the stream if the queue has moved
	}
	return body, err
}
