package wire

// The frames of this file need a stream that began with OPEN_RESUMABLE.

// PullSubscription, as the subscription of an OPEN_RESUMABLE, asks for an ephemeral one that only takes single
// messages. It does not count as a consumer of its queue.
const PullSubscription = "~pull"

// Drain takes back a consumer's unused credit. Unlike after WithdrawCredit, a later Credit counts, even a lower one.
type Drain struct{}

// Type is TypeDrain.
func (*Drain) Type() Type { return TypeDrain }

func (*Drain) encode(*enc) {}
func (*Drain) decode(*dec) {}

// Drained answers Drain. It follows the deliveries that used the credit.
type Drained struct {
	Ready uint64 // the messages that were ready in the queue then
}

// Type is TypeDrained.
func (*Drained) Type() Type { return TypeDrained }

func (f *Drained) encode(e *enc) { e.uint(f.Ready) }
func (f *Drained) decode(d *dec) { f.Ready = d.uint() }

// Redelivery precedes the first attempt of a message that a consumer has seen and returned; see Settle.Seen.
type Redelivery struct{ Offset uint64 }

// Type is TypeRedelivery.
func (*Redelivery) Type() Type { return TypeRedelivery }

func (f *Redelivery) encode(e *enc) { e.uint(f.Offset) }
func (f *Redelivery) decode(d *dec) { f.Offset = d.uint() }
