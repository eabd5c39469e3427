package wire

// The times of these frames are in milliseconds.

// DurationMax bounds an extension, an ack timeout and the delay of a release, in milliseconds. It is 365 days.
const DurationMax = 365 * 24 * 60 * 60 * 1000

// LongTimeMaxMS bounds the delay and the time to live of a message, in milliseconds. It is ten years, as in RabbitMQ.
const LongTimeMaxMS = 10 * DurationMax

// Bounds of OpenReceive.
const (
	// ReceiveMax limits the messages of one receive.
	ReceiveMax = 256
	// WaitMax limits how long a receive waits, in milliseconds.
	WaitMax = 300_000
)

// Extend moves the deadline of one delivery to Timeout from now.
type Extend struct {
	Offset  uint64
	Attempt uint64
	Term    uint64
	Timeout uint64
}

// Type is TypeExtend.
func (*Extend) Type() Type { return TypeExtend }

func (f *Extend) encode(e *enc) {
	e.uint(f.Offset)
	e.uint(f.Attempt)
	e.uint(f.Term)
	e.uint(f.Timeout)
}

func (f *Extend) decode(d *dec) {
	f.Offset = d.uint()
	f.Attempt = d.uint()
	f.Term = d.uint()
	f.Timeout = d.uint()
}

// Extended answers one Extend. A Code other than 0 means that the deadline is unchanged.
type Extended struct {
	Offset  uint64
	Attempt uint64
	Code    Code
}

// Type is TypeExtended.
func (*Extended) Type() Type { return TypeExtended }

func (f *Extended) encode(e *enc) { e.uint(f.Offset); e.uint(f.Attempt); e.uint(uint64(f.Code)) }
func (f *Extended) decode(d *dec) { f.Offset = d.uint(); f.Attempt = d.uint(); f.Code = d.codeOrOK() }

// OpenReceive asks for leased deliveries, which stay unsettled after the stream ends. The response is Opened, then
// Leased and Deliver frames as soon as there are messages, then Done. With Token it is an OPEN_POLL on the wire.
type OpenReceive struct {
	Queue      string
	Count      uint64 // the most messages to deliver, from 1 to ReceiveMax
	Wait       uint64 // how long to wait for the first one; at most WaitMax
	AckTimeout uint64 // how long the leases last; 0 is the queue's ack timeout, or else 30 s
	Token      uint64 // names the poll in withdrawals; drawn at random for each poll, from 1 to InstanceMax
	// Decompresses, with Token, lets the node deliver compressed bodies as they are stored.
	Decompresses bool
	// Marks, with Token, asks for a Redelivery before each delivery that needs one.
	Marks bool
}

// Type is TypeOpenReceive, TypeOpenPoll or TypeOpenMarkedPoll.
func (f *OpenReceive) Type() Type {
	switch {
	case f == nil || f.Token == 0:
		return TypeOpenReceive
	case f.Marks:
		return TypeOpenMarkedPoll
	}
	return TypeOpenPoll
}

func (f *OpenReceive) encode(e *enc) {
	e.text(f.Queue)
	e.uint(f.Count)
	e.uint(f.Wait)
	e.uint(f.AckTimeout)
	if f.Token != 0 {
		e.uint(f.Token)
		e.bool(f.Decompresses)
	}
}

func (f *OpenReceive) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Count = d.uint()
	f.Wait = d.uint()
	f.AckTimeout = d.uint()
	if f.Token != 0 {
		f.Token, f.Decompresses = d.token(), d.bool()
	}
}

// Leased comes before the deliveries of a receive.
type Leased struct {
	Group uint64 // the queue's uid
}

// Type is TypeLeased.
func (*Leased) Type() Type { return TypeLeased }

func (f *Leased) encode(e *enc) { e.uint(f.Group) }
func (f *Leased) decode(d *dec) { f.Group = d.uint() }

// OpenLeases opens a stream that settles or extends the leased deliveries of the client's identity. After Opened, the
// client sends Settle and Extend frames, and ends its side. The node answers them in order, and then sends Done.
type OpenLeases struct {
	Queue string
	Group uint64 // as in Leased; for another queue of that name, every answer is StaleSettle
}

// Type is TypeOpenLeases.
func (*OpenLeases) Type() Type { return TypeOpenLeases }

func (f *OpenLeases) encode(e *enc) { e.text(f.Queue); e.uint(f.Group) }
func (f *OpenLeases) decode(d *dec) { f.Queue = d.text(QueueMax, "queue name"); f.Group = d.uint() }

// OfPoll names the poll of the next request on a stream of leases. That request is stale if another poll has leased
// the message. OfPoll has no answer.
type OfPoll struct{ Token uint64 }

// Type is TypeOfPoll.
func (*OfPoll) Type() Type { return TypeOfPoll }

func (f *OfPoll) encode(e *enc) { e.uint(f.Token) }
func (f *OfPoll) decode(d *dec) { f.Token = d.token() }
