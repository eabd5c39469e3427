package mover

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
)

// A dead letter whose key in the default exchange is an address of direct reply-to goes to the reply queue of the
// requester's node. As with a publish, the secret in the address is the permission. The copy there replaces the
// original, because the requester does not outlast that queue.
//
// If the requester has gone, its node drops the reply. If the reply queue has gone too, the Mover does.
//
// An address in the queue's x-dead-letter-routing-key needs the permission publish on that name. While a requester is
// full, its dead letters wait and the others pass them. A dropped reply counts as dead-lettered.

const (
	// requesterAnswerWait bounds the questions about the requesters of one move.
	requesterAnswerWait = time.Second
	// fullRequesterPause is how long the replies to a full requester wait before it is asked about again.
	fullRequesterPause = time.Second
)

// deadReply is where an address leads.
type deadReply struct {
	queue     string
	requester uint64
}

// repliesOf returns where the addresses among some routing keys lead, each once.
func repliesOf(first string, further []string) (list []deadReply) {
	for _, key := range slices.Concat([]string{first}, further) {
		name, requester, ok := routing.ParseReplyAddress(key)
		if to := (deadReply{name, requester}); ok && !slices.Contains(list, to) {
			list = append(list, to)
		}
	}
	return list
}

// allowReplies is called for a router whose keys name queues. If the fixed key is an address, the stamp records it.
func (r *deadLetterRouter) allowReplies() {
	r.replies = true
	if !r.fixed {
		return
	}
	key := r.defaultKey
	if name := r.policy.DeadLetterQueue; name != "" {
		key = name[strings.LastIndexByte(name, '/')+1:] // an address is in no virtual host
	}
	if _, _, ok := routing.ParseReplyAddress(key); ok {
		r.defaultKey, r.stamp.RoutingKey, r.stamp.Fixed = key, key, true
	}
}

// addRequester adds the reply queues of a message's addresses to its route.
func (r *deadLetterRouter) addRequester(s *control.State, m *routing.Message, route *deadLetterRoute) {
	list := repliesOf(m.Key, m.FurtherKeys)
	if len(list) == 0 {
		return
	}
	route.requesters = make(map[string][]uint64)
	for _, to := range list {
		q, found := s.Queue(to.queue)
		if !found || q.Metadata.DeletionTimestamp != 0 {
			continue
		}
		if route.requesters[to.queue] == nil {
			route.targets = slices.Insert(route.targets, 0, r.m.strength(s).rate(&q))
		}
		route.requesters[to.queue] = append(route.requesters[to.queue], to.requester)
		route.why = nil
	}
	if route.why != nil && !namesQueue(m.Key) && !slices.ContainsFunc(m.FurtherKeys, namesQueue) {
		route.why = failure(wire.UnknownQueue, "the requester of a reply is not known, and the control leader does not "+
			"say whether it has gone; see `weida status`")
		route.requesterGone = true
	}
}

func namesQueue(key string) bool {
	_, _, isAddress := routing.ParseReplyAddress(key)
	return !isAddress
}

// withRequester names the requesters in the headers of a dead message that is moved to a reply queue.
func withRequester(h wire.Headers, stamp *queue.MoveStamp) wire.Headers {
	keys := routingOf(h)
	if stamp.Fixed {
		keys = routedBy{key: stamp.RoutingKey}
	}
	var numbers []string
	for _, to := range repliesOf(keys.key, routing.SplitKeys(keys.further)) {
		numbers = append(numbers, strconv.FormatUint(to.requester, 10))
	}
	if numbers == nil {
		return h
	}
	return h.With(properties.HeaderRequester, strings.Join(numbers, " "))
}

// fullRequesters has the time until which the replies to each full requester wait.
type fullRequesters struct{ until map[uint64]time.Time }

// obstacle returns why a requester gets no replies now, or nil.
func (f *fullRequesters) obstacle(requester uint64, now time.Time) *moveFailure {
	if now.Before(f.until[requester]) {
		return failure(wire.QueueFull, "too many replies wait for a consumer of direct reply-to; let it read, or close "+
			"its connection")
	}
	return nil
}

// admitReplies returns those messages of a plan for a reply queue that may be moved now. It leaves out the replies to
// full requesters, and ends the list after BytesMax, so that none gets far beyond its bound.
func (m *Mover) admitReplies(ctx context.Context, plan *deadLetterPlan) (admitted []queue.Message) {
	ctx, cancel := context.WithTimeout(ctx, requesterAnswerWait)
	defer cancel()
	owner, answers := plan.target.Spec.Lifetime.Exclusive, make(map[uint64]bool)
	isFull := func(requester uint64) bool {
		if _, asked := answers[requester]; !asked {
			owner.Connection = requester
			answers[requester] = m.port.RequesterIsFull(ctx, owner)
		}
		return answers[requester]
	}
	var size uint64
	for i, msg := range plan.messages {
		if size >= BytesMax || (i > 0 && ctx.Err() != nil) {
			break
		}
		if !slices.ContainsFunc(plan.requesters[i], isFull) {
			admitted, size = append(admitted, msg), size+msg.Length
		}
	}
	now := m.q.Clock().Now()
	maps.DeleteFunc(m.full.until, func(_ uint64, until time.Time) bool { return !now.Before(until) })
	for requester, full := range answers {
		if full {
			m.full.until[requester] = now.Add(fullRequesterPause)
		}
	}
	return admitted
}
