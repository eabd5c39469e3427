package session

import (
	"context"

	"weida/broker/internal/access"
	"weida/broker/internal/quota"
	"weida/broker/wire"
	"weida/internal/protocol/copies"
)

// producerQuota is a producer's part in the quotas of its queue.
type producerQuota struct {
	applies    bool
	secondLook quota.SecondLook
}

// quotaApplies reports whether this node has to admit the messages of a producer id to their quotas. A restore always goes
// on. The AMQP listener admits its messages itself, because it can hold a publisher.
func quotaApplies(id string, restores bool) bool {
	return !restores && !copies.IsSenderID(id)
}

// Origin implements quota.Publisher. A stream does not tell whether a delivery has caused its message.
func (s *session) Origin() quota.Origin {
	switch s.key {
	case s.server.o.Shared: // a source connector
		return quota.FromProducer
	case access.MoverKey:
		return quota.FromQueue
	}
	return quota.FromClient
}

// MayConsume implements quota.Publisher.
func (s *session) MayConsume(queue string) bool {
	p, _ := s.server.o.Access.Lookup(s.key)
	return p.May(access.Consume, queue)
}

func (p *producer) hasQuotas() bool { return p.quota.applies && p.session.server.o.Quotas.Active() }

func (p *producer) quotaMessage(m *wire.Publish) quota.Message {
	body := max(m.OriginalLength, m.Length, uint64(len(m.Body)))
	return quota.Message{
		UID: uint64(p.queue.ID()), Queue: p.queue.Name(), Bytes: quota.Cost(int64(len(m.Headers)) + int64(body)),
		From: p.session, Waits: p.session.key == access.MoverKey,
	}
}

// needsSecondLook reports whether a quota would refuse a message by sizes that the producer may refresh.
func (p *producer) needsSecondLook(m *wire.Publish) bool {
	return p.hasQuotas() && p.quota.secondLook.Due() && p.session.server.o.Quotas.Check(p.quotaMessage(m)) != nil
}

// takeSecondLook refreshes the sizes of the queues.
func (p *producer) takeSecondLook(ctx context.Context) {
	p.propose(ctx)
	p.session.server.o.Quotas.Refresh(p.reading)
	p.quota.secondLook.Taken()
}

// charge admits a message to the quotas of its queue. The repeat of a stored message needs no room.
func (p *producer) charge(m *wire.Publish) (quota.Charge, *wire.Error) {
	if !p.hasQuotas() || p.engine.Repeats(m) {
		return quota.Charge{}, nil
	}
	return p.session.server.o.Quotas.Admit(p.quotaMessage(m))
}
