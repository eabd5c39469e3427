package wire

// Publish is one message. A body above InlineMax is Large: it follows on the sender's unidirectional
// stream of number Stream, which starts with a BodyHead. With Grouped it is a PUBLISH_GROUPED on the wire, otherwise
// with Key a PUBLISH_KEYED, otherwise with Codec a PUBLISH_COMPRESSED, otherwise with Restored a PUBLISH_RESTORED,
// otherwise with Delay or TTL a PUBLISH_TIMED, and otherwise with Within a PUBLISH_WITHIN.
type Publish struct {
	Seq  uint64
	Low  uint64 // the producer's lowest unresolved sequence
	Want Want   // unspecified: the stream's default
	// Within is how many milliseconds after its commit the message waits for its Want; 0 is the node's default.
	Within  uint64
	Headers []byte // encoded Headers
	Large   bool
	Stream  uint64 // of a large body
	Length  uint64 // of a large body
	Body    []byte // of a small one
	Delay   uint64 // milliseconds before the message may be delivered
	TTL     uint64 // milliseconds after which it expires; 0 if only the queue limits that

	Restored *Restored // nil unless the message comes from a backup

	// With a Codec, Large, Length and Body describe the compressed body, which must be shorter than OriginalLength.
	Codec          Codec
	OriginalLength uint64

	Key string // the idempotency key; "" if it has none
	// Grouped says that the message must be refused unless the queue heeds its HeaderGroup.
	Grouped bool

	// InOrder says that the message must be refused if an earlier one of its stream with InOrder was, unless that was
	// with NotOffered.
	InOrder bool
	// CopiedTo, of a restored dead message, has the uids of the targets that have their copies, in rising order. It is
	// encoded only with InOrder, and has at most CopiedToMax.
	CopiedTo []uint64
	// Place, of a restored message, is its place in the history, or nil. It is encoded only with InOrder.
	Place *RestoredPlace
}

// WithinMax bounds Publish.Within, in milliseconds.
const WithinMax = 60_000

// timed reports whether the frame has the fields of PUBLISH_TIMED.
func (f *Publish) timed() bool {
	return f.Delay|f.TTL != 0 || f.Restored != nil || f.Codec != NoCodec || f.keyed()
}

// keyed reports whether the frame has the fields of PUBLISH_KEYED.
func (f *Publish) keyed() bool { return f.Key != "" || f.Grouped || f.InOrder }

// Type is TypePublish, TypePublishWithin, TypePublishTimed, TypePublishRestored, TypePublishCompressed,
// TypePublishKeyed, TypePublishGrouped or TypePublishInOrder.
func (f *Publish) Type() Type {
	if f.InOrder {
		return TypePublishInOrder
	}
	if f.Grouped {
		return TypePublishGrouped
	}
	if f.Key != "" {
		return TypePublishKeyed
	}
	if f.Codec != NoCodec {
		return TypePublishCompressed
	}
	if f.Restored != nil {
		return TypePublishRestored
	}
	if f.timed() {
		return TypePublishTimed
	}
	if f.Within > 0 {
		return TypePublishWithin
	}
	return TypePublish
}

func (f *Publish) encode(e *enc) {
	e.uint(f.Seq)
	e.uint(f.Low)
	e.evidence(f.Want)
	if f.timed() {
		e.uint(f.Within)
		e.uint(f.Delay)
		e.uint(f.TTL)
	} else if f.Within > 0 {
		e.uint(f.Within)
	}
	if f.keyed() {
		f.encodeKey(e)
	}
	if f.Codec != NoCodec {
		e.original(f.Codec, f.OriginalLength)
	}
	if f.Codec != NoCodec || f.keyed() {
		e.bool(f.Restored != nil)
	}
	if f.Restored != nil {
		f.Restored.encode(e)
	}
	if f.InOrder {
		e.bool(f.Grouped)
		e.uint(uint64(len(f.CopiedTo)))
		for _, uid := range f.CopiedTo {
			e.uint(uid)
		}
		if e.bool(f.Place != nil); f.Place != nil {
			e.uint(f.Place.Offset)
			e.uint(f.Place.Time)
			e.bool(f.Place.Settled)
		}
	}
	e.bytes(f.Headers)
	e.body(f.Large, f.Stream, f.Length, f.Body)
}

// decode reads the frame that f.Type names.
func (f *Publish) decode(d *dec) {
	f.Seq = d.uint()
	f.Low = d.uint()
	f.Want = d.evidence(true)
	if f.timed() {
		f.decodeTimes(d)
	} else if f.Within > 0 {
		if f.Within = d.uint(); d.err == nil && (f.Within == 0 || f.Within > WithinMax) {
			d.fail("within is 0 or above its limit")
		}
	}
	if f.keyed() {
		f.decodeKey(d)
	}
	if f.Codec != NoCodec {
		f.Codec, f.OriginalLength = d.original()
	}
	if f.Codec != NoCodec || f.keyed() {
		if f.Restored = nil; d.bool() {
			f.Restored = new(Restored)
		}
	}
	if f.Restored != nil {
		f.Restored.decode(d)
	}
	if f.InOrder {
		f.Grouped, f.CopiedTo = d.bool(), nil
		for n := d.count(CopiedToMax, "targets"); n > 0 && d.err == nil; n-- {
			f.CopiedTo = append(f.CopiedTo, d.uint())
		}
		if f.Place = nil; d.bool() {
			f.Place = &RestoredPlace{d.uint(), d.uint(), d.bool()}
		}
	}
	f.Headers = d.bytes(largeHeadersMax, "headers")
	f.Large, f.Stream, f.Length, f.Body = d.body()
	if d.err == nil && f.Large && f.Length <= InlineMax {
		d.fail("a large body that would fit a frame")
	}
}

func (f *Publish) decodeTimes(d *dec) {
	within, delay, ttl := d.uint(), d.uint(), d.uint()
	switch {
	case within > WithinMax:
		d.fail("within is above its limit")
	case delay|ttl == 0 && f.Restored == nil && f.Codec == NoCodec && !f.keyed():
		d.fail("delay and ttl are both 0")
	default:
		f.Within, f.Delay, f.TTL = within, delay, ttl
	}
}

// body encodes a flag, then the stream and length of a large body or the bytes of a small one.
func (e *enc) body(large bool, stream, length uint64, small []byte) {
	e.bool(large)
	if large {
		e.uint(stream)
		e.uint(length)
		return
	}
	e.bytes(small)
}

func (d *dec) body() (large bool, stream, length uint64, small []byte) {
	if large = d.bool(); !large {
		return false, 0, 0, d.bytes(InlineMax, "body")
	}
	return large, d.uint(), d.uint(), nil
}

// BodyHead starts a unidirectional stream: Length raw bytes follow, then the body's 16-byte digest
// (xxh3-128, big-endian).
type BodyHead struct{ Length uint64 }

// Type is TypeBodyHead.
func (*BodyHead) Type() Type { return TypeBodyHead }

func (f *BodyHead) encode(e *enc) { e.uint(f.Length) }
func (f *BodyHead) decode(d *dec) { f.Length = d.uint() }
