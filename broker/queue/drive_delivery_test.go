package queue

import (
	"cmp"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// audit checks the guarantees from commands and effects alone, without the model's rules.
type audit struct {
	now      uint64
	messages []audited // by offset
	byBody   map[Ref]uint64
	// target is the queue that moves go to. It has the offset of the message that each sequence stored, and drops repeats.
	target map[uint64]uint64
}

type audited struct {
	notBefore, expires, attempts uint64
	gone                         bool
	copies                       int // in the target
}

func (a *audit) applied(t *rapid.T, c Command, effects []Effect, withdrawn []uint64) {
	if a.byBody == nil {
		a.byBody, a.target = map[Ref]uint64{}, map[uint64]uint64{}
	}
	a.now = max(a.now, c.Time)
	for _, e := range effects {
		switch e.Kind {
		case Published, Refused:
			if e.Kind == Refused && (e.Reason != TooLong || len(effects) > 1 && effects[1].Ref == c.Body) {
				continue // nothing is stored
			}
			m := audited{notBefore: a.now + c.Delay}
			if c.TTL != 0 && !c.Scheduled { // the model knows when a scheduled one arrives
				m.expires = a.now + c.TTL
			}
			a.messages, a.byBody[c.Body] = append(a.messages, m), uint64(len(a.messages))
		case Settled:
			if c.Verb == Release {
				a.messages[e.Offset].notBefore = a.now + c.Delay
			} else if c.Verb == Withdraw {
				a.messages[e.Offset].attempts--
			}
		case Withdrawn: // the effect names no messages, so the model says which
			for _, offset := range withdrawn {
				a.messages[offset].attempts--
			}
		case Assigned:
			m := &a.messages[e.Offset]
			m.attempts++
			if m.gone || m.copies > 0 || a.now < m.notBefore || m.expires != 0 && a.now >= m.expires || e.Attempt != m.attempts {
				t.Fatalf("at %d, %+v delivers %+v", a.now, e, *m)
			}
		case Freed:
			for i := range e.Count {
				a.freed(t, c, Ref{e.Ref.Term, e.Ref.Seq + i})
			}
		default:
		}
	}
}

func (a *audit) freed(t *rapid.T, c Command, body Ref) {
	offset, stored := a.byBody[body]
	if !stored {
		return
	}
	m := &a.messages[offset]
	if m.gone || m.copies > 1 || m.copies == 1 && c.Kind != EndMove {
		t.Fatalf("%+v frees message %d, %+v", c, offset, *m)
	}
	m.gone = true
}

// store publishes a message of a move to the target.
func (a *audit) store(t *rapid.T, m MovedMessage) {
	offset, repeat := a.target[m.TargetSeq]
	if repeat && offset != m.Offset {
		t.Fatalf("sequence %d names the messages %d and %d", m.TargetSeq, offset, m.Offset)
	}
	if !repeat {
		a.target[m.TargetSeq] = m.Offset
		a.messages[m.Offset].copies++
	}
}

var (
	durations      = rapid.SampledFrom([]uint64{0, 0, 0, 1, 10, 25, 100, 1000})
	lifetimes      = rapid.SampledFrom([]uint64{0, 0, 0, 0, 0, 1, 30, 200, 5000})
	clientIdentity = rapid.SampledFrom([][32]byte{{1}, {2}})
)

func drawOptions(t *rapid.T, c Command) Command {
	c.Delay, c.TTL = durations.Draw(t, "delay"), lifetimes.Draw(t, "ttl")
	c.HeaderBytes = min(uint32(c.Length), rapid.SampledFrom([]uint32{0, 0, 7, 290}).Draw(t, "headers"))
	if c.PayloadDigest = [16]byte{}; c.Large != nil && c.HeaderBytes > 0 {
		c.PayloadDigest[0] = rapid.ByteRange(0, 2).Draw(t, "payload")
	}
	if c.Codec = 0; c.Length > int64(c.HeaderBytes) {
		c.Codec = rapid.SampledFrom([]Codec{0, 0, 1, 2}).Draw(t, "codec")
	}
	if c.Large != nil {
		c.Large = &Large{Length: c.Length >> c.Codec, Digest: c.Large.Digest}
	}
	c.TrustedOrigin = rapid.Bool().Draw(t, "trusted")
	c.Routed = rapid.Bool().Draw(t, "routed")
	c.Age = rapid.SampledFrom([]uint64{20, 100, 4990, 1 << 40, 0}).Draw(t, "age")
	if c.Dead, c.Attempt = 0, 0; c.Delay|c.TTL == 0 && rapid.IntRange(0, 5).Draw(t, "dead") == 5 {
		c.Dead, c.Attempt = DeadReason(rapid.IntRange(1, 3).Draw(t, "reason")), 2
	}
	return c
}

// tick moves the time a little, far, to the next deadline or just before it, and backwards.
func (b *both) tick(t *rapid.T) {
	now := b.s.Time()
	next, _ := b.s.NextDeadline()
	time := rapid.SampledFrom([]uint64{
		next, next, max(next, 1) - 1, now + 1, now + 12, now + 150, now + 40_000, now, now / 2,
	}).Draw(t, "time")
	b.apply(t, Command{Kind: Tick, Time: time, Wall: rapid.Int64Range(-5, 5).Draw(t, "wall")})
}

func (b *both) setPolicy(t *rapid.T) {
	p := &Policy{
		MaxAttempts:    rapid.Uint64Range(0, 4).Draw(t, "attempts"),
		BackoffInitial: durations.Draw(t, "initial"), BackoffMax: durations.Draw(t, "max"),
		AckTimeout: rapid.SampledFrom([]uint64{10, 0, 100}).Draw(t, "timeout"), TTL: lifetimes.Draw(t, "ttl"),
		DeadLetter:           rapid.IntRange(0, 3).Draw(t, "dead letter") < 3,
		SingleActiveConsumer: rapid.IntRange(0, 4).Draw(t, "single") == 4,
	}
	if rapid.IntRange(0, 3).Draw(t, "retries") == 3 {
		p.BackoffInitial = 0
		p.FailedRetryDelay = durations.Draw(t, "failed")
		p.ReturnedRetryDelay = durations.Draw(t, "returned")
		p.MaxRetryDelay = durations.Draw(t, "longest")
	}
	if b.lengths {
		length, bytes := rapid.IntRange(-1, 4).Draw(t, "length"), rapid.SampledFrom([]int{-1, -1, 0, 320}).Draw(t, "bytes")
		p.MaxLength, p.MaxLengthZero = uint64(max(length, 0)), length == 0
		p.MaxLengthBytes, p.MaxLengthBytesZero = uint64(max(bytes, 0)), bytes == 0
		overflow := rapid.IntRange(0, 3).Draw(t, "overflow")
		p.RejectPublish, p.RejectPublishDLX = overflow == 2, overflow < 2
		p.TTLZero = rapid.IntRange(0, 5).Draw(t, "ttl 0") == 5
	}
	b.apply(t, Command{Kind: SetPolicy, Policy: p})
}

// poll leases messages, and usually ends the poll at once.
func (b *both) poll(t *rapid.T) {
	id := rapid.SampledFrom([]string{"~1", "~2", "a"}).Draw(t, "id")
	b.apply(t, Command{
		Kind: Lease, Subscription: id, Session: sessions.Draw(t, "session"), Identity: clientIdentity.Draw(t, "identity"),
		Limit: rapid.Uint64Range(1, 4).Draw(t, "max"), Delay: durations.Draw(t, "timeout"),
	})
	if rapid.IntRange(0, 2).Draw(t, "waits") < 2 {
		b.apply(t, Command{Kind: Unsubscribe, Subscription: id})
	}
}

// settleOpen settles or extends open deliveries and leases, sometimes as another identity or too late.
func (b *both) settleOpen(t *rapid.T) {
	for range rapid.IntRange(1, 4).Draw(t, "n") {
		open := b.m.where(func(msg *modelMessage) bool { return msg.sub != "" })
		if len(open) == 0 {
			return
		}
		c := Command{Kind: Settle, Session: 1, Offset: rapid.SampledFrom(open).Draw(t, "offset")}
		msg := b.m.messages[c.Offset]
		c.Subscription, c.Attempt, c.Term = msg.sub, msg.attempts, msg.body.Term
		c.Verb = rapid.SampledFrom([]Verb{Release, Release, Reject, Extend, Accept}).Draw(t, "verb")
		if c.Verb == Release || c.Verb == Extend {
			c.Delay = durations.Draw(t, "delay")
		}
		if b.m.sub(msg.sub) == nil {
			c.Kind, c.Subscription, c.Identity = SettleLease, "", clientIdentity.Draw(t, "identity")
		}
		if rapid.IntRange(0, 9).Draw(t, "late") == 9 {
			b.tick(t)
		}
		b.apply(t, c)
	}
}

func (b *both) beginMove(t *rapid.T) {
	c := Command{Kind: BeginMove, Seq: rapid.Uint64Range(0, 20).Draw(t, "floor"), Move: &MoveRequest{Target: 7}}
	if rapid.IntRange(0, 2).Draw(t, "redrive") == 2 {
		c.Move.Offsets = rapid.SliceOfN(rapid.Uint64Range(0, b.m.next), 1, 12).Draw(t, "offsets")
		c.Move.Dead = rapid.IntRange(0, 2).Draw(t, "some dead") == 2
	}
	b.apply(t, c)
}

// mover publishes a part of the move or all of it. Then it ends that part, is cut off, or finds the target deleted.
func (b *both) mover(t *rapid.T) {
	if b.s.CanMove() {
		b.beginMove(t)
	}
	move, ok := b.s.Move()
	if !ok {
		return
	}
	n := len(move.Messages) - rapid.IntRange(0, len(move.Messages)-1).Draw(t, "unconfirmed")
	for _, m := range move.Messages[:n] {
		b.audit.store(t, m)
	}
	end := Command{Kind: EndMove, Seq: move.Seq, Limit: uint64(n % len(move.Messages))}
	switch rapid.IntRange(0, 5).Draw(t, "outcome") {
	case 4:
		return
	case 5:
		for _, m := range move.Messages {
			b.audit.messages[m.Offset].copies = 0
		}
		end = Command{Kind: AbortMove, Seq: move.Seq}
	}
	b.apply(t, end)
	b.beginMove(t)
	b.apply(t, end) // a repeat must not touch the next move
}

// changeLeader applies what a new leader proposes, with a clock of its own.
func (b *both) changeLeader(t *rapid.T) {
	session := sessions.Draw(t, "first session")
	b.apply(t, Command{Kind: Suspend, Session: session})
	b.tick(t)
	b.attach(t)
	if rapid.Bool().Draw(t, "grace ends") {
		b.apply(t, Command{Kind: DetachBelow, Session: session})
	}
}

func (b *both) adminEnd(t *rapid.T) {
	c := Command{Kind: EndProducers, Session: 1, Idle: durations.Draw(t, "idle")}
	if rapid.Bool().Draw(t, "producers") {
		c.Producer = rapid.SampledFrom([]string{"", "p", "q"}).Draw(t, "id")
		if c.Producer != "" && rapid.Bool().Draw(t, "by its owner") {
			c = Command{Kind: Retire, Producer: c.Producer, Identity: identities.Draw(t, "identity"), Tombstone: true}
		}
		b.apply(t, c)
		b.register(t)
		return
	}
	names := []string{"unknown", ""}
	for _, sub := range b.m.listSubscriptions() {
		names = append(names, sub.ID)
	}
	c.Kind, c.Subscription = EndSubscriptions, rapid.SampledFrom(names).Draw(t, "id")
	b.apply(t, c)
}

// checkExtended compares all that the state reports beside counts and messages.
func (b *both) checkExtended(t *rapid.T) {
	equal := func(what string, got, want any) {
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%s:\ngot  %+v\nwant %+v", what, got, want)
		}
	}
	equal("time", b.s.Time(), b.m.now)
	equal("subscriptions", b.s.View().ListSubscriptions(), b.m.listSubscriptions())
	producers := b.s.View().ListProducers()
	for i := range producers {
		producers[i].Messages = 0
	}
	equal("producers", producers, b.m.listProducers())
	move, _ := b.s.Move()
	equal("move", move, b.m.move())
	var dead []uint64
	for m := range b.s.View().Dead {
		dead = append(dead, m.Offset)
	}
	waiting := b.m.where(func(msg *modelMessage) bool { return msg.dead != 0 && msg.moveSeq == 0 })
	equal("dead", slices.Equal(dead, waiting), true)
	_, _, assigns := b.m.choose()
	equal("can assign", b.s.CanAssign(), assigns)

	next, ok := b.s.NextDeadline()
	deadlines := b.m.deadlines()
	if equal("has a deadline", ok, len(deadlines) > 0); ok {
		first := slices.MinFunc(deadlines, func(a, b modelDeadline) int { return cmp.Compare(a.time, b.time) })
		equal("next deadline", max(next, b.m.now), max(first.time, b.m.now))
	}
	oldest, ok := b.s.View().Oldest()
	if equal("has an oldest message", ok, b.m.ticked && len(b.m.messages) > 0); ok {
		equal("oldest", oldest, b.m.messages[b.m.offsets()[0]].published)
	}
	for offset, m := range b.audit.messages {
		if m.gone == b.s.Holds(uint64(offset)) {
			t.Fatalf("message %d: its body is freed exactly if it is present: %+v", offset, m)
		}
	}
}

