package mover

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// A dead message needs one move for each of its targets. All but the last keep it, and record its copy. It is removed
// once every target that is not optional has a copy, and one of the copies is sufficient.
//
// If one message of a move has further targets, the move keeps all its messages, and EndDead removes the finished ones.

// deadLetterPlan is the next thing to do for the dead messages. It has at most one of its first four parts.
type deadLetterPlan struct {
	deleted  uint64   // the uid of a deleted queue whose copies are still recorded
	finished []uint64 // the offsets of messages that need no further copy
	forgone  uint64   // the copies that those messages lack; see owed.go

	owed   []uint64 // the offsets of messages that wait for the same targets; see owed.go
	owedTo []uint64 // the uids of those, in rising order

	target     *deadLetterTarget // of a move
	messages   []queue.Message
	requesters [][]uint64 // of each of the messages, if the target is a reply queue
	stamp      queue.MoveStamp

	unroutable []uint64 // the offsets of messages to drop; see unroutable.go
	unawaited  []uint64 // the same for replies whose requester has gone; see reply.go
}

// deadLetterPlanner makes one plan from one view of the queue.
type deadLetterPlanner struct {
	m          *Mover
	router     *deadLetterRouter
	view       *queue.View
	sufficient []uint64 // the uids of the queues that have copies, and whose copies are sufficient
	strangers  []uint64 // see overQuota
	owedBytes  uint64   // of the queue, with the plan
	plan       deadLetterPlan
	now        time.Time // one moment for all messages, so that none overtakes another when a target's pause ends

	current bool // the registry can catch up, so the plan may drop replies whose requester has gone
	drops   bool // the plan may drop unroutable messages

	waiting uint64       // messages that cannot be moved
	why     *moveFailure // of the first of them
}

// planDeadLetters returns the next plan, and records why the other messages wait.
func (m *Mover) planDeadLetters() *deadLetterPlan {
	m.forgetPasts()
	m.passed = 0
	p := &deadLetterPlanner{m: m, router: m.newRouter(), now: m.q.Clock().Now()}
	p.view, p.current = p.router.view, m.canCatchUp(p.now)
	p.owedBytes = p.view.OwedBytes()
	p.drops = p.current && m.mayDrop()
	p.plan.stamp, p.strangers = p.router.stamp, p.overQuota()
	copied := p.view.CopyTargets()
	if p.rateCopies(copied); p.plan.deleted != 0 {
		return &p.plan
	}
	if why := p.commonObstacle(); why != nil && len(copied) == 0 {
		p.wait(p.view.Counts().Dead, why)
	} else {
		p.selectMessages()
	}
	m.unfit.summary = p.summary()
	return &p.plan
}

func (p *deadLetterPlanner) rateCopies(targets []uint64) {
	p.m.port.Registry(func(s *control.State) {
		source := p.m.strength(s)
		for _, uid := range targets {
			if _, rated := p.m.wide.sufficient[uid]; !rated {
				if q, found := s.QueueOf(uid); found {
					p.m.wide.sufficient[uid] = source.rate(&q).sufficient
				} else if s.Version() >= uid { // a uid is the index of the entry that created the queue
					p.plan.deleted = uid
				}
			}
			if p.m.wide.sufficient[uid] {
				p.sufficient = append(p.sufficient, uid)
			}
		}
	})
}

// commonObstacle returns why no message can be moved, if that is clear without a look at each.
func (p *deadLetterPlanner) commonObstacle() *moveFailure {
	if !p.router.fixed || p.owedBytes > 0 {
		return nil
	}
	route := p.router.routeKey(p.router.defaultKey)
	if len(route.targets) == 1 && !route.targets[0].optional {
		return p.m.blocked.obstacle(route.targets[0].Metadata.UID, p.now)
	}
	if route.unmatched && p.drops || route.requesterGone && p.current {
		return nil
	}
	return route.why
}

// examinedMax bounds the messages for other targets that a plan passes while it fills a move.
const examinedMax = 16 * queue.MoveMax

