package main

import (
	"fmt"
	"sync"

	"weida/fuzz/internal/ledger"
)

// group is one message group of groupLoad, and judges what its handlers see. A message can end only after a handler
// has finished it, so the rules hold however late a delivery arrives. They concern only confirmed messages: another may
// be stored late.
type group struct {
	groupID
	ledger ledger.Ledger[groupState]
	burst  sync.Mutex // no handler of the group finishes while its publisher holds the lock
}

type groupID struct{ queue, name string }

// groupState says whether a handler has finished a message. It does that before it sends its ack.
type groupState struct{ finished bool }

type groupMessage = ledger.Message[groupState]

func unfinished(m *groupMessage) bool { return m.Confirmed && !m.State.finished }

// confirm returns the rule that is broken, if a handler has started before the confirm arrived.
func (g *group) confirm(number int) error {
	g.ledger.Confirm(number)
	return g.checkCap(number)
}

// see is called when a handler starts. It returns the message's number, or -1, and the rule that is broken.
func (g *group) see(body string) (int, error) {
	number := -1
	err := g.ledger.Deliver(g.queue, body, ledger.Delivery{}, func(m *groupMessage) error {
		number = m.Number
		return nil
	})
	if err != nil {
		return number, err
	}
	for m := range g.ledger.All() {
		if groupQueues[g.queue] == 1 && m.Number < number && unfinished(m) {
			return number, fmt.Errorf("order: message %d is delivered before message %d is finished", number, m.Number)
		}
	}
	return number, g.checkCap(number)
}

func (g *group) checkCap(number int) error {
	concurrency := groupQueues[g.queue]
	open := g.ledger.Count(func(m *groupMessage) bool { return unfinished(m) && m.Delivered() > 0 })
	if open > concurrency {
		return fmt.Errorf("cap: with message %d, %d are begun and not finished; %d are allowed", number, open, concurrency)
	}
	return nil
}

// finish is called before a handler sends its ack.
func (g *group) finish(number int) {
	g.burst.Lock()
	defer g.burst.Unlock()
	g.ledger.Update(number, func(m *groupMessage) { m.State.finished = true })
}