// TestDeliveryModel compares the state with the model under every command. A history starts as a queue of an earlier
// release.
func TestDeliveryModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		b := &both{s: &State{}, m: newModel(), ref: Ref{Term: 1}}
		for _, step := range []func(*rapid.T){b.register, b.publish, b.attach, b.attach, b.settle, b.save} {
			step(t)
		}
		b.options, b.priorities = true, priorityMixes.Draw(t, "priorities")
		if b.lengths = rapid.Bool().Draw(t, "lengths"); b.lengths {
			b.apply(t, Command{Kind: Register, Producer: amqpID, Identity: [32]byte{1}})
			b.apply(t, Command{Kind: Tick, Time: 1}) // as before every publish with a time to live
		}
		if b.schedules = rapid.Bool().Draw(t, "schedules"); b.schedules {
			b.apply(t, Command{Kind: Tick, Time: 1})
		}
		b.setPolicy(t)
		rarely := func(steps ...func(*rapid.T)) func(*rapid.T) {
			return func(t *rapid.T) { steps[rapid.IntRange(0, len(steps)-1).Draw(t, "which")](t) }
		}
		t.Repeat(map[string]func(*rapid.T){
			"publish": b.publish, "publish 2": b.publish, "publish from": b.publishFrom, "tick": b.tick, "tick 2": b.tick,
			"tick 3": b.tick, "policy": b.setPolicy, "attach": b.attach, "limit": b.limit, "poll": b.poll,
			"settle": b.settleOpen, "settle 2": b.settleOpen, "begin move": b.beginMove, "mover": b.mover,
			"change leader": b.changeLeader, "admin": b.adminEnd, "save": b.save, "restore": b.restore, "": b.check,
			"other": rarely(b.register, b.claim, b.settle, b.detach, b.leave, b.configure, b.purge),
		})
		b.replay(t)
		b.restore(t)
		b.discard(t)
	})
}

// discard removes some messages, whatever their state, as a recovery does. The others must stay as they are.
func (b *both) discard(t *rapid.T) {
	every := rapid.Uint64Range(1, 4).Draw(t, "every")
	lacks := func(r Ref, _ *Large) bool { return r.Seq%every == 0 }
	b.s.Discard(lacks, nil)
	for _, o := range b.m.where(func(msg *modelMessage) bool { return lacks(msg.body, nil) }) {
		b.m.remove(o, &b.m.counts.Purged)
		b.audit.messages[o].gone = true
	}
	b.m.dropEmptyHolders()
	b.check(t)
	b.restore(t)
	b.attach(t)
	b.tick(t)
	b.check(t)
}
