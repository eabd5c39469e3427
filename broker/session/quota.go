package session

import (
	"cmp"

	"weida/broker/access"
	"weida/broker/queue/quota"
	"weida/broker/wire"
	"weida/broker/wire/copies"
)

// producerQuota is a producer's part in the quotas of its queue.
type producerQuota struct {
	applies    bool
	secondLook quota.SecondLook
	want       wire.Want               // of the messages that name none
	charges    map[uint64]quota.Charge // guarded by producer.mu; those that last until their answer, by sequence
}

// quotaApplies reports whether this node has to admit the messages of a producer id to their quotas. A restore always
// goes on. The AMQP listener admits its messages itself, because it can hold a publisher.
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
	return p.hasQuotas() && p.quota.secondLook.Due(p.session.server.o.Quotas, p.quotaMessage(m))
}

// charge admits a message to the quotas of its queue. The repeat of a stored message needs no room.
func (p *producer) charge(m *wire.Publish) (quota.Charge, *wire.Error) {
	if !p.hasQuotas() || p.engine.Repeats(m) {
		return quota.Charge{}, nil
	}
	return p.session.server.o.Quotas.Admit(p.quotaMessage(m))
}

// keepUntilAnswer keeps the charge of a message until its answer, which follows its entry's commit. The queue's size
// lacks the message before that. It returns the charge of a message that wants only Accepted, and so has its answer
// earlier than its batch is written.
func (p *producer) keepUntilAnswer(m *wire.Publish, charge quota.Charge) (untilWritten quota.Charge) {
	if charge.IsZero() || cmp.Or(m.Want, p.quota.want).Replicas == 0 {
		return charge
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.quota.charges == nil {
		p.quota.charges = make(map[uint64]quota.Charge)
	}
	p.quota.release(m.Seq, 1) // an earlier attempt
	p.quota.charges[m.Seq] = charge
	return quota.Charge{}
}

// release releases the charges of some consecutive sequences. The caller holds producer.mu.
func (q *producerQuota) release(first, count uint64) {
	for i := uint64(0); i < count && len(q.charges) > 0; i++ {
		q.charges[first+i].Release()
		delete(q.charges, first+i)
	}
}

// releaseCharges releases the charges of the messages that get no answer on this stream.
func (p *producer) releaseCharges() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for seq := range p.quota.charges {
		p.quota.release(seq, 1)
	}
}
