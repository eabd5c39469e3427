package channel

// pieceMin is the fewest bytes of a CHANNEL_DATA that count as progress although no frame of the channel ends in them.
const pieceMin = 256

// framing follows the boundaries of the frames inside a channel. The zero value is the channel's beginning.
type framing struct {
	payload uint64 // bytes that are left of the current frame's payload
	typed   bool   // the frame's type has been read, and its length is next
	number  uint64 // the type or length so far
	digits  int    // bytes that are left of it
}

// advance passes over the next bytes of the channel, and reports whether a frame ends in them.
func (f *framing) advance(data []byte) (ended bool) {
	for len(data) > 0 {
		if f.payload > 0 {
			n := min(f.payload, uint64(len(data)))
			f.payload, data = f.payload-n, data[n:]
			ended = ended || f.payload == 0
			continue
		}
		b := data[0]
		data = data[1:]
		if f.digits == 0 { // the first byte of a QUIC variable-length integer
			f.digits, f.number = 1<<(b>>6), uint64(b&0x3f)
		} else {
			f.number = f.number<<8 | uint64(b)
		}
		if f.digits--; f.digits > 0 {
			continue
		}
		if f.typed = !f.typed; !f.typed {
			f.payload = f.number
			ended = ended || f.payload == 0
		}
	}
	return ended
}
