package raftstore

import (
	"io"

	"weida/raftstore/internal/codec"
)

// KeptBody names a copy that Group.KeepBody has made.
type KeptBody struct {
	Node   NodeID
	Number uint64
}

// KeepBody implements Group.
func (r *replica) KeepBody(n, limit int64) (KeptBody, io.WriteCloser) {
	number, w := r.host.transfers.Kept.Begin(n, limit)
	return KeptBody{r.host.o.Node, number}, w
}

// KeepBody implements Group.
func (*owner) KeepBody(_, _ int64) (KeptBody, io.WriteCloser) { return KeptBody{}, nil }

// NewKeptBody implements Group.
func (o *owner) NewKeptBody(n int64, _ *KeptBody) (BodyWriter, error) { return o.NewBody(n) }

// omitKept replaces the bodies that a node has kept by their digests, and returns the bytes that this saves. frames has
// the inline bodies of list.
func omitKept(frames []Frame, list []proposal, node NodeID) (saved int) {
	for _, q := range list {
		for i := range q.batch.Items {
			it := &q.batch.Items[i]
			if !it.HasBody || it.Large != nil {
				continue
			}
			if it.Kept != nil && it.Kept.Node == node {
				frames[0].Data = codec.EncodeKept(it.Body, it.Kept.Number)
				saved += len(it.Inline)
			}
			frames = frames[1:]
		}
	}
	return saved
}
