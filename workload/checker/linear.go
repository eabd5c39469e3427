package checker

import (
	"fmt"
	"hash/maphash"
	"path/filepath"
	"slices"

	"github.com/anishathalye/porcupine"
)

type opKind uint8

const (
	opCreate opKind = iota
	opDelete
	opPublish
	opDeliver
	opSettle
)

// op is an operation on a queue, with its result.
type op struct {
	kind    opKind
	m       *message
	fate    Fate // Done, or Unknown: it may take effect at any time after its start
	offset  uint64
	term    uint64
	attempt uint64
	verb    Verb
}

func (o op) String() string {
	switch o.kind {
	case opCreate:
		return "create"
	case opDelete:
		return "delete " + string(o.fate)
	case opPublish:
		return fmt.Sprintf("publish %v: %s at %d", o.m, o.fate, o.offset)
	case opDeliver:
		return fmt.Sprintf("deliver %d/%d", o.offset, o.attempt)
	case opSettle:
		return fmt.Sprintf("%s %d/%d: %s", o.verb, o.offset, o.attempt, o.fate)
	}
	return "?"
}

// operations collects a queue's operations while they are few, and checks rule Linear on them with porcupine.
type operations struct {
	*scope
	limit      int // negative if the rule is disabled
	list       []porcupine.Operation
	overflowed bool
	unmodelled bool // the queue had a purge or copies with priorities, which the model lacks
}

// record adds an operation that began at a time. If it is done, it ends now.
func (x *operations) record(began Time, o op) {
	if x.overflowed || x.limit < 0 {
		return
	}
	if len(x.list) == x.limit {
		x.overflowed, x.list = true, nil
		return
	}
	// Every operation has its own client id, because any two may be concurrent.
	p := porcupine.Operation{ClientId: len(x.list), Input: o, Output: o, Call: int64(began), Return: int64(never)}
	if o.fate == Done {
		p.Return = int64(x.now())
	}
	x.list = append(x.list, p)
}

// check searches for a linearization. The model does not cover queues that may have lost data.
func (x *operations) check(o *Options, shown mark) {
	if len(x.list) == 0 || x.unmodelled || x.mayRewind(0) {
		return
	}
	model := linearModel(x.list)
	result, info := porcupine.CheckOperationsVerbose(model, x.list, o.LinearTime)
	if result == porcupine.Unknown {
		x.unchecked("rule %s for %v: not decided within %v", Linear, x.scope, o.LinearTime)
		return
	}
	if x.checked(Linear); result != porcupine.Illegal {
		return
	}
	picture := ""
	if o.Pictures != "" {
		path := filepath.Join(o.Pictures, fmt.Sprintf("linear-%d.html", x.UID))
		picture = "; see " + path
		if err := porcupine.VisualizePath(model, info, path); err != nil {
			picture = fmt.Sprintf("; write diagram: %v", err)
		}
	}
	x.violate(Linear, []mark{shown}, "%v: its %d operations are not linearizable%s", x.scope, len(x.list), picture)
}

// linearState is a queue between two operations. It is immutable.
type linearState struct {
	made, closed bool
	cursor       uint64 // the next first delivery is at or after this offset
	list         []linearMessage
}

type linearMessage struct {
	m       *message
	term    uint64
	attempt uint64
	out     bool
}

func linearModel(ops []porcupine.Operation) porcupine.Model {
	first := linearState{
		made: !slices.ContainsFunc(ops, func(o porcupine.Operation) bool { return o.Input.(op).kind == opCreate }),
	}
	seed := maphash.MakeSeed()
	m := porcupine.NondeterministicModel{
		Init: func() []any { return []any{first} },
		Step: func(state, input, _ any) (next []any) {
			s, o := state.(linearState), input.(op)
			if o.fate == Unknown {
				next = append(next, s)
			}
			if after, ok := s.step(o); ok {
				next = append(next, after)
			}
			return next
		},
		Equal: func(a, b any) bool { return a.(linearState).equal(b.(linearState)) },
		Hash: func(state any) uint64 {
			s := state.(linearState)
			return maphash.Comparable(seed, [2]uint64{s.cursor, uint64(len(s.list))})
		},
		DescribeOperation: func(input, _ any) string { return input.(op).String() },
		DescribeState: func(state any) string {
			s := state.(linearState)
			return fmt.Sprintf("made %v closed %v, %d messages, cursor %d", s.made, s.closed, len(s.list), s.cursor)
		},
	}
	return m.ToModel()
}

func (s linearState) equal(t linearState) bool {
	return s.made == t.made && s.closed == t.closed && s.cursor == t.cursor && slices.Equal(s.list, t.list)
}

// step applies an operation and reports whether its result is legal in this state.
func (s linearState) step(o op) (linearState, bool) {
	switch o.kind {
	case opCreate:
		s.made = true
		return s, !s.closed
	case opDelete:
		ok := s.made && !s.closed
		s.closed = true
		return s, ok
	case opPublish:
		return s.publish(o)
	case opDeliver, opSettle:
		return s.consume(o)
	}
	return s, false
}

func (s linearState) publish(o op) (linearState, bool) {
	at := uint64(len(s.list))
	if o.m.deduplicated() {
		if i := slices.IndexFunc(s.list, func(x linearMessage) bool { return x.m == o.m }); i >= 0 {
			return s, o.fate == Unknown || o.offset == uint64(i)
		}
	}
	if !s.made || s.closed || o.fate == Done && o.offset != at {
		return s, false
	}
	s.list = append(slices.Clip(s.list), linearMessage{m: o.m, term: o.term})
	return s, true
}

func (s linearState) consume(o op) (linearState, bool) {
	if o.offset >= uint64(len(s.list)) {
		return s, false
	}
	x := s.list[o.offset]
	s.list = slices.Clone(s.list)
	inOrder := o.attempt == 1 && !o.m.delayed
	switch {
	case x.out || x.m != o.m:
		return s, false
	case o.kind == opSettle:
		s.list[o.offset].out = o.verb != Release
		return s, x.attempt == o.attempt
	case (inOrder && o.offset < s.cursor) || x.attempt >= o.attempt:
		return s, false
	}
	if inOrder {
		s.cursor = o.offset + 1
	}
	s.list[o.offset].attempt = o.attempt
	return s, true
}
