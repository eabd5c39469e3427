package wire

// The headers of a message that was published to an exchange.
const (
	HeaderExchange   = "weida-exchange"    // the exchange; the node sets it
	HeaderRoutingKey = "weida-routing-key" // the producer sets it, unless the key is empty
)

// Limits of a message to an exchange.
const (
	// RoutingKeyMax is the longest routing key, in bytes.
	RoutingKeyMax = 255
	// TargetsMax is the most queues that bindings may lead one message to. A bind beyond it is refused, and no message.
	TargetsMax = 16384
	// RoutedBodyMax is the largest body, in bytes. The node that routes a message keeps it in memory.
	RoutedBodyMax = 16 << 20
	// RoutedCopiesMax is the most copies in one Routed frame.
	RoutedCopiesMax = 64
	// CopyDetailMax bounds Copy.Detail, in bytes.
	CopyDetailMax = 512
)

// OpenExchange is the first frame of a stream that publishes to one exchange. The node answers with Opened, and each
// Publish with Refused or Routed.
type OpenExchange struct {
	Exchange string
	Producer string // if empty, the queues do not remember the sequences
	Want     Want   // the default for the stream's messages; if unspecified, each queue's own durability
}

// Type is TypeOpenExchange.
func (*OpenExchange) Type() Type { return TypeOpenExchange }

func (f *OpenExchange) encode(e *enc) {
	e.text(f.Exchange)
	e.text(f.Producer)
	e.evidence(f.Want)
}

func (f *OpenExchange) decode(d *dec) {
	f.Exchange = d.text(QueueMax, "exchange name")
	f.Producer = d.text(IDMax, "producer id")
	f.Want = d.evidence(true)
}

// Routed answers a message to an exchange with the result of each queue that it was routed to.
type Routed struct {
	Seq    uint64
	More   bool // the next frame has further copies of this message
	Copies []Copy
}

// Copy is the result of a routed message in one queue.
type Copy struct {
	Queue string
	// Answer is the frame with which the queue answered: TypeEvidence, TypeBelow, TypeRefused or TypeIndeterminate.
	Answer       Type
	Evidence     Evidence // with TypeEvidence and TypeBelow
	Offset, Term uint64   // if Evidence has a replica
	Repeat       bool     // if Evidence has a replica: the queue has recognized the idempotency key
	Code         Code     // unless Answer is TypeEvidence
	Detail       string   // with Code
}

// Type is TypeRouted.
func (*Routed) Type() Type { return TypeRouted }

func (f *Routed) encode(e *enc) {
	e.uint(f.Seq)
	e.bool(f.More)
	e.uint(uint64(len(f.Copies)))
	for i := range f.Copies {
		f.Copies[i].encode(e)
	}
}

func (f *Routed) decode(d *dec) {
	f.Seq, f.More = d.uint(), d.bool()
	n := d.uint()
	if n == 0 || n > RoutedCopiesMax {
		d.fail("the number of copies is 0 or above its limit")
		return
	}
	f.Copies = make([]Copy, n)
	for i := range f.Copies {
		f.Copies[i].decode(d)
	}
}

func (c *Copy) encode(e *enc) {
	e.text(c.Queue)
	e.uint(uint64(c.Answer))
	e.evidence(c.Evidence)
	if c.Evidence.Replicas > 0 {
		e.uint(c.Offset)
		e.uint(c.Term)
		e.bool(c.Repeat)
	}
	if c.Answer != TypeEvidence {
		e.uint(uint64(c.Code))
		e.text(c.Detail)
	}
}

func (c *Copy) decode(d *dec) {
	c.Queue = d.text(QueueMax, "queue name")
	c.Answer = Type(d.uint())
	if c.Evidence = d.evidence(true); c.Evidence.Replicas > 0 {
		c.Offset, c.Term, c.Repeat = d.uint(), d.uint(), d.bool()
	}
	if c.Answer != TypeEvidence {
		c.Code = d.code()
		c.Detail = d.text(CopyDetailMax, "detail")
	}
	switch {
	case c.Answer == TypeEvidence && !c.Evidence.IsZero():
	case c.Answer == TypeBelow && c.Evidence.Replicas > 0:
	case (c.Answer == TypeRefused || c.Answer == TypeIndeterminate) && c.Evidence.IsZero():
	default:
		d.fail("a copy's answer is unknown, or does not fit its evidence")
	}
}