// selectMessages plans for the first message that needs anything, and for the next ones that need the same. A move
// leaves out no message that its target can take, so each target gets its messages in order.
func (p *deadLetterPlanner) selectMessages() {
	prefix, inPrefix, examined := p.skipBlocked(), true, 0
	for msg := range p.view.DeadAfter(prefix.rank) {
		route := p.router.route(&msg)
		need := p.next(&msg, route)
		if inPrefix = inPrefix && need.why != nil && need.why.blocked != nil && need.owed == nil; inPrefix {
			p.extend(&prefix, &msg, need.why.blocked)
		}
		switch {
		case need.why != nil && route.requesterGone && p.current:
			p.plan.unawaited = append(p.plan.unawaited, msg.Offset)
		case need.why != nil && (need.drop || p.isUnroutable(&msg, route)):
			p.plan.unroutable = append(p.plan.unroutable, msg.Offset)
		case need.why != nil && need.owed == nil:
			p.wait(1, need.why)
			p.m.passed++
			continue
		case !p.add(&msg, route, &need):
			return
		}
		if examined++; examined == examinedMax || p.plan.isFull() {
			return
		}
	}
}

func (p *deadLetterPlan) isFull() bool {
	return max(len(p.finished), len(p.owed), len(p.messages), len(p.unroutable), len(p.unawaited)) == queue.MoveMax
}

// skipBlocked returns the messages that the plan need not examine.
func (p *deadLetterPlanner) skipBlocked() blockedPrefix {
	blocked, prefix := p.m.blocked.at(p.now), p.m.waits
	if !prefix.holds(p.router.routesVersion, blocked) {
		return blockedPrefix{routes: p.router.routesVersion, targets: blocked}
	}
	p.wait(min(prefix.messages, p.view.Counts().Dead), p.m.blocked.obstacle(prefix.waitsFor, p.now))
	prefix.targets = blocked
	return prefix
}

// extend adds the next message to a prefix. The Mover keeps a longer one, which holds again if the attempt at its
// target fails.
func (p *deadLetterPlanner) extend(prefix *blockedPrefix, msg *queue.Message, waitsFor *blockedTarget) {
	prefix.rank = p.view.DeathRank(msg.Offset)
	prefix.messages++
	prefix.waitsFor = waitsFor.uid
	if kept := &p.m.waits; prefix.rank >= kept.rank || prefix.routes != kept.routes {
		*kept = *prefix
	}
}

// add puts a message into the plan if it needs the same as the others. It returns false if the plan has to end first.
func (p *deadLetterPlanner) add(msg *queue.Message, route *deadLetterRoute, need *messageNeed) bool {
	switch plan := &p.plan; {
	case need.owed != nil:
		p.addOwed(msg, need.owed)
	case plan.owed != nil:
	case need.target == nil && plan.target == nil:
		plan.finished = append(plan.finished, msg.Offset)
		plan.forgone += p.forgone(msg, route)
	case need.target == nil || plan.finished != nil:
	case plan.target == nil || need.target.Metadata.UID == plan.target.Metadata.UID:
		delays, trusted := p.m.isDelayed(msg, need.target), p.m.keepsOrigin(msg)
		restored := plan.stamp.Due && p.m.source.isRestored(msg.Offset)
		differs := delays != plan.stamp.Delays || trusted != plan.stamp.TrustedOrigin || restored != plan.stamp.Restored
		if plan.target != nil && differs {
			return false // it begins the next move
		}
		routed := need.target.hashed && engine.HandsOver(&need.target.Spec)
		plan.stamp.Routed = plan.stamp.Routed || routed
		plan.stamp.Restored = restored
		plan.stamp.Delays = delays
		plan.stamp.TrustedOrigin = trusted
		plan.stamp.Keep = plan.stamp.Keep || need.keep // EndDead then removes those that need no further copy
		plan.target = need.target
		plan.messages = append(plan.messages, *msg)
		if need.target.replies {
			plan.requesters = append(plan.requesters, route.requesters[need.target.Metadata.Name])
		}
	}
	return true
}

// messageNeed is what a dead message needs next. The zero value says that it is finished.
type messageNeed struct {
	target *deadLetterTarget // of its next move
	keep   bool              // it stays after that move
	why    *moveFailure      // without a target: why it waits
	drop   bool              // with why: it is dropped instead, because it would only circle
	owed   []uint64          // with why: the uids of its remaining targets, if the queue is to record them
}

