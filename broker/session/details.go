package session

import (
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
)

// detailer makes the MESSAGE_DETAILS frames for one piece of a peek.
type detailer struct {
	times describer
	held  map[uint64]wire.MessageDetails // by offset; only the fields about the consumer are set
}

// newDetailer looks up who has the messages, which are in order. It names only the consumers that the caller may know.
func (s *session) newDetailer(q *engine.Queue, times describer, list []queue.Message) detailer {
	d := detailer{times: times, held: make(map[uint64]wire.MessageDetails)}
	if len(list) == 0 {
		return d
	}
	table := s.server.o.Access
	who, _ := table.Lookup(s.key)
	for h := range q.Held(list[0].Offset, list[len(list)-1].Offset) {
		f := wire.MessageDetails{Held: true, HeldFor: uint64(h.For.Milliseconds())}
		if who.SeesConsumersOf(q.Name()) || h.Identity == who.Owner {
			f.Subscription, f.Client, f.From = h.Subscription, table.LookupOwner(h.Identity).Name, h.From
		}
		d.held[h.Offset] = f
	}
	return d
}

func (d detailer) describe(m *queue.Message) *wire.MessageDetails {
	f := d.held[m.Offset]
	f.Offset, f.Age, f.Error = m.Offset, d.times.age(m), m.Error
	return &f
}
