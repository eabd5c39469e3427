package main

import (
	"fmt"
	"sync/atomic"

	"weida/fuzz/internal/ledger"
)

// The fates of the messages of leverLoad.
const (
	fateAck    = "ack"    // a worker acknowledges it
	fateHang   = "hang"   // the first worker that gets it hangs, and the next one acknowledges it
	fateRemove = "remove" // every worker returns it, until the operator removes it
	fateMove   = "move"   // likewise, until the operator moves it
)

// leverLedger accounts for the messages of leverLoad. The body of a message is its number.
type leverLedger struct {
	ledger.Ledger[leverState]
	// While the queue is certainly paused, pausedFrom is one above the number of the first message that was sent during
	// the pause. Otherwise it is 0.
	pausedFrom atomic.Int64
}

type leverState struct {
	group, fate string
	acked       bool
}

type leverMessage = ledger.Message[leverState]

// setPaused is called after the answer to a pause, and with false before a resume is sent.
func (l *leverLedger) setPaused(paused bool) {
	from := 0
	if paused {
		sent, _ := l.Totals()
		from = sent + 1
	}
	l.pausedFrom.Store(int64(from))
}

// see is called when a worker gets a message. It returns what the worker must do, and the rule that is broken.
func (l *leverLedger) see(body string) (fate string, _ error) {
	fate = fateAck
	err := l.Deliver(leverQueue, body, ledger.Delivery{}, func(m *leverMessage) error {
		if m.State.fate != fateHang || m.Delivered() == 1 {
			fate = m.State.fate
		}
		m.State.acked = m.State.acked || fate == fateAck
		if from := int(l.pausedFrom.Load()); from != 0 && m.Number+1 >= from {
			return fmt.Errorf("message %d was sent and delivered during one pause", m.Number)
		}
		return nil
	})
	return fate, err
}

// check judges the end of a run, when the queue is empty. parked has the bodies in the target of the moves, in order.
// purged is the queue's own count.
func (l *leverLedger) check(parked []string, purged uint64) error {
	moved, last := make(map[int]bool), make(map[string]int)
	move := func(m *leverMessage) error {
		switch group := m.State.group; {
		case m.State.fate != fateMove || moved[m.Number]:
			return fmt.Errorf("message %d was moved twice, or was not selected", m.Number)
		case m.Confirmed && m.Number < last[group]:
			return fmt.Errorf("message %d was moved after message %d of its group", m.Number, last[group])
		case m.Confirmed: // another may have been stored late
			last[group] = m.Number
		}
		moved[m.Number] = true
		return nil
	}
	for _, body := range parked {
		if err := l.Find(body, move); err != nil {
			return err
		}
	}
	var least, most uint64
	for m := range l.All() {
		switch fate := m.State.fate; {
		case fate == fateRemove && m.Confirmed:
			least++
			most++
		case fate == fateRemove:
			most++
		case m.Confirmed && !m.State.acked && !moved[m.Number]:
			return fmt.Errorf("the confirmed message %d with the fate %s has vanished", m.Number, fate)
		}
	}
	if purged < least || purged > most {
		return fmt.Errorf("%d messages were removed; from %d to %d were selected", purged, least, most)
	}
	return nil
}
