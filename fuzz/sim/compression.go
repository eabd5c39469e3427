package main

import (
	"bytes"
	"context"
	"io"
	"slices"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/segment"
)

// makeCompressible puts zeros after the name in half of the bodies. A few also get so many random bytes that they are
// large when they are compressed.
func (m *message) makeCompressible() {
	zeros := 4 * compression.SizeMin
	switch n := m.instance + m.seq; {
	case n%23 == 0:
		zeros, m.body = compression.BlockSize, newMessage(m.group, m.producer, m.instance, m.seq, 70_000).body
	case n%2 != 0:
		return
	}
	m.body = slices.Insert(m.body, bytes.IndexByte(m.body, '\n')+1, make([]byte, zeros)...)
}

// compress gives an attempt the payload that it stores. Each attempt of a message has another codec or none, as if the
// queue's had changed.
func (s *producerStream) compress(a *attempt) {
	a.payload = a.m.body
	codec := wire.Codec((a.m.seq + uint64(a.m.sent)) % uint64(wire.Zstd+1))
	if codec == wire.NoCodec || len(a.payload) < compression.SizeMin {
		return
	}
	f, length := *a.frame, len(a.payload)
	body, err := compression.Compress(context.Background(), codec,
		compression.Source{Body: bytes.NewReader(a.payload), Length: int64(length), Headers: f.Headers})
	if err == nil {
		a.payload, err = io.ReadAll(body)
	}
	if err != nil {
		panic(err) // the source is in memory
	}
	if body.Codec != wire.NoCodec {
		f.Codec, f.OriginalLength = codec, uint64(length)
		setPayload(&f, a.payload)
		a.frame, a.original = &f, body.Digests()
	}
}

// deliveredCompressed checks what a client learns of the original of a compressed message.
func (k *checker) deliveredCompressed(r *replica, e queue.Effect) {
	s := k.ledger(r.id).stored[e.Offset]
	if s == nil || e.Codec == 0 { // Q3 reports the first
		return
	}
	if k.stats.rule(compressedDelivered); e.Length != uint64(len(s.m.storedBody())) {
		k.fail("W1 %v delivers %v with the length %d", r, s.m, e.Length)
	}
	if e.Large == nil {
		return
	}
	if k.stats.rule(compressedLargeBody); engine.PayloadDigest(engine.MessageOf(e)) != segment.DigestOf(s.m.body) {
		k.fail("W1 %v delivers %v with another digest than that of its original", r, s.m)
	}
}
