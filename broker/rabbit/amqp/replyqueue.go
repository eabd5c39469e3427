package amqp

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/access"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
	"weida/internal/host/slowlock"
)

// All replies to the requesters on one node go through one queue, so a confirm says that a reply is stored. The node
// creates the queue for its first requester, consumes it, and hands each reply to the connection that it is for.

// replyMemoryWait is how long a large reply waits for its turn at the node's memory, before it waits in the queue.
const replyMemoryWait = time.Millisecond

// replyQueue is the node's queue for direct reply-to. The zero value has none yet.
type replyQueue struct {
	opening slowlock.Mutex
	waiting atomic.Int64 // the replies in the waitingReplies of all requesters
	sent    sentReplies

	mu         sync.Mutex
	id         string                    // guarded by mu; the end of the queue's name, or "" while there is no queue
	uid        uint64                    // guarded by mu
	owner      uint64                    // guarded by mu; the number that the queue is exclusive to, like a connection's
	requesters map[uint64]*replyConsumer // guarded by mu; by routing.RequesterOf
	stop       context.CancelFunc        // guarded by mu; ends the queue's consumer, and with it the requesters
}

// isLive reports whether a number is that of the queue's owner or of a requester.
func (r *replyQueue) isLive(number uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return number == r.owner || r.requesters[number] != nil
}

// requester returns the requester with a number, or nil.
func (r *replyQueue) requester(number uint64) *replyConsumer {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.requesters[number]
}

// connectionsOf returns the connections of all requesters, if a number is that of the queue's owner.
func (r *replyQueue) connectionsOf(owner uint64) map[*connection]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if owner != r.owner {
		return nil
	}
	connections := make(map[*connection]bool)
	for _, k := range r.requesters {
		connections[k.of.conn] = true
	}
	return connections
}

// retire ends the queue, if a number is that of its owner.
func (r *replyQueue) retire(owner uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if owner == r.owner && r.id != "" {
		r.stop()
	}
}

// requestersOf returns the requesters on this node that a reply is for, each once.
func (r *replyQueue) requestersOf(d *client.Delivery) (list []*replyConsumer) {
	for text := range strings.FieldsSeq(d.Headers.Get(properties.HeaderRequester)) {
		number, _ := strconv.ParseUint(text, 10, 64) // no requester has the number 0
		if k := r.requester(number); k != nil && !slices.Contains(list, k) {
			list = append(list, k)
		}
	}
	return list
}

// addRequester gives a consumer its address, and passes it replies from then on.
func (s *Server) addRequester(ctx context.Context, k *replyConsumer) error {
	r := &s.replies
	r.opening.Lock()
	defer r.opening.Unlock()
	for !r.add(k) {
		if err := s.openReplyQueue(ctx); err != nil {
			return err
		}
	}
	return nil
}

// add returns false if there is no queue.
func (r *replyQueue) add(k *replyConsumer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.id == "" {
		return false
	}
	secret := rand.Text()
	k.address = routing.ReplyAddressPrefix + r.id + routing.ReplySeparator + secret
	k.number = routing.RequesterOf(secret)
	r.requesters[k.number] = k
	return true
}

func (r *replyQueue) remove(k *replyConsumer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.requesters, k.number)
}

// reset replaces the queue, and returns the requesters of the former one. sweepExclusive deletes that one.
func (r *replyQueue) reset(id string, uid, owner uint64) map[uint64]*replyConsumer {
	r.mu.Lock()
	defer r.mu.Unlock()
	former := r.requesters
	r.id, r.uid, r.owner, r.requesters = id, uid, owner, make(map[uint64]*replyConsumer)
	return former
}

// openReplyQueue creates the queue as the node, so it needs neither a client's permission nor the setting declare.
func (s *Server) openReplyQueue(ctx context.Context) (err error) {
	id, owner := rand.Text(), s.newID()
	s.replies.reset("", 0, owner)
	defer func() {
		if err != nil {
			s.replies.reset("", 0, 0)
		}
	}()
	name, spec := routing.ReplyQueuePrefix+id, control.QueueSpec{Replicas: 1, Durability: control.Written}
	spec.Lifetime.Exclusive = s.o.Exclusive(owner)
	uid, err := s.declarer.CreateAsNode(ctx, "amqp", name, spec)
	if _, refused := errors.AsType[*declare.Error](err); refused {
		return err
	}
	if err == nil {
		err = s.consumeReplies(ctx, id, uid, owner)
	}
	if err != nil {
		return declare.Unavailable("the node's queue for replies is not available: %v", err)
	}
	return nil
}

func (s *Server) consumeReplies(ctx context.Context, id string, uid, owner uint64) error {
	own, err := s.o.Dial(ctx, access.LoopbackKey)
	if err != nil {
		return err
	}
	consumer, err := own.Consumer(ctx, routing.ReplyQueuePrefix+id,
		client.ConsumerOptions{Exclusive: true, DelayAccepts: true, Patience: resumePatience})
	if err != nil {
		own.Close()
		return err
	}
	consuming, stop := context.WithCancel(s.ctx)
	s.replies.mu.Lock()
	s.replies.stop = stop
	s.replies.mu.Unlock()
	s.replies.reset(id, uid, owner)
	s.watching.Go(func() {
		defer own.Close()
		defer stop()
		failure := context.Canceled
		for d, err := range consumer.Deliveries(consuming) {
			if err != nil {
				failure = err
				break
			}
			s.passReply(own, d)
		}
		for _, k := range s.replies.reset("", 0, 0) {
			k.of.conn.failAfterInput(frame.ConnectionError(frame.ConnectionForced,
				"the node's queue for replies has ended: %.150v; connect again", failure))
		}
	})
	return nil
}

// passReply never waits for a requester. A reply that cannot be sent now stays in the queue, which own can read.
func (s *Server) passReply(own *client.Client, d *client.Delivery) {
	switch to, cost := s.replies.requestersOf(d), replyCost(d); {
	case len(to) == 0 || d.Length > BodyMax:
		s.counters.unroutableDropped.Add(1)
	case len(to) > 1 || to[0].waiting.size() > 0 || !to[0].takeMemory(cost) || to[0].deliver(d, cost) != nil:
		r := newWaitingReply(d, cost, len(to))
		for _, k := range to {
			k.keepWaiting(own, r)
		}
		return
	}
	_ = d.Accept(s.ctx) // if that fails, the consumer has ended
}

// deleteReplyQueue is called when the last connection has ended.
func (s *Server) deleteReplyQueue() {
	s.replies.mu.Lock()
	uid := s.replies.uid
	s.replies.mu.Unlock()
	if uid != 0 {
		ctx, cancel := context.WithTimeout(s.ctx, exclusiveEndWait)
		defer cancel()
		s.deleteExclusive(ctx, []uint64{uid}, "amqp")
	}
}
