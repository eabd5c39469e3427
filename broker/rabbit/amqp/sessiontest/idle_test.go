//go:build full

package sessiontest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"weida/broker/queue/engine"
	"weida/broker/wire/routing"
)

const (
	// silence is how long no client must have got anything before the observer looks. It exceeds the wait of a basic.qos.
	silence = 300 * time.Millisecond
	// promptly is how long work may stay unfinished after that, in a round without a fault.
	promptly = 2 * time.Second
)

func (s *session) endRound() {
	s.await("the end of the steps", func() bool { return s.scheduled == 0 })
	if s.round.fault > transfer {
		s.awaitNodes()
		s.awaitNotes()
		s.connectObserver()
	}
	for _, ch := range s.channels {
		s.applyWaitingPrefetch(ch)
	}
	s.awaitIdle()
	s.auditOutcomes()
	s.queues = slices.DeleteFunc(s.queues, (*queue).abandoned)
	for _, q := range s.queues {
		s.logf("%s has %d ready messages; %s leads in term %d", q.name, q.ready(), s.Live(q.name).Leader, q.term)
		s.audit(q)
	}
	s.beginRound()
}

func (s *session) beginRound() {
	s.round = round{}
	s.consumers = filter(s.consumers, (*consumer).running)
	for _, k := range s.consumers {
		k.beginRound()
	}
	for _, q := range s.queues {
		q.beginRound()
		q.reordered = q.reordered && len(s.consumersOf(q)) > 1
	}
	if s.stream != nil {
		s.stream.beginRound()
	}
	for _, ch := range s.channels {
		ch.beginRound()
	}
	for _, c := range s.connections {
		c.mayEnd = false
		c.stalled = false
	}
}

// awaitIdle waits until the cluster has done all that it owes to the clients.
func (s *session) awaitIdle() {
	limit := promptly
	if s.round.fault != none {
		limit = patience
	} else if s.stream != nil { // a leader from an earlier round may still keep the name for its last reader
		limit += max(engine.ReaderGrace-time.Since(s.faultBegan), 0)
	}
	for waited := time.Duration(0); ; {
		lines, pause := len(s.history), max(silence, waited/4)
		active := s.runUntil(pause, func() bool { return len(s.history) > lines })
		if active {
			continue
		}
		err := s.unfinished()
		waited += pause
		switch {
		case len(s.events) > 0 || s.scheduled > 0:
		case err == nil:
			return
		case waited > limit:
			s.failf("after %v of silence, %v", waited, err)
		}
	}
}

// unfinished returns what the cluster still has to do, or nil.
func (s *session) unfinished() error {
	for _, ch := range s.channels {
		if len(ch.unconfirmed) > 0 {
			return fmt.Errorf("%s lacks %d confirms", ch.name, len(ch.unconfirmed))
		}
	}
	for i, node := range s.Nodes {
		memory := node.Counters().Memory
		if memory.Incoming.Used > s.uncommittedBytes(i) {
			return fmt.Errorf("n%d holds memory for messages: %+v", i+1, memory)
		}
	}
	if live := s.Live(routing.DelayQueue(delayedExchange)); live.Leader == "" || live.Present() > 0 {
		return fmt.Errorf("the delayed exchange lacks a leader, or keeps messages: %+v", live)
	}
	for _, q := range s.queues {
		if q.abandoned() {
			continue
		}
		if err := s.observe(q); err != nil {
			return err
		}
		if err := errors.Join(q.unfinishedEntry(), s.missingCopy(q), s.unservedConsumer(q)); err != nil {
			return err
		}
	}
	return errors.Join(s.observeDeadLetters(), s.unservedReader())
}

func (q *queue) unfinishedEntry() error {
	for _, e := range q.entries {
		switch {
		case e.place != absent && e.certainly(acked, rejected):
			return fmt.Errorf("%s is %s, although a client has settled it", e, e.place)
		case e.place == held && !e.possibly(open):
			return fmt.Errorf("%s is held, although no client has it", e)
		case e.place == ready && e.expires():
			return fmt.Errorf("%s has not expired", e)
		}
	}
	return nil
}

func (s *session) unservedConsumer(q *queue) error {
	consumers := filter(s.consumersOf(q), (*consumer).running)
	waiting := filter(consumers, func(k *consumer) bool { return k.room() > 0 })
	switch {
	case q.paused || q.ready() == 0 || len(waiting) == 0:
		return nil
	case q.singleActive && (waiting[0] != consumers[0] || (q.reordered && len(waiting) < len(consumers))):
		return nil
	}
	return fmt.Errorf("%s has room, and gets none of the %d ready messages of %s", waiting[0].tag, q.ready(), q.name)
}
