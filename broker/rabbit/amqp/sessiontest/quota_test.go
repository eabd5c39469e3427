//go:build full

package sessiontest

import (
	"bytes"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// Every second session has a quota on its lasting queues. It has room for everything, except in a few rounds of its
// own.

const (
	ballastQueue = "q-ballast" // has more than a full quota allows
	ballastBytes = 200 << 10
	roomyBytes   = 1 << 40
)

func (s *session) hasQuota() bool { return s.seed%2 == 0 }

func quotaOf(limit uint64) control.Mutation {
	spec := &control.QuotaSpec{Match: "q*", Bytes: limit}
	return control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "quota", Quota: spec}
}

func (s *session) declareQuota() {
	if !s.hasQuota() {
		return
	}
	s.MakeQueue(ballastQueue, control.QueueSpec{Replicas: nodes})
	conn := s.Client()
	defer conn.Close()
	producer := s.Producer(conn, ballastQueue, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
	s.Publish(producer, client.Message{Body: bytes.NewReader(make([]byte, ballastBytes)), Length: ballastBytes})
	s.Change(quotaOf(roomyBytes))
}

// publishAtFullQuota takes the steps of a round. A publisher with confirms may get nacks. Any other loses nothing.
func (s *session) publishAtFullQuota() {
	s.logf("the quota is full")
	s.round.focus, s.round.busy, s.round.fullQuota = oneOf(s, s.queues...), true, true
	s.Change(quotaOf(ballastBytes / 2))
	s.runFor(oneOf(s, 0, silence))
	for range oneOf(s, 1, 3, 6) {
		ch, r := pick(s, s.channels, func(ch *channel) bool { return ch.tx == nil }), s.anyRoute()
		for i := oneOf(s, 1, 3, 20); ch != nil && i > 0; i-- {
			s.publish(ch, r)
		}
	}
	s.runFor(oneOf(s, 0, 50*time.Millisecond))
	switch s.random.IntN(6) {
	case 0, 1, 2:
		c := s.connect(s.random.IntN(nodes))
		s.publishHeld(s.openPlainChannel(c))
		s.hangUp(c)
	case 3:
		s.renewWhileHeld(nil)
	}
	if s.oneIn(2) {
		s.transferLeader()
	}
	s.runFor(oneOf(s, 0, silence, 3*time.Second))
	s.logf("the quota has room")
	s.Change(quotaOf(roomyBytes))
}

// checkQuotaIsFree needs empty queues. A quota of one byte then admits a message, unless a node has kept a charge.
func (s *session) checkQuotaIsFree() {
	if !s.hasQuota() {
		return
	}
	s.Change(control.Mutation{
		Verb: control.Delete, Kind: control.KindQueue, Name: ballastQueue, Drain: new(control.Duration),
	})
	s.AwaitGone(ballastQueue)
	s.Change(quotaOf(1))
	s.runFor(2 * silence)
	ch := s.openPlainChannel(s.connect(0))
	s.publish(ch, route{key: s.queues[0].name, queues: s.queues[:1]})
	s.endRound()
	s.disconnect(ch.conn)
}
