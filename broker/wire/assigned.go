package wire

// A queue with a maximum length or a short time to live may drop a message that returns to it. With these frames, a
// stream that began with OPEN_PACED gets the messages that are assigned to it, and need not withdraw them.

// Cancel takes back the unused credit, and ends the subscription's time as a consumer. The node sends the assigned
// messages, and then Drained. A stream may have one Cancel, before its WithdrawCredit.
type Cancel struct{}

// Type is TypeCancel.
func (*Cancel) Type() Type { return TypeCancel }

func (*Cancel) encode(*enc) {}
func (*Cancel) decode(*dec) {}

// Finish is Cancel for a subscription that goes on counting as a consumer, so that no successor begins beside it.
type Finish struct{}

// Type is TypeFinish.
func (*Finish) Type() Type { return TypeFinish }

func (*Finish) encode(*enc) {}
func (*Finish) decode(*dec) {}

// Resend asks for open deliveries of a Subscribed that the client has not seen. They count against the credit again, so
// the client subtracts their number from Opened.Delivered.
type Resend struct{ Open []DeliveryID }

// Type is TypeResend.
func (*Resend) Type() Type { return TypeResend }

func (f *Resend) encode(e *enc) { e.deliveries(f.Open) }
func (f *Resend) decode(d *dec) { f.Open = d.deliveries() }
