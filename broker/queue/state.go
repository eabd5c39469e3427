package queue

import "slices"

// State is one queue. The zero value is an empty queue without limits.
//
// Each part owns its fields and points to no other part. The methods of State move a message between the parts.
//
// A present message is ready, delayed, unsettled or dead. An attempt fails by a release, by its deadline, or by the
// loss of its consumer. The message is then dead if that was attempt Policy.MaxAttempts, or if it has expired.
// Otherwise it waits for the release's delay or the backoff; the loss of a consumer causes no wait. A reject makes it
// dead at once. With Policy.DeadLetter, a dead message waits for a move. Without, it is removed and counted, unless it
// was already waiting when the policy changed.
//
// These are the approximate costs in memory:
//
//	what                                              bytes
//	a ready message                                   almost 0 in a uniform run, and otherwise at most 16
//	a large message                                   150
//	being unsettled; returned; dead                   50 more; 30; 30
//	a delay, a time to live, a deadline, blocking     10 each
//	a scheduled message                               10 until it is due, and then 50
//	priorities                                        under 2 per offset, from the first that has one to the last
//	a producer                                        260, and 8 per remembered sequence, and 32 per range of them
//	a tombstone; an idempotency key; a message group  25; 43; 250
//	all publish times                                 at most 100 KiB
type State struct {
	backlog   backlog
	expiries  expiries
	groups    messageGroups
	subs      subscriptionTable
	producers producerTable
	keys      keyTable
	moves     moves
	losses    losses
	lifetime  lifetime
	surplus   surplus
	pause     pause
	history   *history // nil unless the policy keeps history, or its last blocks wait for their cut
	readers   readerTable

	counts Counts // In, Ready, Blocked, Unsettled, Delayed, Dead and Bytes are derived from the parts
	limits limits
	policy Policy
	clock  clock
	// extended is set by the first command that needs cluster version 5. Until then, every field that snapshots have
	// from version 4 on is zero.
	extended bool
	// refusedInOrder is set by the refusal of a publish with InOrder, until the next Tick.
	refusedInOrder bool

	overflowed uint64 // see Overflowed
}

// Counts returns the message counts.
func (s *State) Counts() Counts {
	c, b := s.counts, &s.backlog
	c.In, c.Bytes = b.next, b.present.bytes
	c.Blocked, c.Unsettled = uint64(s.groups.next.len), s.subs.unsettled
	c.Ready = s.ready() + c.Blocked
	c.Delayed, c.Dead = uint64(b.delayed()), uint64(b.dead.len+len(s.moves.messages))
	return c
}

// ready counts the messages that may be assigned.
func (s *State) ready() uint64 {
	b, moving := &s.backlog, len(s.moves.messages)
	return b.present.count - s.subs.unsettled - uint64(b.delayed()+b.dead.len+moving+s.groups.next.len)
}

// Next is the offset that the next message gets.
func (s *State) Next() uint64 { return s.backlog.next }

// Holds reports whether the message at an offset is present.
func (s *State) Holds(offset uint64) bool { return s.backlog.holds(offset) }

