package session

import (
	"context"
	"io"
	"math/bits"
	"sync"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/internal/host/memory"
	"weida/raftstore"
	"weida/segment"
)

// A medium body travels between client and node on a stream of its own, like a large one. The node holds it in memory,
// and stores and replicates it like an inline body. That saves the file, its flushes and the transfers between nodes.

// mediumMemory counts the medium bodies that a connection holds while it waits for its client.
type mediumMemory struct{ incoming, outgoing *memory.Holder }

func (m mediumMemory) forReceiving() reservation  { return reservation{of: m, holder: m.incoming} }
func (m mediumMemory) forDelivering() reservation { return reservation{of: m, holder: m.outgoing} }

// reservation is the memory of one medium body.
type reservation struct {
	of     mediumMemory
	holder *memory.Holder
	bytes  int64
}

// add takes n more bytes if the connection and the node have them. It never waits, so a slow client or queue can make
// the bodies of others slower, but cannot stop them.
func (r *reservation) add(n int64) bool {
	if r.of.incoming.Held()+r.of.outgoing.Held()+n > ConnectionMediumMax || !r.holder.TryTake(n) {
		return false
	}
	r.bytes += n
	return true
}

func (r *reservation) release() { r.holder.Release(r.bytes) }

// mediumBuffers pools the buffers of incoming medium bodies, as *[]byte. Pool i has those of InlineMax<<(i+1) bytes.
var mediumBuffers [4]sync.Pool

var _ = [1]struct{}{}[segment.InlineMax<<len(mediumBuffers)-segment.MediumMax] // the last pool fits every medium body

// mediumClass returns the index in mediumBuffers for a body of n bytes, and the size of that pool's buffers.
func mediumClass(n int64) (class int, size int64) {
	class = bits.Len64(uint64(n-1)/segment.InlineMax) - 1
	return class, segment.InlineMax << (class + 1)
}

// newMediumBuffer returns n bytes, and the function that gives them back.
func newMediumBuffer(n int64) (buf []byte, free func()) {
	class, size := mediumClass(n)
	b, ok := mediumBuffers[class].Get().(*[]byte)
	if !ok {
		b = new(make([]byte, size))
	}
	return (*b)[:n], func() { mediumBuffers[class].Put(b) }
}

// inlineBytes returns the whole of an inline body, without a copy if the reader allows that.
func inlineBytes(body raftstore.BodyReader) ([]byte, error) {
	if whole := body.Bytes(); whole != nil {
		return whole, nil
	}
	b := make([]byte, body.Length())
	_, err := io.ReadFull(body, b)
	return b, err
}

// rereader reads the stored payload of a medium body without holding it: each Read gets the whole body from the store
// again.
type rereader struct {
	ctx      context.Context
	queue    *engine.Queue
	message  queue.Message
	at, size int
}

// Read implements io.Reader.
func (r *rereader) Read(p []byte) (int, error) {
	if r.at == r.size {
		return 0, io.EOF
	}
	_, body, err := openWith(r.ctx, r.queue.OpenStored, &r.message)
	if err != nil {
		return 0, err
	}
	defer func() { _ = body.Close() }() // read only
	whole, err := inlineBytes(body)
	if err != nil {
		return 0, err
	}
	n := copy(p, whole[r.at:])
	r.at += n
	return n, nil
}
