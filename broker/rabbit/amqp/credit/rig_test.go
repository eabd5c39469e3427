package credit

import (
	"time"
)

// channel plays the listener, the queues and the client around a Flow. It keeps its own counts, and checks each action.
type channel struct {
	fatalf       func(format string, args ...any)
	flow         Flow
	now          Conditions
	consumers    []*party
	global       uint64
	idleAsked    bool
	formerGlobal uint64 // before the last basic.qos
}

// party is a consumer and its queue.
type party struct {
	Options
	id                 ID
	credit             uint64 // what the queue was told last
	arrived            uint64
	open, committing   uint64
	undecided, refused bool
	waitsForMemory     int
	kept               bool // its deliveries were assigned before that basic.qos
	stopped            bool
	syncs              int
}

func newChannel(fatalf func(string, ...any)) *channel {
	return &channel{fatalf: fatalf, now: Conditions{Now: time.Unix(1, 0), WindowBytes: WindowBytesMax, Writable: true}}
}

func (p *party) unusedCredit() uint64 { return p.credit - min(p.credit, p.arrived) }

func (p *party) paused() bool { return p.refused || p.waitsForMemory > 0 }

func (ch *channel) consume(o Options) *party {
	first := ch.flow.Add(ch.now, o)
	p := &party{Options: o, id: first.Consumer, credit: first.Total}
	ch.consumers = append(ch.consumers, p)
	ch.change(p, Started)
	return p
}

func (ch *channel) qos(e Qos) {
	ch.formerGlobal = ch.global
	if e.Global {
		ch.global = e.Count
	} else if e.EndsGlobal {
		ch.global = 0
	}
	ch.step(e)
}

func (ch *channel) change(p *party, kind ChangeKind) {
	ch.step(Change{Consumer: p.id, Kind: kind, Cost: SmallCost})
}

func (ch *channel) arrive(p *party, cost int64) {
	p.arrived++
	p.undecided = true
	ch.step(Change{Consumer: p.id, Kind: Arrived, Cost: cost, Kept: p.kept})
}

func (ch *channel) withdraw(p *party) {
	p.refused = false
	ch.change(p, Returned)
}

func (ch *channel) resume(p *party) {
	p.waitsForMemory--
	ch.change(p, Resumed)
}

func (ch *channel) ack(p *party) {
	p.open--
	p.committing = max(p.committing, 1) - 1
	ch.step(Ended{Deliveries: []ID{p.id}})
}

// pass lets time pass while the connection serves no method.
func (ch *channel) pass(d time.Duration) {
	end := ch.now.Now.Add(d)
	for due := ch.flow.Deadline(); !due.IsZero() && !due.After(end); due = ch.flow.Deadline() {
		ch.now.Now = due
		ch.step(Tick{})
		if ch.idleAsked {
			ch.idleAsked = false
			ch.step(Idle{})
		}
		if next := ch.flow.Deadline(); !next.IsZero() && !next.After(due) {
			ch.fatalf("the deadline is %v after a tick at %v", next, due)
		}
	}
	ch.now.Now = end
}

func (ch *channel) unacked() (n uint64) {
	for _, p := range ch.consumers {
		if !p.NoAck {
			n += p.open
		}
	}
	return n
}

func (ch *channel) step(e Event) {
	for _, a := range ch.flow.Step(ch.now, e) {
		if a.Kind == AwaitIdle {
			ch.idleAsked = true
		} else {
			ch.perform(ch.consumers[a.Consumer-1], a)
		}
	}
}

func (ch *channel) perform(p *party, a Action) {
	if p.stopped && a.Kind != Refuse {
		ch.fatalf("a stopped consumer gets %+v", a)
	}
	if (a.Kind == Admit || a.Kind == Refuse) && !p.undecided {
		ch.fatalf("%+v is for no delivery", a)
	}
	limit := ch.flow.Limit(p.id)
	switch a.Kind {
	case Allow:
		stays := p.Urgent && ch.flow.count.pending && a.Total <= p.credit
		p.credit = a.Total
		if p.paused() || (limit > 0 && !stays && p.unusedCredit() > limit+p.committing) || p.unusedCredit() > burstMax {
			ch.fatalf("%+v has too much credit; its limit is %d", p, limit)
		}
	case Revoke:
		p.credit = p.arrived
	case Admit:
		p.undecided = false
		p.open++
		exceeds := func(global uint64) bool { return !p.NoAck && global > 0 && ch.unacked() > global }
		// The credit alone keeps the own count of an urgent consumer.
		if (!p.Urgent && limit > 0 && p.open > limit) || (exceeds(ch.global) && (!p.kept || exceeds(ch.formerGlobal))) {
			ch.fatalf("%+v exceeds its limit of %d, or the global one of %d", p, limit, ch.global)
		}
	case Refuse:
		p.undecided = false
		p.refused = true
		if !p.stopped && (p.unusedCredit() > 0 || ch.hasRoom(p)) {
			ch.fatalf("%+v is refused with credit left, or with room", p)
		}
	case Sync:
		p.syncs++
	case Unreserve, AwaitIdle:
	}
}

// hasRoom reports whether the client would take another delivery of a consumer.
func (ch *channel) hasRoom(p *party) bool {
	if p.NoAck {
		return p.open == 0
	}
	limit := ch.flow.Limit(p.id)
	return (limit == 0 || p.open < limit) && (ch.global == 0 || ch.unacked() < ch.global)
}
