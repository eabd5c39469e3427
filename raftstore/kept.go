package raftstore

import (
	"io"

	"weida/raftstore/internal/codec"
)

// BodyKeeper is an optional interface of a Group. It spares a body the way back to the node that has forwarded it to
// the leader. Use it only if every node that has a replica runs a release with this interface.
type BodyKeeper interface {
	// KeepBody returns the name and the writer of a new copy of a body of n bytes. The writer is nil if the node's
	// copies would then exceed limit bytes. The caller closes it. A copy that no leader names is dropped after seconds.
	KeepBody(n, limit int64) (KeptBody, io.WriteCloser)
	// NewKeptBody is NewBody for a body that a node has kept; see Item.Kept.
	NewKeptBody(n int64, kept *KeptBody) (BodyWriter, error)
}

// KeptBody names a copy that BodyKeeper.KeepBody has made.
type KeptBody struct {
	Node   NodeID
	Number uint64
}

var _ BodyKeeper = (*replica)(nil)

// KeepBody implements BodyKeeper.
func (r *replica) KeepBody(n, limit int64) (KeptBody, io.WriteCloser) {
	number, w := r.host.transfers.Kept.Begin(n, limit)
	return KeptBody{r.host.o.Node, number}, w
}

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