// Apply applies one command and appends its effects to out.
func (s *State) Apply(c Command, out []Effect) []Effect {
	s.extended = s.extended || c.Extended()
	switch c.Kind {
	case Publish, PublishFrom, PublishClaimed:
		source, offset := s.followEarlier(&c), s.backlog.next
		s.markDue(&c)
		if (c.Immediate || s.policy.TTLZero) && c.Dead == 0 && !c.Scheduled {
			return s.publishImmediate(&c, out)
		}
		out = s.publish(&c, out)
		s.backlog.schedule.noteMoved(c.Slot, source, offset)
		return s.dropOldest(s.assign(out))
	case Register:
		return append(out, s.producers.register(&c, s.clock.now))
	case Claim:
		return append(out, s.producers.claim(&c, s.clock.now))
	case Retire:
		return append(out, s.producers.retire(&c))
	case EndProducers:
		return s.producers.end(&c, &s.clock, out)
	case Configure:
		s.limits = limits{c.MaxMessages, c.MaxBytes, c.Closed}
		return out
	case AcknowledgeLoss:
		s.losses.acknowledge(c.Term)
		return out
	case HoldMoves:
		s.moves.holds.set(c.Token, c.Delay, &s.clock)
		return append(out, Effect{Kind: MovesHeld, Count: s.counts.DeadLettered + s.counts.Redriven})
	case Keep:
		return s.keep(c.Declares, out)
	case EndUnused:
		return s.endUnused(&c, out)
	case Purge:
		return s.purge(&c, out)
	case StoreIndex:
		return s.history.storeIndex(&c, out)
	case CutHistory:
		return s.cutBefore(&c, out)
	case ChangeReader:
		return append(out, s.readers.change(c.Reader))
	case Settle:
		out = s.settleDelivery(&c, out)
	case SettleLease:
		out = s.settleLease(&c, out)
	case WithdrawPoll:
		out = s.withdrawPoll(&c, out)
	case Tick:
		out = s.cutHistory(s.tick(&c, out))
	case SetPolicy:
		s.expiries.byPublish = s.expiries.byPublish || c.TTLByPublish
		s.setPolicy(c.policy(), c.Spares)
		out = s.cutHistory(out)
	case BeginMove:
		out = append(out, s.beginMove(&c))
	case EndMove:
		out = s.endMove(&c, out)
	case EndDead:
		out = s.endDead(&c, out)
	case ForgetTarget:
		s.backlog.copies.forgetTarget(c.Move.Target)
	case Owe:
		out = append(out, s.owe(&c))
	case ForgetRouted:
		out = append(out, s.forgetRouted(&c))
	case ParkMove:
		out = append(out, s.moves.park(&c, &s.backlog, &s.expiries))
	case AbortMove:
		out = append(out, s.abortMove(&c))
	case Pause:
		out = append(out, s.applyPause(&c))
	case Resume:
		out = append(out, Effect{Kind: PauseChanged, Seen: s.pause.active()})
		s.pause = pause{}
	case Remove:
		out = s.removeSelected(c.Selection, out)
	default:
		present := s.HasRouted() && s.subs.allPresent()
		out = s.applyToSubscriptions(&c, out)
		if present && !slices.ContainsFunc(s.subs.list, (*subscription).consumes) {
			s.backlog.routed.clear()
		}
	}
	s.subs.idle = false
	return s.dropOldest(s.assign(out))
}

// applyToSubscriptions applies a command that begins or ends subscriptions, or gives them credit.
func (s *State) applyToSubscriptions(c *Command, out []Effect) []Effect {
	switch c.Kind {
	case Attach, Lease:
		out = s.attach(c, out)
	case Detach, DetachSparing:
		if sub := s.subs.get(c.Subscription); sub != nil && sub.session == c.Session {
			if c.Kind == DetachSparing {
				s.spareDeliveries(sub, c)
			}
			sub.active = s.clock.now
			out = s.endSession(sub, out)
		}
	case DetachAll, DetachBelow:
		for _, sub := range slices.Clone(s.subs.list) {
			if c.Kind == DetachAll || sub.session < c.Session {
				if sub.session != 0 {
					sub.active = s.clock.now
				}
				out = s.endSession(sub, out)
			}
		}
	case WithdrawCredit:
		out = append(out, s.subs.withdrawCredit(c))
	case Limit, Grant:
		s.subs.grant(c, s.clock.now)
	case Suspend:
		out = s.suspend(c, out)
	case Unsubscribe:
		out = s.unsubscribe(s.subs.get(c.Subscription), out)
	case EndSubscriptions:
		out = s.endSubscriptions(c, out)
	case CloseConsumer:
		out = s.closeConsumer(c, out)
	default:
	}
	return out
}

// Limits are the values of the last Configure. 0 means no limit.
type Limits struct {
	MaxMessages uint64
	MaxBytes    uint64 // of bodies, with MessageCost more for each message
	Closed      bool   // takes no messages
}

// Limits returns what the last Configure set.
func (s *State) Limits() Limits {
	return Limits{MaxMessages: s.limits.messages, MaxBytes: s.limits.bytes, Closed: s.limits.closed}
}
