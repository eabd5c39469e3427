package main

import (
	"fmt"
	"strconv"
	"sync"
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
	mu       sync.Mutex
	messages []leverMessage // guarded by mu
	// pausedFrom is guarded by mu. While the queue is certainly paused, it is one above the number of the first message
	// that was sent during the pause. Otherwise it is 0.
	pausedFrom int
}

type leverMessage struct {
	group, fate            string
	confirmed, seen, acked bool
}

// add returns the number of a new message.
func (l *leverLedger) add(group, fate string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages = append(l.messages, leverMessage{group: group, fate: fate})
	return len(l.messages) - 1
}

func (l *leverLedger) confirm(number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages[number].confirmed = true
}

// setPaused is called after the answer to a pause, and with false before a resume is sent.
func (l *leverLedger) setPaused(paused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pausedFrom = 0; paused {
		l.pausedFrom = len(l.messages) + 1
	}
}

func (l *leverLedger) numberLocked(body string) (int, error) {
	number, err := strconv.Atoi(body)
	if err != nil || number < 0 || number >= len(l.messages) {
		return 0, fmt.Errorf("nobody has sent the message %.20q", body)
	}
	return number, nil
}

// see is called when a worker gets a message. It returns what the worker must do, and the rule that is broken.
func (l *leverLedger) see(body string) (fate string, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	number, err := l.numberLocked(body)
	if err != nil {
		return fateAck, err
	}
	m := &l.messages[number]
	if fate = m.fate; fate == fateHang && m.seen {
		fate = fateAck
	}
	m.seen, m.acked = true, m.acked || fate == fateAck
	if l.pausedFrom != 0 && number+1 >= l.pausedFrom {
		err = fmt.Errorf("message %d was sent and delivered during one pause", number)
	}
	return fate, err
}

// check judges the end of a run, when the queue is empty. parked has the bodies in the target of the moves, in order.
// purged is the queue's own count.
func (l *leverLedger) check(parked []string, purged uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	moved, last := make(map[int]bool), make(map[string]int)
	for _, body := range parked {
		number, err := l.numberLocked(body)
		if err != nil {
			return err
		}
		switch m := l.messages[number]; {
		case m.fate != fateMove || moved[number]:
			return fmt.Errorf("message %d was moved twice, or was not selected", number)
		case m.confirmed && number < last[m.group]:
			return fmt.Errorf("message %d was moved after message %d of its group", number, last[m.group])
		case m.confirmed: // another may have been stored late
			last[m.group] = number
		}
		moved[number] = true
	}
	var least, most uint64
	for number, m := range l.messages {
		switch {
		case m.fate == fateRemove && m.confirmed:
			least++
			most++
		case m.fate == fateRemove:
			most++
		case m.confirmed && !m.acked && !moved[number]:
			return fmt.Errorf("the confirmed message %d with the fate %s has vanished", number, m.fate)
		}
	}
	if purged < least || purged > most {
		return fmt.Errorf("%d messages were removed; from %d to %d were selected", purged, least, most)
	}
	return nil
}
