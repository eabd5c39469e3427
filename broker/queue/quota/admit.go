package quota

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// Origin says what a node knows of the cause of a publish. A worker that cannot publish takes no further messages, so
// it could keep a full quota from draining. It therefore has a reserve beyond the limit.
type Origin uint8

// The origins. Both kinds of worker must have the permission to consume a queue of the quota that is being worked on.
const (
	FromProducer Origin = iota // it is new work, and has no reserve
	FromClient                 // its client may be a worker; it has half of the reserve
	FromDelivery               // a delivery has caused it; it has the whole reserve, and what consumers have
	FromQueue                  // it is moved, as a dead letter is; its copies may double the use
)

// Publisher describes who sends a message. A ledger asks only at the limit, and holds its lock meanwhile.
type Publisher interface {
	Origin() Origin
	MayConsume(queue string) bool
}

// Message is one message for one queue.
type Message struct {
	UID   uint64
	Queue string
	Bytes int64 // see Cost
	From  Publisher
	Waits bool // it is held instead of refused
	// DebtMax lets a quota without room take the message while it has less debt than that.
	DebtMax int64
}

// Cost returns what a message with n bytes of headers and body counts.
func Cost(n int64) int64 { return n + queue.MessageCost }

// Charge is an admitted message that is not stored yet. The zero value is one that no quota covers.
type Charge struct {
	accounts []*account
	bytes    int64
}

// IsZero reports whether the charge needs no Release.
func (c Charge) IsZero() bool { return len(c.accounts) == 0 }

// Release must be called once, when the message is stored or has failed.
func (c Charge) Release() {
	for _, a := range c.accounts {
		a.released.Add(c.bytes)
	}
}

// Admit charges a message to the quotas of its queue, or refuses it.
func (l *Ledger) Admit(m Message) (Charge, *wire.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.recordLocked(m.UID, m.Queue)
	if a := l.refuserLocked(&m, r); a != nil {
		a.refused++
		return Charge{}, a.refusal(&m)
	}
	return l.chargeLocked(&m, r), nil
}

// Shortage describes a quota that does not take a message.
type Shortage struct {
	Quota    string
	Spec     control.QuotaSpec
	Refusal  *wire.Error
	ByWorker bool // the publisher may consume a queue of the quota that is being worked on
}

// Check returns why Admit would refuse a message, or nil. It charges and counts nothing.
func (l *Ledger) Check(m Message) *Shortage {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.refuserLocked(&m, l.recordLocked(m.UID, m.Queue)); a != nil {
		return &Shortage{Quota: a.name, Spec: a.spec, Refusal: a.refusal(&m), ByWorker: a.isWorker(m.From)}
	}
	return nil
}

// Charge is Admit that refuses nothing. What has no room becomes debt.
func (l *Ledger) Charge(m Message) Charge {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.chargeLocked(&m, l.recordLocked(m.UID, m.Queue))
}

// refuserLocked returns the first quota that has no room for a message, or nil.
func (l *Ledger) refuserLocked(m *Message, r *record) *account {
	for _, a := range r.accounts {
		if a.wantsRound() {
			wait.Notify(l.hurry)
		}
		if !a.hasRoom(m, r) && (a.debt >= m.DebtMax || a.exceeds(m)) {
			return a
		}
	}
	return nil
}

func (l *Ledger) chargeLocked(m *Message, r *record) Charge {
	fits := true
	for _, a := range r.accounts {
		fits = fits && a.fits(m)
		if !a.hasRoom(m, r) {
			a.debt += m.Bytes
			a.borrowed += m.Bytes
		}
	}
	if !fits {
		l.watched[r] = true
	}
	switch {
	case fits:
	case r.cutsAsItTakes(m):
		r.lent += r.growth(m)
		return Charge{}
	default:
		r.lent += m.Bytes
	}
	for _, a := range r.accounts {
		if !a.fits(m) {
			a.lent += m.Bytes
		}
		a.charged += m.Bytes
	}
	return Charge{r.accounts, m.Bytes}
}

func (a *account) refusal(m *Message) *wire.Error {
	if a.exceeds(m) {
		return &wire.Error{Code: wire.TooLarge, Detail: fmt.Sprintf(
			"It counts %d bytes, and the whole quota %.80q has %d", m.Bytes, a.name, a.limit)}
	}
	return &wire.Error{Code: wire.QueueFull, Detail: fmt.Sprintf(
		fullFormat+"its queues hold %d bytes of %d", a.name, a.use(), a.limit)}
}

// fullFormat begins the detail of a refusal by a full quota.
const fullFormat = "The quota %.80q is full: "

// HasRefused reports whether the detail of a refusal, from any node, says that the quota of a name is full.
func HasRefused(name, detail string) bool {
	return strings.HasPrefix(detail, fmt.Sprintf(fullFormat, name))
}

// secondLookInterval is the least time between two refreshes for one publisher.
const secondLookInterval = time.Second

// SecondLook lets a publisher refresh the ledger before a refusal. Its room or its deliveries may be newer than the
// last round. The zero value is ready.
type SecondLook struct{ last time.Time }

// Due reports whether the ledger would refuse a copy of a message, and the publisher may refresh it now.
func (s *SecondLook) Due(l *Ledger, copies ...Message) bool {
	refused := func(m Message) bool { return l.Check(m) != nil }
	return time.Since(s.last) >= secondLookInterval && slices.ContainsFunc(copies, refused)
}

// Take refreshes the ledger.
func (s *SecondLook) Take(ctx context.Context, l *Ledger) {
	l.Refresh(ctx)
	s.last = time.Now()
}
