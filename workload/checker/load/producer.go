package load

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/workload/checker"
)

const (
	// resendMax is how many messages a producer keeps for resending. A queue deduplicates many more.
	resendMax = 300
	// ResendWindow is the checker.Options.ResendWindow that the producers keep to.
	ResendWindow = 2 * resendMax
	// backlogMax is how many messages a queue may hold before its producers wait for consumers.
	backlogMax = 400
)

// Produce starts a producer for the queues of a slot. id is "" for one without a producer id.
func (g *Generator) Produce(slot *Slot, id string) { g.produce(slot, id, false) }

// ProduceWithKeys starts a producer without an id whose messages have idempotency keys. It resends them as one with an
// id does, and confirmed ones too. The queues must remember their keys for the whole run.
func (g *Generator) ProduceWithKeys(slot *Slot) { g.produce(slot, "", true) }

func (g *Generator) produce(slot *Slot, id string, keyed bool) {
	var p *producer
	g.sessions(slot, func(t turn, q *Queue, rng *rand.Rand) error {
		if q.leaving.Err() != nil {
			return nil
		}
		if p == nil || p.queue != q { // a recreated queue does not know the old one's producers
			p = &producer{Options: &g.Options, queue: q, rng: rng, id: id, keyed: keyed, next: 1}
		}
		s := g.newSession(t, q.leaving, rng, true)
		defer s.close()
		return p.run(s)
	})
}

// producer publishes to one queue, session after session.
type producer struct {
	*Options
	queue *Queue
	rng   *rand.Rand
	id    string
	keyed bool
	next  uint64               // sequence
	delay func() time.Duration // draws the delay of a message without an id or a key; may be nil

	mu   sync.Mutex
	open []*outgoing // guarded by mu; messages that may be resent, by sequence; empty without an id or keys
}

// outgoing is a message with the state of its sends. producer.mu guards the state.
type outgoing struct {
	*Message
	decided bool // it is confirmed or given up, and need not be resent
	busy    bool // a send has no answer
}

// run runs one client.Producer from its opening until every message has a result.
func (p *producer) run(s *session) error {
	c, err := s.dial()
	if err != nil {
		return fmt.Errorf("connect to publish: %w", err)
	}
	o := client.ProducerOptions{Want: p.queue.wants[0], ID: p.id, Patience: s.reconnect()}
	if p.rng.IntN(4) > 0 { // the default is a thousand
		o.Window = 1 + p.rng.IntN(100)
	}
	prod, err := c.Producer(s.working, p.queue.Name, o)
	if err != nil {
		return fmt.Errorf("open a producer: %w", err)
	}
	if p.id != "" && p.SingleNode {
		p.History.Note(&checker.Opened{Queue: p.queue.Queue, Producer: p.id, Next: prod.Next()})
	}
	if err = p.resend(s, prod); err == nil {
		err = p.publish(s, prod)
	}
	if s.working.Err() != nil {
		err = nil // the end of the session has interrupted a send
	}
	s.stopOrCrash()
	_ = prod.Close(s.answering) // every message has its result
	if err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	return nil
}

// publish sends a random number of new messages.
func (p *producer) publish(s *session, prod *client.Producer) error {
	p.next = max(p.next, prod.Next()) // an abandoned message may still arrive, so its sequence is not reused
	stream := fmt.Sprint(p.History.Ref())
	for left := p.rng.IntN(600); left > 0 && s.working.Err() == nil; left-- {
		if p.Pace > 0 {
			wait.Sleep(s.working, p.Pace/2+randomTime(p.rng, p.Pace))
		} else if p.rng.IntN(20) == 0 {
			wait.Sleep(s.working, randomTime(p.rng, 10*time.Millisecond))
		}
		if p.backlog() > backlogMax || !p.canSend() || !p.queue.takes() {
			wait.Sleep(s.working, randomTime(p.rng, 5*time.Millisecond))
			continue
		}
		if err := p.send(s, prod, p.newMessage(stream, !s.spans)); err != nil {
			return err
		}
	}
	return nil
}

func (p *producer) backlog() (n int) {
	p.History.WithChecker(func(c *checker.Checker) { n = c.Backlog(p.queue.UID) })
	return n
}

