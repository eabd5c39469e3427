package wire

import "math"

// OpenProducer is the first frame of a stream that publishes to one queue. With Compresses it is an
// OPEN_COMPRESSING on the wire, otherwise with Group an OPEN_BOUND, and otherwise with Instance an OPEN_INSTANCE.
type OpenProducer struct {
	Queue    string
	Producer string // if empty, sequences are local to the stream and the queue does not remember them
	Want     Want   // the default for the stream's messages; the open fails if the queue cannot offer it
	// Instance tells apart the users of one producer id. A producer draws it at random, from 1 to InstanceMax, and
	// names it on each of its streams. Without a producer id, it may be 0, and must be 0 unless Compresses is set.
	Instance uint64
	// Resume is 0 on an instance's first stream, which takes the id over. On later streams it is above every sequence
	// that the instance has sent, and at least the first stream's Opened.Next. Without a producer id, it counts the
	// instance's earlier streams.
	Resume uint64
	// Group, if not 0, is the queue's uid. Another queue of that name is refused.
	Group uint64
	// Compresses says that the client compresses bodies itself. The node may then send Compression.
	Compresses bool
}

// InstanceMax bounds OpenProducer.Instance.
const InstanceMax = 1<<62 - 1

// SharedInstance is the instance of producers that use one id at the same time. They do not
// fence each other.
const SharedInstance = InstanceMax

// Type is TypeOpenProducer, TypeOpenInstance, TypeOpenBound or TypeOpenCompressing.
func (f *OpenProducer) Type() Type {
	if f != nil && f.Compresses {
		return TypeOpenCompressing
	}
	if f != nil && f.Group != 0 {
		return TypeOpenBound
	}
	if f != nil && f.Instance != 0 {
		return TypeOpenInstance
	}
	return TypeOpenProducer
}

func (f *OpenProducer) encode(e *enc) {
	e.text(f.Queue)
	e.text(f.Producer)
	e.evidence(f.Want)
	if f.Instance != 0 || f.Group != 0 || f.Compresses {
		e.uint(f.Instance)
		e.uint(f.Resume)
	}
	if f.Group != 0 || f.Compresses {
		e.uint(f.Group)
	}
}

// decode reads the frame that f.Type names.
func (f *OpenProducer) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Producer = d.text(IDMax, "producer id")
	f.Want = d.evidence(false)
	if f.Group != 0 || f.Compresses {
		f.decodeBound(d)
		return
	}
	if f.Instance == 0 {
		return
	}
	instance := d.uint()
	if f.Resume = d.uint(); instance == 0 || f.Producer == "" {
		d.fail("the instance is 0 or the producer id is empty")
		return
	}
	f.Instance = instance
}

func (f *OpenProducer) decodeBound(d *dec) {
	instance, resume, group := d.uint(), d.uint(), d.uint()
	if instance == 0 && f.Producer != "" || !f.Compresses && (group == 0 || instance != 0 && f.Producer == "") {
		d.fail("the group is 0, or only one of the instance and the producer id is set")
		return
	}
	f.Instance, f.Resume, f.Group = instance, resume, group
}

// OpenConsumer is the first frame of a stream that consumes from one queue. With Withdraws it is an OPEN_RESUMABLE on
// the wire, which implies Notices, or with a Window too an OPEN_PACED. Otherwise with Notices it is an OPEN_NOTIFIED.
type OpenConsumer struct {
	Queue        string
	Subscription string
	Credit       uint64 // absolute delivery limit, counted from the subscription's beginning
	Notices      bool   // the node may also send Policy and TimedOut
	Withdraws    bool   // the node may also send Subscribed
	// Token, with Withdraws, lets the subscription outlive its stream. A consumer draws it at random, from 1 to
	// InstanceMax, and names it on each of its streams. It is 0 for a consumer that will not reconnect.
	Token uint64
	// Decompresses, with Withdraws, lets the node deliver compressed bodies as they are stored.
	Decompresses bool
	// DelaysAccepts, with Withdraws, lets an accept wait a few milliseconds for the queue's next entry. A Credit that does
	// not raise the limit ends that wait.
	DelaysAccepts bool
	// Exclusive, with Withdraws, asks to be the only consumer of the queue.
	Exclusive bool
	// Window, with Withdraws, is the stream's first Fetch.Limit.
	Window uint64
	// Priority, with a Window, makes the queue prefer this consumer to those of a lower one.
	Priority int32
	// Owner, with a Window, names the AMQP connection that a node's own consumer serves. It has at most HostMax bytes.
	Owner string
	// HandsOver, with a Window, lets the next single active consumer begin at this one's WithdrawCredit. Otherwise it
	// waits until this one's deliveries have ended.
	HandsOver bool
	// DelaysLonger, with a Window, extends the wait of DelaysAccepts to a second where that saves a busy disk a flush.
	DelaysLonger bool
}

