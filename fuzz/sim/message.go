package main

import (
	"fmt"
	"math/rand/v2"

	"weida/broker/wire"
	"weida/raftstore"
)

// message is one message of a producer. Its body starts with its name, so no two messages have the same body.
type message struct {
	group    raftstore.GroupID
	producer string // "" for a producer without an id
	instance uint64 // unique in the cluster
	seq      uint64
	body     []byte
	want     wire.Want

	key        string // its idempotency key, or ""
	headers    wire.Headers
	delay, ttl micros  // whole milliseconds
	origin     *stored // in another queue, if a mover sends the message

	routed *routedCopy // nil unless an exchange has made it

	sent    int  // attempts
	refused int  // attempts of which the client was told that they were not stored
	pending bool // an attempt on the producer's current stream has no answer

	evidence wire.Evidence // of its answer, if that was Evidence or Below
	offset   uint64
}

func newMessage(g raftstore.GroupID, producer string, instance, seq uint64, size int) *message {
	m := &message{group: g, producer: producer, instance: instance, seq: seq}
	m.body = fmt.Appendln(make([]byte, 0, size), m)
	rng := rand.New(rand.NewPCG(instance, seq))
	for len(m.body) < size {
		m.body = append(m.body, byte(rng.Uint32()))
	}
	return m
}

// storedBody returns the headers and the payload, as a queue stores them without compression.
func (m *message) storedBody() []byte {
	if len(m.headers) == 0 {
		return m.body
	}
	return append(m.headers.Append(nil), m.body...)
}

// frame returns a PUBLISH frame without a sequence.
func (m *message) frame() *wire.Publish {
	f := &wire.Publish{
		Want: m.want, Headers: m.headers.Append(nil), Delay: uint64(m.delay / millisecond), TTL: uint64(m.ttl / millisecond),
		Key: m.key,
	}
	setPayload(f, m.body)
	return f
}

func setPayload(f *wire.Publish, payload []byte) {
	if f.Large = len(payload) > wire.InlineMax; f.Large {
		f.Length, f.Body = uint64(len(payload)), nil
	} else {
		f.Length, f.Body = 0, payload
	}
}

func (m *message) String() string {
	return fmt.Sprintf("g%d/%s#%d/%d", m.group, m.producer, m.instance, m.seq)
}