// canSend reports whether the resend list has space. It drops old messages that are confirmed, and the oldest
// unconfirmed one if the list is full.
func (p *producer) canSend() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.open) > resendMax/2 && p.open[0].decided && !p.open[0].busy {
		p.open = p.open[1:]
	}
	fits := len(p.open) < resendMax
	if !fits && !p.open[0].busy {
		p.open = p.open[1:]
	}
	return fits
}

// newMessage makes the next message. With a producer id or keys, it also adds it to the resend list.
func (p *producer) newMessage(stream string, gapless bool) *outgoing {
	want := p.queue.wants[p.rng.IntN(len(p.queue.wants))]
	o := new(outgoing)
	switch {
	case p.id != "":
		o.Message = p.message(p.next, 0, want)
		p.next++
	case p.keyed:
		o.Message = p.message(0, UniqueLength, want)
		o.Key = fmt.Sprint("key-", o.number)
		o.Stream = o.Key // the client resends it by itself, so it may be stored after later ones
	default:
		o.Message = p.message(0, UniqueLength, want)
		o.Stream, o.Gapless = stream, gapless
		if p.delay != nil {
			o.Delay = p.delay()
		}
		return o
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open = append(p.open, o)
	return o
}

// message makes a message with a body of at least lengthMin bytes.
func (p *producer) message(seq uint64, lengthMin int, want wire.Want) *Message {
	if p.queue.compressible && p.rng.IntN(2) == 0 {
		length := CompressibleLength(p.rng.IntN(4000))
		return NewMessage(p.History, p.queue.Queue, p.id, seq, length, want).Compressible()
	}
	return NewMessage(p.History, p.queue.Queue, p.id, seq, max(randomLength(p.rng), lengthMin), want)
}

// randomLength is mostly small, sometimes zero, and sometimes too large for a frame.
func randomLength(rng *rand.Rand) int {
	switch v := rng.IntN(400); {
	case v < 1:
		return 960<<10 + rng.IntN(256<<10) // the largest medium bodies, and bodies with a file of their own
	case v < 4:
		return 64<<10 + rng.IntN(136<<10)
	case v < 8:
		return rng.IntN(64 << 10)
	case v < 16:
		return rng.IntN(16 << 10)
	case v < 24:
		return 0
	}
	return rng.IntN(800)
}

// send hands one message to the client.
func (p *producer) send(s *session, prod *client.Producer, o *outgoing) error {
	if !p.SingleNode {
		o.Within = time.Second // a missing replica then gives the outcome below request
	}
	p.mu.Lock()
	o.busy = true
	p.mu.Unlock()
	return o.Send(s.working, prod, func(r client.Result) {
		p.mu.Lock()
		defer p.mu.Unlock()
		o.busy = false
		o.decided = o.decided || r.Committed || r.Err != nil && r.Err.Code == wire.SequenceRetired
		if !p.SingleNode && !p.keyed && (o.decided || r.Outcome == client.OK) {
			p.open = slices.DeleteFunc(p.open, func(x *outgoing) bool { return x == o })
		}
	})
}

// resend sends again what earlier sessions left open.
func (p *producer) resend(s *session, prod *client.Producer) error {
	for _, o := range p.chooseResends() {
		err := p.send(s, prod, o)
		if code := CodeOf(err); err != nil && code != wire.SequenceRetired && code != wire.BadSequence {
			return err
		}
	}
	return nil
}

// chooseResends returns the messages from the first undecided one on, and a few confirmed ones before it that the queue
// must deduplicate. Sometimes it gives up all but the last few instead, and later sequences retire the others.
func (p *producer) chooseResends() []*outgoing {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := 0
	for first < len(p.open) && p.open[first].decided {
		first++
	}
	first -= min(first, p.rng.IntN(4))
	switch p.rng.IntN(8) {
	case 0:
		first = len(p.open)
	case 1, 2:
		first = len(p.open) - min(len(p.open), p.rng.IntN(20))
	}
	for _, o := range p.open[:first] {
		o.decided = true
	}
	list := slices.Clone(p.open[first:])
	if !p.SingleNode {
		p.open = p.open[first:]
	}
	return list
}
