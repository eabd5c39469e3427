package wire

// Credit says how many messages the queue assigns to a consumer. On a stream that began with OPEN_PACED, a second limit
// says how many bytes of them the node sends. The other assigned messages wait in the queue.

// Fetch raises the limit on a stream's deliveries. The node sends the next one while the sum of Deliver.Size over the
// earlier ones is below Limit.
type Fetch struct{ Limit uint64 }

// Type is TypeFetch.
func (*Fetch) Type() Type { return TypeFetch }

func (f *Fetch) encode(e *enc) { e.uint(f.Limit) }
func (f *Fetch) decode(d *dec) { f.Limit = d.uint() }

// deliverOverhead is what each delivery counts against Fetch.Limit beside its headers and its body, in bytes.
const deliverOverhead = 256

// Size returns the bytes that the delivery counts against Fetch.Limit.
func (f *Deliver) Size() uint64 {
	body := uint64(len(f.Body))
	if f.Codec != NoCodec {
		body = f.OriginalLength
	} else if f.Large {
		body = f.Length
	}
	return deliverOverhead + uint64(len(f.Headers)) + body
}
