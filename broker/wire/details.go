package wire

// OpenPeekDetails is an OpenPeekAll whose response also has a MessageDetails before each Deliver.
type OpenPeekDetails OpenPeek

// Type is TypeOpenPeekDetails.
func (*OpenPeekDetails) Type() Type { return TypeOpenPeekDetails }

func (f *OpenPeekDetails) encode(e *enc) { (*OpenPeek)(f).encode(e) }
func (f *OpenPeekDetails) decode(d *dec) { (*OpenPeek)(f).decode(d) }

// MessageDetails says how long the next message of a peek has waited, and who has it. Its times are in milliseconds.
type MessageDetails struct {
	Offset uint64
	Age    uint64 // since its publish
	Error  string // the last one that a handler has reported; "" if there is none

	Held    bool   // a consumer has it
	HeldFor uint64 // with Held
	// These name the consumer. They are empty if the caller may not know it.
	Subscription, Client, From string
}

// Type is TypeMessageDetails.
func (*MessageDetails) Type() Type { return TypeMessageDetails }

func (f *MessageDetails) encode(e *enc) {
	e.uint(f.Offset)
	e.uint(f.Age)
	e.text(f.Error)
	e.bool(f.Held)
	e.uint(f.HeldFor)
	e.text(f.Subscription)
	e.text(f.Client)
	e.text(f.From)
}

func (f *MessageDetails) decode(d *dec) {
	f.Offset, f.Age, f.Error = d.uint(), d.uint(), d.text(SettleErrorMax, "error")
	f.Held, f.HeldFor = d.bool(), d.uint()
	f.Subscription, f.Client = d.text(IDMax, "subscription id"), d.text(QueueMax, "client name")
	f.From = d.text(HostMax, "address")
}
