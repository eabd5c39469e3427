package load

import (
	"math/rand/v2"
	"sync"
)

// BodyMax is the largest body of a pass, in bytes.
const BodyMax = 8 << 20

// poolBytes is the size of the bodies that a sender sends before it repeats one. It is more than a broker compresses at
// once.
const poolBytes = 4 * BodyMax

// source returns the function that gives a sender its body number k. It makes all bodies before it returns.
func (s Spec) source() func(k int64) []byte {
	all, size := random(), int64(s.Bytes)
	return func(k int64) []byte { return all[k%(poolBytes/size)*size:][:size:size] }
}

// random returns bytes that do not compress.
var random = sync.OnceValue(func() []byte {
	b := make([]byte, poolBytes)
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
