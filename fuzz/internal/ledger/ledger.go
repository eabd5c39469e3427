// Package ledger records what the AMQP clients of a rig have published and received, and judges the deliveries. AMQP
// shows no offsets, attempts or evidence, which package checker needs.
//
// A ledger gives each message a number, which the message carries as its id or as its body. A publisher never sends a
// number twice, so any duplicate is the cluster's. The ledger has the rules that need only the messages' answers and
// deliveries. A workload keeps its own state with each message, and adds the rules that need that state.
package ledger

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"sync"
	"time"

	"weida/internal/lists"
)

// Ledger holds the messages of one workload. T is the workload's own state of a message. The zero value is empty, and
// is safe for concurrent use.
type Ledger[T any] struct {
	Marks Marks // must not change after the first delivery

	mu       sync.Mutex
	messages []*Message[T] // guarded by mu; by number
}

// Marks says which deliveries of a message in one queue must be marked as redelivered.
type Marks int

const (
	// Unchecked is for a workload in which a message may enter a queue more than once.
	Unchecked Marks = iota
	// AllButOne is for several consumers, whose deliveries may be recorded out of order.
	AllButOne
	// AllButFirst is for one consumer at a time.
	AllButFirst
)

// Message is the record of one message. The ledger's lock guards it.
type Message[T any] struct {
	Number     int
	State      T
	Confirmed  bool                  // its publish was confirmed, or its transaction was committed
	RolledBack bool                  // its transaction was never committed
	Deliveries map[string][]Delivery // by queue, in the order of their arrival

	due []string // the queues that must deliver it
}

// Delivery is one arrival of a message at a consumer. Node and At are for the workload's own rules.
type Delivery struct {
	Redelivered bool
	Node        int // the consumer's
	At          time.Duration
}

// Delivered returns the number of the message's deliveries from all queues.
func (m *Message[T]) Delivered() (n int) {
	for _, list := range m.Deliveries {
		n += len(list)
	}
	return n
}

// Add records a message before it is published, and returns its number.
func (l *Ledger[T]) Add(state T) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := &Message[T]{Number: len(l.messages), State: state, Deliveries: make(map[string][]Delivery)}
	l.messages = append(l.messages, m)
	return m.Number
}

// Update calls change with the record of a number that Add has returned.
func (l *Ledger[T]) Update(number int, change func(*Message[T])) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(l.messages[number])
}

// Confirm records that a message is stored, and the queues that must deliver it.
func (l *Ledger[T]) Confirm(number int, queues ...string) {
	l.Update(number, func(m *Message[T]) {
		m.Confirmed = true
		m.due = queues
	})
}

// Find calls use with the record of the number that a broker has sent. It fails if nobody has published that number.
func (l *Ledger[T]) Find(id string, use func(*Message[T]) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	number, err := strconv.Atoi(id)
	if err != nil || number < 0 || number >= len(l.messages) {
		return fmt.Errorf("nobody has sent the message %.20q", id)
	}
	return use(l.messages[number])
}

// Deliver records a delivery from a queue, and then calls the workload's rule. It returns the rule that is broken.
func (l *Ledger[T]) Deliver(queue, id string, d Delivery, rule func(*Message[T]) error) error {
	return l.Find(id, func(m *Message[T]) error {
		earlier := m.Deliveries[queue]
		m.Deliveries[queue] = append(earlier, d)
		if err := rule(m); err != nil || d.Redelivered {
			return err
		}
		unmarked := slices.ContainsFunc(earlier, func(e Delivery) bool { return !e.Redelivered })
		if (l.Marks == AllButOne && unmarked) || (l.Marks == AllButFirst && len(earlier) > 0) {
			return fmt.Errorf("message %d is delivered again, and is not marked as redelivered", m.Number)
		}
		return nil
	})
}

// All yields the records in the order of their numbers. The ledger is locked meanwhile.
func (l *Ledger[T]) All() iter.Seq[*Message[T]] {
	return func(yield func(*Message[T]) bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		slices.Values(l.messages)(yield)
	}
}

// Count returns the number of records that match.
func (l *Ledger[T]) Count(matches func(*Message[T]) bool) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return lists.Count(l.messages, matches)
}

// Totals returns how many messages were sent, and how many of them are confirmed.
func (l *Ledger[T]) Totals() (sent, confirmed int) {
	for m := range l.All() {
		sent++
		if m.Confirmed {
			confirmed++
		}
	}
	return sent, confirmed
}

// Check returns the violations at the end of a run. A message is missing only if the queues are drained.
func (l *Ledger[T]) Check(drained bool) (violations []error) {
	for m := range l.All() {
		if m.RolledBack && m.Delivered() > 0 {
			violations = append(violations, fmt.Errorf("message %d was rolled back, and is delivered", m.Number))
		}
		for _, queue := range m.due {
			if drained && len(m.Deliveries[queue]) == 0 {
				violations = append(violations, fmt.Errorf("confirmed message %d is missing from queue %s", m.Number, queue))
			}
		}
	}
	return violations
}