// The flags of OPEN_RESUMABLE.
const (
	flagDecompresses = 1 << iota
	flagDelaysAccepts
	flagExclusive
	flagHandsOver    // only in OPEN_PACED
	flagDelaysLonger // likewise
)

// Type is TypeOpenConsumer, TypeOpenNotified, TypeOpenResumable or TypeOpenPaced.
func (f *OpenConsumer) Type() Type {
	if f != nil && f.Withdraws && f.Window != 0 {
		return TypeOpenPaced
	}
	if f != nil && f.Withdraws {
		return TypeOpenResumable
	}
	if f != nil && f.Notices {
		return TypeOpenNotified
	}
	return TypeOpenConsumer
}

func (f *OpenConsumer) encode(e *enc) {
	e.text(f.Queue)
	e.text(f.Subscription)
	e.uint(f.Credit)
	if f.Withdraws {
		e.uint(f.Token)
		var flags uint64
		if f.Decompresses {
			flags |= flagDecompresses
		}
		if f.DelaysAccepts {
			flags |= flagDelaysAccepts
		}
		if f.Exclusive {
			flags |= flagExclusive
		}
		if f.HandsOver && f.Window != 0 {
			flags |= flagHandsOver
		}
		if f.DelaysLonger && f.Window != 0 {
			flags |= flagDelaysLonger
		}
		e.uint(flags)
	}
	if f.Type() == TypeOpenPaced {
		e.uint(f.Window)
		e.uint(uint64(uint32(f.Priority)))
		e.text(f.Owner)
	}
}

func (f *OpenConsumer) decode(d *dec) {
	f.Queue = d.text(QueueMax, "queue name")
	f.Subscription = d.text(IDMax, "subscription id")
	f.Credit = d.uint()
	if f.Withdraws {
		f.Token = d.uint()
		flags := d.byte()
		if f.Type() == TypeOpenPaced {
			f.HandsOver, f.DelaysLonger = flags&flagHandsOver != 0, flags&flagDelaysLonger != 0
			flags &^= flagHandsOver | flagDelaysLonger
		}
		if flags&^(flagDecompresses|flagDelaysAccepts|flagExclusive) != 0 {
			d.fail("a flag is unknown")
		}
		f.Decompresses, f.DelaysAccepts = flags&flagDecompresses != 0, flags&flagDelaysAccepts != 0
		f.Exclusive = flags&flagExclusive != 0
	}
	if f.Type() == TypeOpenPaced {
		window, priority := d.uint(), d.uint()
		if f.Owner = d.text(HostMax, "owner"); window == 0 || priority > math.MaxUint32 {
			d.fail("the window is 0, or the priority has more than 32 bits")
			return
		}
		f.Window, f.Priority = window, int32(priority)
	}
}

// Opened answers OpenProducer and OpenConsumer.
type Opened struct {
	Offer        Evidence // the highest persistence and the most replicas that the queue can provide
	MessageMax   uint64   // bytes
	InFlight     uint64   // messages a producer may have unanswered
	InFlightSize uint64   // their bytes
	Delivered    uint64   // deliveries made to the subscription so far; credit is granted from here
	Limit        uint64   // the credit limit in force
	Low          uint64   // of a producer with an id: its lowest sequence that the queue remembers
	Next         uint64   // of a producer with an id: above every sequence that the queue has seen; at least 1
}

// Type is TypeOpened.
func (*Opened) Type() Type { return TypeOpened }

func (f *Opened) encode(e *enc) {
	e.evidence(f.Offer)
	e.uint(f.MessageMax)
	e.uint(f.InFlight)
	e.uint(f.InFlightSize)
	e.uint(f.Delivered)
	e.uint(f.Limit)
	e.uint(f.Low)
	e.uint(f.Next)
}

func (f *Opened) decode(d *dec) {
	f.Offer = d.evidence(false)
	f.MessageMax = d.uint()
	f.InFlight = d.uint()
	f.InFlightSize = d.uint()
	f.Delivered = d.uint()
	f.Limit = d.uint()
	f.Low = d.uint()
	f.Next = d.uint()
}
