package main

import (
	"fmt"
	"strconv"
	"sync"

	"weida/internal/lists"
)

// groupLedger judges what the handlers of groupLoad see. A message can end only after a handler has finished it, so
// the rules hold however late a delivery arrives. They concern only confirmed messages: another may be stored late.
type groupLedger struct {
	mu     sync.Mutex
	groups map[groupID][]groupMessage // guarded by mu; by number
}

type groupID struct{ queue, name string }

type groupMessage struct{ confirmed, seen, finished bool }

// add returns the number of a new message.
func (l *groupLedger) add(id groupID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.groups == nil {
		l.groups = make(map[groupID][]groupMessage)
	}
	l.groups[id] = append(l.groups[id], groupMessage{})
	return len(l.groups[id]) - 1
}

// confirm returns the rule that is broken, if a handler has started before the confirm arrived.
func (l *groupLedger) confirm(id groupID, number int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groups[id][number].confirmed = true
	return l.checkCapLocked(id, number)
}

// see is called when a handler starts. It returns the message's number, or -1, and the rule that is broken.
func (l *groupLedger) see(id groupID, body string) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.groups[id]
	number, err := strconv.Atoi(body)
	if err != nil || number < 0 || number >= len(list) {
		return -1, fmt.Errorf("nobody has sent the message %.20q", body)
	}
	list[number].seen = true
	for i, m := range list[:number] {
		if groupQueues[id.queue] == 1 && m.confirmed && !m.finished {
			return number, fmt.Errorf("order: message %d is delivered before message %d is finished", number, i)
		}
	}
	return number, l.checkCapLocked(id, number)
}

func (l *groupLedger) checkCapLocked(id groupID, number int) error {
	concurrency := groupQueues[id.queue]
	open := lists.Count(l.groups[id], func(m groupMessage) bool { return m.confirmed && m.seen && !m.finished })
	if open > concurrency {
		return fmt.Errorf("cap: with message %d, %d are begun and not finished; %d are allowed", number, open, concurrency)
	}
	return nil
}

// finish is called before a handler sends its ack.
func (l *groupLedger) finish(id groupID, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if number >= 0 {
		l.groups[id][number].finished = true
	}
}

// count returns how many messages are confirmed, and how many of those are not finished.
func (l *groupLedger) count() (confirmed, unfinished int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, list := range l.groups {
		for _, m := range list {
			if m.confirmed {
				confirmed++
			}
			if m.confirmed && !m.finished {
				unfinished++
			}
		}
	}
	return confirmed, unfinished
}
