package wire

// docs/internals/client-protocol.md has the format of compressed bodies.

// Codec says how a body is compressed. Numbers are never reused.
type Codec uint8

// The codecs.
const (
	NoCodec Codec = iota
	S2
	Zstd
)

// Compression tells a producer that opened with OPEN_COMPRESSING which codec its queue uses. It precedes Opened unless
// that is NoCodec, and follows a change when the next message arrives.
type Compression struct{ Codec Codec }

// Type is TypeCompression.
func (*Compression) Type() Type { return TypeCompression }

func (f *Compression) encode(e *enc) { e.byte(byte(f.Codec)) }

func (f *Compression) decode(d *dec) {
	if f.Codec = Codec(d.byte()); f.Codec > Zstd {
		d.fail("an undefined codec")
	}
}

// original encodes the codec of a compressed body, and the length of its original.
func (e *enc) original(codec Codec, length uint64) {
	e.byte(byte(codec))
	e.uint(length)
}

// original returns S2 after a failure, so that the frame keeps its type.
func (d *dec) original() (Codec, uint64) {
	codec, length := Codec(d.byte()), d.uint()
	if codec == NoCodec || codec > Zstd || length == 0 {
		d.fail("the codec is undefined, or the original length is 0")
		return S2, 0
	}
	return codec, length
}
