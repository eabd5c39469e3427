package wire

// A node sends the frames of this file only on a stream that began with OPEN_NOTIFIED.

// Policy tells a consumer the parts of the queue's delivery policy that concern it. It comes before the first delivery
// that it applies to. Until the first one, all are 0.
type Policy struct {
	MaxAttempts uint64
	AckTimeout  uint64 // milliseconds
	Backoff     uint64 // milliseconds after the first failed attempt
}

// Type is TypePolicy.
func (*Policy) Type() Type { return TypePolicy }

func (f *Policy) encode(e *enc) { e.uint(f.MaxAttempts); e.uint(f.AckTimeout); e.uint(f.Backoff) }
func (f *Policy) decode(d *dec) {
	f.MaxAttempts = d.uint()
	f.AckTimeout = d.uint()
	f.Backoff = d.uint()
}

// TimedOut says that a delivery has passed its deadline, so its settle would be stale.
type TimedOut struct{ Offset, Attempt uint64 }

// Type is TypeTimedOut.
func (*TimedOut) Type() Type { return TypeTimedOut }

func (f *TimedOut) encode(e *enc) { e.uint(f.Offset); e.uint(f.Attempt) }
func (f *TimedOut) decode(d *dec) { f.Offset = d.uint(); f.Attempt = d.uint() }
