package engine

import (
	"crypto/sha256"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/compression"
)

// SetIdentity names the client whose idempotency keys the producer uses. Equal keys of other clients are other keys.
func (p *Producer) SetIdentity(identity [32]byte) { p.identity = identity }

// hashKey returns what the queue remembers of a client's key. Queues store it, so it must never change. It is the start
// of a SHA-256, so no client can find a key that matches one of another client.
func hashKey(identity [32]byte, key string) [16]byte {
	var buf [len(identity) + wire.IdempotencyKeyMax]byte
	sum := sha256.Sum256(append(append(buf[:0], identity[:]...), key...))
	return [16]byte(sum[:])
}

// remembers reports whether the applied state has a key of the producer's client.
func (p *Producer) remembers(key string) bool { return p.q.RemembersKey(p.identity, key) }

// RemembersKey reports whether the applied state has an idempotency key of a client.
func (q *Queue) RemembersKey(identity [32]byte, key string) (found bool) {
	hash := hashKey(identity, key)
	q.Read(func(s *queue.State) { found = s.RemembersKey(hash) })
	return found
}

// ignoresTrace reports whether the queue compares f with its repeats, and may leave out their trace headers.
func (p *Producer) ignoresTrace(f *wire.Publish) bool {
	return len(f.Headers) > 0 && (p.hasID() || f.Key != "")
}

// untracedHasher returns nil unless f has trace headers that the queue ignores.
func (p *Producer) untracedHasher(f *wire.Publish) *compression.UntracedHasher {
	if !p.ignoresTrace(f) {
		return nil
	}
	return compression.NewUntracedHasher(f.Headers)
}

func setUntraced(c *queue.Command, digest [16]byte) { copy(c.UntracedDigest[:], digest[:]) }
