package load

import (
	"fmt"
	"math/rand/v2"

	"weida/broker/client"
	"weida/workload/checker"
)

// Consume starts a consumer for the queues of a slot. Half of its sessions use the subscription own, and the others one
// of others, if there are any. "" is a new subscription. With SingleNode, no other consumer may use own.
func (g *Generator) Consume(slot *Slot, own string, others ...string) {
	g.sessions(slot, func(t turn, q *Queue, rng *rand.Rand) error {
		subscription := own
		if len(others) > 0 && rng.IntN(2) == 0 {
			subscription = others[rng.IntN(len(others))]
		}
		s := g.newSession(t, q.gone, rng, subscription != "")
		defer s.close()
		a := &Attachment{
			History: g.History, Queue: q.Queue, Session: fmt.Sprint(g.History.Ref()),
			Options:   client.ConsumerOptions{Subscription: subscription, Credit: 1 + rng.IntN(200), Patience: s.reconnect()},
			Exclusive: subscription == own && !s.spans,
		}
		return consume(s, a, &q.withdrawals)
	})
}

// consume runs one session of a consumer.
func consume(s *session, a *Attachment, w *withdrawals) error {
	rng, began, subscription := s.rng, checker.Now(), a.Options.Subscription
	a.withdrawn = func() checker.Time { return w.latest(subscription, began) }
	if s.spans {
		defer w.begin(subscription)()
	}
	c, err := s.dial()
	if err != nil {
		return fmt.Errorf("connect to consume: %w", err)
	}
	if a.consumer, err = c.Consumer(s.working, a.Queue.Name, a.Options); err != nil {
		return fmt.Errorf("open a consumer: %w", err)
	}
	left := 1 + rng.IntN(1500)
	err = a.take(s.answering, s.working, 1+rng.IntN(60), func() checker.Verb {
		if left--; left == 0 {
			s.stop()
		}
		switch v := rng.IntN(100); {
		case v < 4:
			return keep
		case v < 12:
			return checker.Release
		case v < 20:
			return checker.Reject
		}
		return checker.Accept
	})
	s.stopOrCrash()
	_ = a.flush(s.answering) // unanswered settles are recorded as unknown
	defer w.begin(subscription)()
	a.consumer.Close()
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	return nil
}
