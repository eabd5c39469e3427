package engine

import (
	"slices"
	"strconv"
	"strings"

	"weida/broker/api/capacity"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/traffic"
)

// This file has what a queue knows of its moves, and what package mover needs of a queue.

// MoveDue reports whether a move is under way or dead messages wait for one, and no backup holds them.
func (q *Queue) MoveDue() bool { return read(q, moveDue) }

func moveDue(s *queue.State) bool { return (s.Moving() != 0 || s.CanMove()) && !s.MovesHeld() }

// announceMove tells the node that the queue needs a mover. Only the shard changes the state, so it takes no lock.
func (m *Machine) announceMove() {
	if q := m.q; m.leading && moveDue(q.state) && q.o.MoveDue != nil {
		q.o.MoveDue(q)
	}
}

// MoveTrouble says why messages cannot be moved, or returns "".
func (q *Queue) MoveTrouble() string {
	var due, lacks bool
	q.Read(func(s *queue.State) { due, lacks = moveDue(s), s.LacksDeadLetterQueue() })
	switch why := q.moveTrouble.Load(); {
	case due && why != nil:
		return *why
	case lacks:
		return "the policy no longer has a dead-letter queue; name one, take the messages out with `weida move`, or " +
			"purge this queue"
	}
	return ""
}

// Drops counts the messages that the queue's maximum length has dropped.
func (q *Queue) Drops() capacity.Drops {
	drops := capacity.Drops{Term: uint64(q.Leadership().Term)}
	q.Read(func(s *queue.State) { drops.Deleted, drops.All = s.Counts().Dropped, s.Overflowed() })
	return drops
}

// BodyBytes returns the size of the present messages without their headers. It looks at all of them.
func (q *Queue) BodyBytes() uint64 { return q.View().BodyBytes() }

// keptOrphans bounds the ids that EndOrphanedMovers keeps, because each takes the place of a producer.
const keptOrphans = 256

// EndOrphanedMovers returns the commands that end the producer ids with which deleted queues moved messages to this
// one. The ids leave tombstones, so a mover that has not noticed the deletion stores nothing twice.
//
// The newest ids stay while their messages are here. A running backup needs them to notice that it has missed a move.
func (q *Queue) EndOrphanedMovers(registry func(func(*control.State))) (commands []queue.Command) {
	producers := read(q, (*queue.State).ListProducers)
	kept := 0
	for _, p := range slices.Backward(producers) {
		if !queue.IsMover(p.ID) {
			continue
		}
		source, err := strconv.ParseUint(p.ID[strings.LastIndexByte(p.ID, '/')+1:], 10, 64)
		if err != nil {
			continue
		}
		registry(func(s *control.State) {
			switch _, found := s.QueueOf(source); {
			case found || s.Version() < source:
			case p.Messages > 0 && kept < keptOrphans:
				kept++
			default:
				commands = append(commands, queue.Command{Kind: queue.EndProducers, Producer: p.ID})
			}
		})
	}
	return commands
}

// SetMoveTrouble records why messages cannot be moved. "" says that they can. It reports whether there was trouble
// before.
func (q *Queue) SetMoveTrouble(why string) (had bool) {
	if why == "" {
		return q.moveTrouble.Swap(nil) != nil
	}
	return q.moveTrouble.Swap(&why) != nil
}

// CountDropped counts n dead letters, or copies of them, that a mover has dropped.
func (q *Queue) CountDropped(why traffic.Cause, n uint64) { q.traffic.Dropped(q.o.Clock.Now(), why, n) }
