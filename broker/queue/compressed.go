package queue

import (
	"encoding/binary"
	"math"

	"weida/internal/varint"
)

// The queue counts and compares a compressed message by its original bytes, so no rule depends on a codec. Only
// Large.Length and Large.Digest describe what is stored.
//
// A retry is thus a duplicate under any codec. Whether a restore or a redrive fits does not depend on how well it
// compresses.

// Codec says how a message's body is compressed, by the number in the client protocol. 0 means that it is not.
type Codec uint8

// codecMax is the highest codec that this build decodes.
const codecMax Codec = 2

// originalMax is the most bytes that appendOriginal appends.
const originalMax = 1 + binary.MaxVarintLen64 + 16

// appendOriginal encodes what the commit record of a compressed body lacks.
func (c *Command) appendOriginal(dst []byte) []byte {
	return append(varint.Append(append(dst, byte(c.Codec)), uint64(c.Length)), c.Digest[:]...)
}

func (c *Command) decodeOriginal(d *decoder) (valid bool) {
	codec, length := Codec(d.Byte()), d.Uint()
	c.Codec, c.Length = codec, int64(length)
	copy(c.Digest[:], d.Take(uint64(len(c.Digest))))
	return c.publishes() && codec != 0 && codec <= codecMax && length > uint64(c.HeaderBytes) && length <= math.MaxInt64
}

// compressed reads the number of compressed messages. Their codecs are in their stretches, and this field gives the
// snapshot the version that allows that.
func (r *Restorer) compressed(d *decoder) string {
	if n := d.Uint(); n == 0 || n != r.s.backlog.present.compressed || r.counted {
		return "the count is wrong or repeated"
	}
	r.counted = true
	return ""
}
