//go:build full

package sessiontest

import (
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/wire/amqp/frame"
)

// The operator acts before a round's fault, so each command must succeed.

// operate runs a command at any node, while the clients go on.
func (s *session) operate(what string, command func(*adminclient.Client) error) {
	s.logf("the operator begins to %s", what)
	admin, done := s.Admin(s.random.IntN(nodes)), false
	var err error
	s.background(func() { err = command(admin) }, func() { done = true })
	s.await("the operator", func() bool { return done })
	if err != nil {
		s.failf("the operator cannot %s: %v", what, err)
	}
	s.logf("the operator is done")
}

func errorOf[T any](_ T, err error) error { return err }

func (s *session) purge() {
	ch, q := s.anyChannel(), oneOf(s, s.lastingQueues()...)
	if ch == nil || s.round.fault != none {
		return
	}
	q.round.purged = true
	s.call(ch, &frame.QueuePurge{Queue: q.name})
}

func (s *session) pause() {
	q := oneOf(s, s.lastingQueues()...)
	if q.paused || s.round.fault != none {
		return
	}
	q.paused = true
	q.round.paused = true
	q.round.pausing = true
	s.operate("pause "+q.name, func(a *adminclient.Client) error { return errorOf(a.Pause(s.Ctx, q.name, 0)) })
}

func (s *session) resume() {
	q := pick(s, s.queues, func(q *queue) bool { return q.paused })
	if q == nil || s.round.fault != none {
		return
	}
	q.paused = false
	s.operate("resume "+q.name, func(a *adminclient.Client) error { return errorOf(a.Resume(s.Ctx, q.name)) })
}

// forceCloseConnection closes a connection that holds a message.
func (s *session) forceCloseConnection() {
	d := s.anyDelivery()
	if d == nil || s.round.fault != none {
		return
	}
	c := d.ch.conn
	s.expectForcedEnd(c)
	s.operate("close "+c.name, func(a *adminclient.Client) error {
		return errorOf(a.CloseConnection(adminclient.WithConsent(s.Ctx),
			status.CloseConnectionRequest{Name: c.name}, false))
	})
	s.await("the end of "+c.name, func() bool { return c.ended })
}

// forceCloseConsumer closes a consumer. Its client then closes the channel, on which a late settle could fail.
func (s *session) forceCloseConsumer() {
	k := pick(s, s.consumers, func(k *consumer) bool { return k.running() && !k.queue.direct() })
	if k == nil || s.round.fault != none {
		return
	}
	k.round.forced = true
	k.ch.round.uncertain = true
	k.ch.round.mayFail = true
	s.operate("close "+k.tag, func(a *adminclient.Client) error {
		return errorOf(a.CloseConsumer(adminclient.WithConsent(s.Ctx),
			k.queue.name, status.CloseConsumerRequest{Holder: k.tag}, false))
	})
	s.await("the end of "+k.tag, func() bool { return !k.running() })
	s.close(k.ch)
}
