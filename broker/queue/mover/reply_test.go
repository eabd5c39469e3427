package mover

import (
	"context"
	"strings"
	"testing"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/routing"
)

const replyQueueID = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

// newReplyWorld returns a queue with three replicas whose dead letters go to their own keys.
func newReplyWorld(t *testing.T) (*moveWorld, *worldQueue) {
	w := newRoutedWorld(t)
	w.exclusive("other", control.QueueLimits{}) // registers the node, which must precede all queues
	policy := control.DeliveryPolicy{DeadLetterExchange: control.DefaultExchange}
	return w, w.apply("q", control.QueueSpec{Replicas: 3, Delivery: policy})
}

func (w *moveWorld) replyQueue() *worldQueue {
	return w.exclusive(routing.ReplyQueuePrefix+replyQueueID, control.QueueLimits{})
}

// rejectReplies adds dead letters for the requester with a secret.
func (q *worldQueue) rejectReplies(secret string, payloads ...string) {
	address := routing.ReplyAddressPrefix + replyQueueID + routing.ReplySeparator + secret
	q.publish(wire.Headers{{Key: wire.HeaderRoutingKey, Value: address}}, payloads...)
	q.settle(queue.Reject)
}

// fullPort is a port for which one requester is full.
type fullPort struct {
	*worldQueue
	secret string
}

func (p fullPort) RequesterIsFull(_ context.Context, requester control.Exclusive) bool {
	return requester.Connection == routing.RequesterOf(p.secret)
}

func TestDeadRepliesPassThoseOfAFullRequester(t *testing.T) {
	t.Parallel()
	w, q := newReplyWorld(t)
	replies := w.replyQueue()
	q.rejectReplies("stalled", "a", "b")
	q.rejectReplies("reading", "c")
	q.run(New(q.Queue, fullPort{q, "stalled"}))
	if !strings.Contains(q.MoveTrouble(), "too many replies wait") {
		t.Errorf("the trouble is %q", q.MoveTrouble())
	}
	replies.wantPayloads("c")
	q.wantIdle()
	replies.wantPayloads("c", "a", "b")
	q.wantPayloads()
}

func TestOnlyACurrentRegistryDropsADeadReply(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answers, creates bool
		stays            bool
	}{
		"the reply queue has gone":          {answers: true},
		"a reply queue that the node lacks": {answers: true, creates: true},
		"no control leader":                 {stays: true},
	} {
		w, q := newReplyWorld(t)
		q.rejectReplies("secret", "a")
		var replies *worldQueue
		q.run(New(q.Queue, laggingPort{q, func() bool {
			if c.creates {
				replies = w.replyQueue()
			}
			return c.answers
		}}))
		if dead, trouble := q.Counts().Dead, q.MoveTrouble(); (dead == 1) != c.stays || (trouble != "") != c.stays {
			t.Errorf("%s: %d are dead, and the trouble is %q", name, dead, trouble)
		}
		if c.creates {
			replies.wantPayloads("a")
		}
	}
}
