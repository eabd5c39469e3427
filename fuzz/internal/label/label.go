package label

import (
	"fmt"
	"math/rand/v2"

	"github.com/zeebo/xxh3"
)

// Label identifies a message. It is the first line of the body, unless the body is shorter than MinLength.
type Label struct {
	Run      uint64 // seed of the run
	Queue    string // never with a space
	UID      uint64 // of the queue that it was sent to
	Producer string // "-" without an id
	Seq      uint64 // 0 without an id
	Message  int    // number of the message in the run
	Length   int    // of the whole body, in bytes
}

const form = "crash %d queue %s uid %d producer %s seq %d message %d length %d digest %016x\n"

// MinLength is the length of the shortest body that contains its label.
const MinLength = 256

// Body makes the message's bytes. The same label makes the same bytes.
func (l Label) Body() []byte {
	rng := rand.New(rand.NewPCG(l.Run, uint64(l.Message)))
	if l.Length < MinLength {
		return fill(rng, l.Length)
	}
	head := len(l.line(0))
	rest := fill(rng, l.Length-head)
	return append([]byte(l.line(xxh3.Hash(rest))), rest...)
}

func (l Label) line(digest uint64) string {
	return fmt.Sprintf(form, l.Run, l.Queue, l.UID, l.Producer, l.Seq, l.Message, l.Length, digest)
}

func fill(rng *rand.Rand, n int) []byte {
	b := make([]byte, (n+7)/8*8)
	for i := 0; i < n; i += 8 {
		v := rng.Uint64()
		for k := range 8 {
			b[i+k] = byte(v >> (8 * k))
		}
	}
	return b[:n]
}
