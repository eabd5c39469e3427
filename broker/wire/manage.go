package wire

// The frames of this file each start a stream of their own, which ends with the answer.

// OpenPeek requests messages without changing the queue. The response is Deliver frames in offset order, then PeekEnd.
type OpenPeek struct {
	Queue string
	From  uint64 // lowest offset to show
	Count uint64 // the most messages to return
}

// Type is TypeOpenPeek.
func (*OpenPeek) Type() Type { return TypeOpenPeek }

func (f *OpenPeek) encode(e *enc) { e.text(f.Queue); e.uint(f.From); e.uint(f.Count) }

func (f *OpenPeek) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.From = d.uint()
	f.Count = d.uint()
}

// OpenPeekAll is an OpenPeek whose response also has MessageInfo frames.
type OpenPeekAll OpenPeek

// Type is TypeOpenPeekAll.
func (*OpenPeekAll) Type() Type { return TypeOpenPeekAll }

func (f *OpenPeekAll) encode(e *enc) { (*OpenPeek)(f).encode(e) }
func (f *OpenPeekAll) decode(d *dec) { (*OpenPeek)(f).decode(d) }

// PeekEnd ends the response to OpenPeek. Next is the offset to continue from. If More is false, the queue had no
// message at or above Next.
type PeekEnd struct {
	Next uint64
	More bool
}

// Type is TypePeekEnd.
func (*PeekEnd) Type() Type { return TypePeekEnd }

func (f *PeekEnd) encode(e *enc) { e.uint(f.Next); e.bool(f.More) }
func (f *PeekEnd) decode(d *dec) { f.Next = d.uint(); f.More = d.bool() }

// Purge removes all messages that are not being delivered. It needs the admin permission for the queue.
type Purge struct{ Queue string }

// Type is TypePurge.
func (*Purge) Type() Type { return TypePurge }

func (f *Purge) encode(e *enc) { e.text(f.Queue) }
func (f *Purge) decode(d *dec) { f.Queue = d.text(QueueMax, "queue name") }

// Purged answers Purge once that is committed, applied and flushed.
type Purged struct {
	Count uint64 // messages removed
	Left  uint64 // messages kept because they are being delivered
}

// Type is TypePurged.
func (*Purged) Type() Type { return TypePurged }

func (f *Purged) encode(e *enc) { e.uint(f.Count); e.uint(f.Left) }
func (f *Purged) decode(d *dec) { f.Count = d.uint(); f.Left = d.uint() }

// Unsubscribe deletes a subscription and returns its unsettled messages to the queue. Done answers it, even if there is
// no such subscription.
type Unsubscribe struct {
	Queue        string
	Subscription string
}

// Type is TypeUnsubscribe.
func (*Unsubscribe) Type() Type { return TypeUnsubscribe }

func (f *Unsubscribe) encode(e *enc) { e.text(f.Queue); e.text(f.Subscription) }

func (f *Unsubscribe) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Subscription = d.text(IDMax, "subscription id")
}

// Retire deletes a producer id and its sequences. Only the identity that first used the id may send it. Done answers
// it, even if there is no such producer.
type Retire struct {
	Queue    string
	Producer string
}

// Type is TypeRetire.
func (*Retire) Type() Type { return TypeRetire }

func (f *Retire) encode(e *enc) { e.text(f.Queue); e.text(f.Producer) }

func (f *Retire) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Producer = d.text(IDMax, "producer id")
}

// Done says that a request is committed, applied and flushed.
type Done struct{}

// Type is TypeDone.
func (*Done) Type() Type { return TypeDone }

func (*Done) encode(*enc) {}
func (*Done) decode(*dec) {}
