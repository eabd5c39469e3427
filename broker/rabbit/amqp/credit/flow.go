package credit

import (
	"cmp"
	"slices"
)

// Flow is the credit of one channel. The zero value has no consumers and no prefetch counts.
type Flow struct {
	consumers []*consumer // in order of ID
	lastID    ID
	waiting   []*consumer // those with a delivery that is neither admitted nor refused, in order of arrival
	count     consumerCount
	shared    sharedCount
	timers    timers

	// These belong to the current step.
	conditions Conditions
	actions    []Action
}

// Options describe a consumer.
type Options struct {
	NoAck  bool // no prefetch count applies, and a delivery ends when it is written
	Urgent bool // the queue drops messages for which no consumer has credit
	Costly bool // a message may time out or lose its last attempt while it waits for the client
	Empty  bool // the queue has no backlog
}

// consumer counts the deliveries of one consumer. arrived is ended plus open, and one more while a delivery waits for
// its Admit or its Returned.
type consumer struct {
	Options
	id      ID
	running bool   // between Started and Stopped
	pauses  int    // refusals before their Returned, and waits for memory; it gets credit only at 0
	limit   uint64 // its own prefetch count; 0 is no limit

	allowed    uint64 // the Total of the last Allow; 0 if the next one must not be left out
	arrived    uint64
	open       uint64 // admitted and not ended
	committing uint64 // those of open that a running commit will end
	ended      uint64 // ended or returned

	window     window
	passedOver bool // a full channel has refused its delivery, so it gets the next free place
	hadUrgent  bool // an urgent message has arrived, so the next ones may be urgent too
	kept       bool // Change.Kept of the last delivery
	syncDue    bool // it has a syncTimer
}

// mayDrop reports whether the queue may drop a message that finds no credit, or that returns.
func (c *consumer) mayDrop() bool { return c.Urgent || c.hadUrgent }

// Add adds a consumer. The result is an Allow with its ID and the credit with which it opens. It gets no further
// action before Started.
func (f *Flow) Add(now Conditions, o Options) Action {
	f.conditions = now
	f.lastID++
	c := &consumer{Options: o, id: f.lastID, limit: f.count.next, window: firstWindow(o)}
	f.consumers = append(f.consumers, c)
	first := f.creditOf(c)
	c.allowed = first.Total
	return first
}

// Step applies an event. The actions are valid until the next call.
func (f *Flow) Step(now Conditions, e Event) []Action {
	f.conditions, f.actions = now, f.actions[:0]
	switch e := e.(type) {
	case Change:
		f.change(e)
	case Ended:
		f.end(e.Deliveries)
	case Qos:
		f.setQos(e)
	case QosAnswered:
		f.count.due = f.count.due.Add(e.Waited)
		f.count.latest = f.count.latest.Add(e.Waited)
	case Declared:
		f.count.postpone(now.Now.Add(consumeWait))
	case CountTaken:
		f.takeCount()
	case Idle:
		f.endCountWait()
	case Tick:
		f.tick()
	}
	f.waiting = slices.DeleteFunc(f.waiting, f.decide)
	f.watchShared()
	return f.actions
}

func (f *Flow) indexOf(id ID) (index int, found bool) {
	return slices.BinarySearchFunc(f.consumers, id, func(c *consumer, id ID) int { return cmp.Compare(c.id, id) })
}

// consumer returns a consumer that is not closed.
func (f *Flow) consumer(id ID) *consumer {
	i, _ := f.indexOf(id)
	return f.consumers[i]
}

func (f *Flow) act(kind ActionKind, c *consumer) {
	f.actions = append(f.actions, Action{Kind: kind, Consumer: c.id})
}

// change ignores the events of a consumer that is closed.
func (f *Flow) change(e Change) {
	i, found := f.indexOf(e.Consumer)
	if !found {
		return
	}
	c := f.consumers[i]
	switch e.Kind {
	case Started:
		c.running = true
		f.takeCount()
		if !c.window.burst {
			f.reviewLater(c)
		}
		f.raise(c)
	case PolicyChanged:
		c.Urgent = e.Urgent
		c.window.burst = c.window.burst || c.Urgent
		f.raise(c)
	case Stopped:
		c.running = false
	case Closed:
		c.running = false
		f.consumers = slices.Delete(f.consumers, i, i+1)
	case Arrived:
		c.arrived++
		c.kept = e.Kept
		c.hadUrgent = c.hadUrgent || e.Urgent
		c.window.measure(e.Cost, e.Urgent)
		f.waiting = append(f.waiting, c)
	case Returned:
		c.ended++
		c.pauses--
		f.adapt(c)
	case Delayed:
		f.noteDelay(c, e.Urgent)
	case Committing:
		c.committing++
		f.shared.committing++
		f.raiseAfterSettles(c.id)
	case Starved:
		c.pauses++
	case Stalled:
		f.pause(c)
	case Resumed:
		c.pauses--
		c.allowed = 0
		c.window.cost = e.Cost
		f.startTimer(reserveTimer, c)
		f.raise(c)
	}
}

// decide admits or refuses the delivery of a consumer. It returns false if the delivery goes on waiting. A message
// that may be dropped had room when it was assigned, so a consumer's own count does not refuse it.
func (f *Flow) decide(c *consumer) bool {
	switch {
	case !c.running:
		f.refuse(c)
	case c.NoAck, c.mayDrop() && c.committing == 0 && (!f.shared.full() || (c.kept && f.shared.hadPlace())):
		f.admit(c)
	case c.committing > 0, f.shared.full() && (!f.shared.stuck || f.shared.committing > 0):
		return false
	case f.shared.full():
		f.shared.passOver(c)
		f.refuse(c)
	case f.ownLimit(c) > 0 && c.open >= f.ownLimit(c):
		f.refuse(c)
	default:
		f.admit(c)
	}
	return true
}

func (f *Flow) admit(c *consumer) {
	c.open++
	if !c.NoAck {
		f.takeSharedPlace(c)
	}
	f.raise(c)
	f.act(Admit, c)
}

func (f *Flow) refuse(c *consumer) {
	f.pause(c)
	f.act(Refuse, c)
}

// pause takes back a consumer's credit before a message returns, so that no later message overtakes that one.
func (f *Flow) pause(c *consumer) {
	c.pauses++
	c.allowed = min(c.allowed, c.arrived)
	if c.running {
		f.act(Revoke, c)
	}
}

func (f *Flow) end(deliveries []ID) {
	for _, id := range deliveries {
		c := f.consumer(id)
		c.open--
		if c.committing > 0 {
			c.committing--
			f.shared.committing--
		}
		c.ended++
		if !c.NoAck {
			f.shared.freePlace()
		}
	}
	f.raiseAfterSettles(deliveries...)
}

// raiseAfterSettles gives out the room that some deliveries leave. That of a global count is for all consumers.
func (f *Flow) raiseAfterSettles(deliveries ...ID) {
	if f.shared.limit > 0 {
		f.raiseAll()
		return
	}
	for _, id := range deliveries {
		f.raise(f.consumer(id))
	}
}
