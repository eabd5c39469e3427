package wire

// DeliveryID identifies one delivery of a message.
type DeliveryID struct{ Offset, Attempt, Term uint64 }

// SubscribedMax limits the deliveries of one Subscribed frame.
const SubscribedMax = 2048

// Subscribed precedes the Opened of an OPEN_RESUMABLE or OPEN_POLL, and says that the client may withdraw deliveries.
// A long list of deliveries takes several frames.
type Subscribed struct {
	Resumed bool         // the subscription has kept its open deliveries
	Open    []DeliveryID // those deliveries; the node sends them again only after a Resend
}

// Type is TypeSubscribed.
func (*Subscribed) Type() Type { return TypeSubscribed }

func (f *Subscribed) encode(e *enc) {
	e.bool(f.Resumed)
	e.deliveries(f.Open)
}

func (f *Subscribed) decode(d *dec) { f.Resumed, f.Open = d.bool(), d.deliveries() }

func (e *enc) deliveries(list []DeliveryID) {
	e.uint(uint64(len(list)))
	for _, id := range list {
		e.uint(id.Offset)
		e.uint(id.Attempt)
		e.uint(id.Term)
	}
}

func (d *dec) deliveries() (list []DeliveryID) {
	for n := d.count(SubscribedMax, "deliveries"); n > 0 && d.err == nil; n-- {
		list = append(list, DeliveryID{d.uint(), d.uint(), d.uint()})
	}
	return list
}

// WithdrawCredit takes back a consumer's unused credit. The node ignores any later Credit on the stream.
type WithdrawCredit struct{}

// Type is TypeWithdrawCredit.
func (*WithdrawCredit) Type() Type { return TypeWithdrawCredit }

func (*WithdrawCredit) encode(*enc) {}
func (*WithdrawCredit) decode(*dec) {}

// CreditWithdrawn answers WithdrawCredit. It follows the deliveries that used the credit.
type CreditWithdrawn struct{}

// Type is TypeCreditWithdrawn.
func (*CreditWithdrawn) Type() Type { return TypeCreditWithdrawn }

func (*CreditWithdrawn) encode(*enc) {}
func (*CreditWithdrawn) decode(*dec) {}

// WithdrawPoll is a first frame. It ends the client's poll with that token, and withdraws the leases that the client
// has not seen. The node answers with Opened once that is stored. It is safe to repeat.
type WithdrawPoll struct {
	Queue string
	Token uint64
	Seen  []uint64 // the offsets of the leases that stay; at most ReceiveMax
}

// Type is TypeWithdrawPoll.
func (*WithdrawPoll) Type() Type { return TypeWithdrawPoll }

func (f *WithdrawPoll) encode(e *enc) {
	e.text(f.Queue)
	e.uint(f.Token)
	e.uint(uint64(len(f.Seen)))
	for _, offset := range f.Seen {
		e.uint(offset)
	}
}

func (f *WithdrawPoll) decode(d *dec) {
	f.Queue, f.Token, f.Seen = d.text(QueueMax, "queue name"), d.token(), nil
	for n := d.count(ReceiveMax, "offsets"); n > 0 && d.err == nil; n-- {
		f.Seen = append(f.Seen, d.uint())
	}
}

// count reads the length of a list.
func (d *dec) count(limit uint64, what string) uint64 {
	n := d.uint()
	if n > limit {
		d.fail("too many " + what)
	}
	return n
}

// token reads the token of a poll. It returns 1 after a failure, so that the frame keeps its type.
func (d *dec) token() uint64 {
	token := d.uint()
	if token == 0 {
		d.fail("the token is 0")
	}
	return max(token, 1)
}