// next returns what a message needs. It prefers the plan's target.
func (p *deadLetterPlanner) next(msg *queue.Message, route *deadLetterRoute) (need messageNeed) {
	safe := route.owed ||
		slices.ContainsFunc(p.sufficient, func(uid uint64) bool { return p.view.HasCopy(uid, msg.Offset) })
	if route.why != nil && (!safe || route.why.code != wire.UnknownQueue || p.m.awaitsBindings(msg)) {
		return messageNeed{why: route.why}
	}
	lacking := 0
	var refusing []uint64    // the optional targets that are left out because they refuse the message
	var refusal *moveFailure // of the last of them
	var circle *moveFailure  // of a target that is left out because the message would circle
	var awaited []uint64     // the targets that it waits for
	for i := 0; i < len(route.targets) && (!p.isPreferred(need.target) || lacking < 2); i++ {
		t := &route.targets[i]
		if p.view.HasCopy(t.Metadata.UID, msg.Offset) {
			continue
		}
		switch obstacle := p.obstacle(msg, route, t); {
		case obstacle == nil:
			if need.target == nil || !p.isPreferred(need.target) && p.isPreferred(t) {
				need.target = t
			}
		case obstacle.circles && p.drops && p.view.MayDrop(msg.Offset):
			circle = obstacle
			continue
		case t.optional && (obstacle.blocked == nil || obstacle.blocked.persistent):
			if obstacle.exceedsLimit() {
				refusing, refusal = append(refusing, t.Metadata.UID), obstacle
			}
			continue
		case safe && !route.owed && p.forgoes(msg, t): // it keeps the message through the other moves
		default:
			need.why = cmp.Or(need.why, obstacle)
			awaited = append(awaited, t.Metadata.UID)
		}
		lacking++
	}
	switch {
	case need.target != nil:
		need.keep = lacking > 1 || !safe && !need.target.sufficient
		need.why = nil
	case need.why == nil && !safe && circle != nil:
		return messageNeed{why: circle, drop: true}
	case need.why == nil && !safe:
		need.why = p.insufficient(&route.targets[0])
	case need.why != nil && safe && !route.owed && p.mayOwe(msg, awaited) && p.m.skip(refusing...):
		need.owed = slices.Sorted(slices.Values(awaited))
	}
	switch {
	case need.keep || need.why != nil || p.m.skip(refusing...): // a message that stays is offered to them again
	case need.target != nil:
		need.keep = true
	default:
		need.why = refusal
	}
	return need
}

// isPreferred reports whether t is the plan's target, or any target while the plan has none.
func (p *deadLetterPlanner) isPreferred(t *deadLetterTarget) bool {
	return t != nil && (p.plan.target == nil || t.Metadata.UID == p.plan.target.Metadata.UID)
}

// obstacle returns why a message cannot be moved to a target now, or nil.
func (p *deadLetterPlanner) obstacle(msg *queue.Message, route *deadLetterRoute, t *deadLetterTarget) *moveFailure {
	if f := p.m.blocked.obstacle(t.Metadata.UID, p.now); f != nil {
		return f
	}
	for _, requester := range route.requesters[t.Metadata.Name] {
		if f := p.m.full.obstacle(requester, p.now); f != nil {
			return f
		}
	}
	return cmp.Or(p.m.unfitness(msg, &t.Queue), p.circles(msg, &t.Queue))
}

// insufficient says why a message stays although it needs no further copy. t is its best target.
func (p *deadLetterPlanner) insufficient(t *deadLetterTarget) *moveFailure {
	replicas := p.m.q.Spec().Replicas
	switch name := t.Metadata.Name; {
	case t.optional:
		return failure(wire.NotOffered, "only exclusive queues such as %q get copies, and those do not replace an "+
			"original; let the dead letters reach a lasting queue too, or purge this one", name)
	case t.Spec.Replicas >= replicas:
		return failure(wire.NotOffered, "the queue %q has its copy on %d of its %d replicas; add nodes, or wait until it "+
			"has grown", name, voters(&t.Queue), t.Spec.Replicas)
	default:
		return failure(wire.NotOffered, "the queue %q has its copy, but gives weaker evidence than this queue; raise its "+
			"replicas to %d", name, replicas)
	}
}

func (p *deadLetterPlanner) wait(messages uint64, why *moveFailure) {
	if why.code != wire.NotReady && why.blocked == nil || why.blocked != nil && why.blocked.reportable() {
		p.waiting, p.why = p.waiting+messages, cmp.Or(p.why, why)
	}
}

// summary says why messages wait, or is "".
func (p *deadLetterPlanner) summary() string {
	switch {
	case p.why == nil:
		return ""
	case p.router.policy.DeadLetterExchange != "":
		return fmt.Sprintf("%d cannot be moved: %s", p.waiting, p.why.text)
	case p.why.unfit():
		return fmt.Sprintf("%d cannot be moved, and the others are: %s", p.waiting, p.why.withDeadLetterAdvice().text)
	}
	return p.why.withDeadLetterAdvice().text
}
