package load

import (
	"math/rand/v2"
	"sync"
)

// BodyMax is the largest body of a pass, in bytes.
const BodyMax = 8 << 20

// random returns bytes that do not compress. There are more of them than a broker compresses at once.
var random = sync.OnceValue(func() []byte {
	b := make([]byte, 4*BodyMax)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
})

// Bodies is an endless source of incompressible bytes. The zero value is ready to use.
type Bodies struct{ at int }

// Next returns the next n bytes, which the caller must not change. n must not exceed BodyMax.
func (b *Bodies) Next(n int) []byte {
	all := random()
	if b.at+n > len(all) {
		b.at = 0
	}
	b.at += n
	return all[b.at-n : b.at : b.at]
}

// Read implements io.Reader.
func (b *Bodies) Read(p []byte) (int, error) { return copy(p, b.Next(min(len(p), BodyMax))), nil }
