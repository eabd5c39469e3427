package wire

import "fmt"

// IdempotencyKeyMax is the longest idempotency key, in bytes.
const IdempotencyKeyMax = 255

// CheckIdempotencyKey refuses a key with BadKey unless it has 1 to IdempotencyKeyMax visible ASCII characters.
func CheckIdempotencyKey(key string) *Error {
	if len(key) == 0 || len(key) > IdempotencyKeyMax {
		return &Error{Code: BadKey, Detail: fmt.Sprintf("It has %d bytes", len(key))}
	}
	for i := range len(key) {
		if key[i] < '!' || key[i] > '~' {
			return &Error{Code: BadKey, Detail: fmt.Sprintf("Its byte %d is %+q", i+1, key[i:i+1])}
		}
	}
	return nil
}

// Repeat says that a message with an idempotency key was stored before. It precedes the message's answer, which has the
// offset and term of the first copy.
type Repeat struct{ Seq uint64 }

// Type is TypeRepeat.
func (*Repeat) Type() Type { return TypeRepeat }

func (f *Repeat) encode(e *enc) { e.uint(f.Seq) }
func (f *Repeat) decode(d *dec) { f.Seq = d.uint() }

// encodeKey encodes the key of a PUBLISH_KEYED, and whether the fields of PUBLISH_COMPRESSED follow.
func (f *Publish) encodeKey(e *enc) {
	e.text(f.Key)
	e.bool(f.Codec != NoCodec)
}

// decodeKey leaves a key after a failure, so that the frame keeps its type. Only PUBLISH_GROUPED and
// PUBLISH_IN_ORDER may have none.
func (f *Publish) decodeKey(d *dec) {
	if key := d.text(IdempotencyKeyMax, "key"); key != "" || f.Grouped || f.InOrder {
		f.Key = key
	} else if d.err == nil {
		d.fail("the key is empty")
	}
	if f.Codec, f.OriginalLength = NoCodec, 0; d.bool() {
		f.Codec = S2
	}
}
