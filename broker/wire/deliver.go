package wire

// Deliver offers one message to a consumer. A large body follows on the broker's unidirectional
// stream of number Stream, which starts with a BodyHead. With Codec it is a DELIVER_COMPRESSED on the wire.
type Deliver struct {
	Offset  uint64
	Attempt uint64 // from 1; in the answer to a peek, the deliveries made so far
	Term    uint64 // of the message's entry; a settle names it again
	Digest  [16]byte
	// Producer and Seq are the message's producer id and sequence. They are empty and 0 without a producer id.
	Producer string
	Seq      uint64
	Headers  []byte
	Large    bool
	Stream   uint64
	Length   uint64
	Body     []byte

	// With a Codec, Large, Length and Body describe the compressed body. Digest is that of the original.
	Codec          Codec
	OriginalLength uint64
}

// Type is TypeDeliver or TypeDeliverCompressed.
func (f *Deliver) Type() Type {
	if f != nil && f.Codec != NoCodec {
		return TypeDeliverCompressed
	}
	return TypeDeliver
}

func (f *Deliver) encode(e *enc) {
	e.uint(f.Offset)
	e.uint(f.Attempt)
	e.uint(f.Term)
	e.raw(f.Digest[:])
	e.text(f.Producer)
	e.uint(f.Seq)
	if f.Codec != NoCodec {
		e.original(f.Codec, f.OriginalLength)
	}
	e.bytes(f.Headers)
	e.body(f.Large, f.Stream, f.Length, f.Body)
}

func (f *Deliver) decode(d *dec) {
	f.Offset = d.uint()
	f.Attempt = d.uint()
	f.Term = d.uint()
	f.Digest = d.digest()
	f.Producer = d.text(IDMax, "producer id")
	f.Seq = d.uint()
	if f.Codec != NoCodec {
		f.Codec, f.OriginalLength = d.original()
	}
	f.Headers = d.bytes(largeHeadersMax, "headers")
	f.Large, f.Stream, f.Length, f.Body = d.body()
}

// Credit raises the absolute delivery limit. A limit below the current one has no effect.
type Credit struct{ Limit uint64 }

// Type is TypeCredit.
func (*Credit) Type() Type { return TypeCredit }

func (f *Credit) encode(e *enc) { e.uint(f.Limit) }
func (f *Credit) decode(d *dec) { f.Limit = d.uint() }

// Verb says how a consumer settles a delivery.
type Verb uint8

// The verbs. Withdraw returns a message that no handler has seen, and uses no attempt.
const (
	Accept Verb = iota + 1
	Release
	Reject
	Withdraw
)

func (v Verb) String() string {
	switch v {
	case Accept:
		return "accept"
	case Release:
		return "release"
	case Reject:
		return "reject"
	case Withdraw:
		return "withdraw"
	}
	return "undefined"
}

// Settle settles one delivery. Offset, attempt and term together can never match another message. With Error it
// is a SETTLE_FAILED on the wire, otherwise with Delay a SETTLE_AFTER, and with the verb Withdraw a WITHDRAW or a
// WITHDRAW_SEEN.
type Settle struct {
	Offset  uint64
	Attempt uint64
	Term    uint64
	Verb    Verb
	Delay   uint64 // of a Release: milliseconds before the next delivery, in place of the queue's backoff
	Poll    uint64 // of a Withdraw of a lease: the token of its poll
	Seen    bool   // of a Withdraw on a consumer's stream: the application has seen the message; see Redelivery
	Error   string // of a Release or a Reject: what the handler has reported
}

// Type is TypeSettle, TypeSettleAfter, TypeSettleFailed, TypeWithdraw or TypeWithdrawSeen.
func (f *Settle) Type() Type {
	if f != nil && f.Verb == Withdraw && f.Seen {
		return TypeWithdrawSeen
	}
	if f != nil && f.Verb == Withdraw {
		return TypeWithdraw
	}
	if f != nil && f.Error != "" {
		return TypeSettleFailed
	}
	if f != nil && f.Delay > 0 {
		return TypeSettleAfter
	}
	return TypeSettle
}

func (f *Settle) encode(e *enc) {
	e.uint(f.Offset)
	e.uint(f.Attempt)
	e.uint(f.Term)
	if f.Verb == Withdraw {
		if !f.Seen {
			e.uint(f.Poll)
		}
		return
	}
	e.byte(byte(f.Verb))
	if f.Delay > 0 || f.Error != "" {
		e.uint(f.Delay)
	}
	if f.Error != "" {
		e.text(f.Error)
	}
}

// decode reads the frame that f.Type names.
func (f *Settle) decode(d *dec) {
	f.Offset = d.uint()
	f.Attempt = d.uint()
	f.Term = d.uint()
	if f.Verb == Withdraw {
		if !f.Seen {
			f.Poll = d.uint()
		}
		return
	}
	if verb := Verb(d.byte()); Accept <= verb && verb <= Reject {
		f.Verb = verb
	} else {
		d.fail("an undefined verb")
	}
	if f.Error != "" {
		f.Delay, f.Error = d.uint(), d.someText(SettleErrorMax, "error")
		if f.Verb != Release && (f.Verb != Reject || f.Delay != 0) {
			d.fail("the verb is neither release, nor reject without a delay")
		}
		return
	}
	if f.Delay == 0 {
		return
	}
	delay := d.uint()
	if delay == 0 || f.Verb != Release {
		d.fail("the delay is 0 or the verb is not release")
		return
	}
	f.Delay = delay
}

// Settled answers one Settle after it is committed and applied at the queue's durability. A Code other than 0 means
// that the settle was refused and changed nothing.
type Settled struct {
	Offset  uint64
	Attempt uint64
	Code    Code
}

// Type is TypeSettled.
func (*Settled) Type() Type { return TypeSettled }

func (f *Settled) encode(e *enc) { e.uint(f.Offset); e.uint(f.Attempt); e.uint(uint64(f.Code)) }
func (f *Settled) decode(d *dec) { f.Offset = d.uint(); f.Attempt = d.uint(); f.Code = d.codeOrOK() }
