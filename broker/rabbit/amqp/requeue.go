package amqp

import (
	"cmp"
	"slices"

	"weida/broker/client"
	"weida/broker/wire/schedule"
)

// A message that is requeued may be delivered again at once, so several must return in the order of their queue. That
// is the order of their offsets, unless one has had a due time. Such a message has its place from the moment when it
// was due, which a channel knows only from the order of its deliveries.

// placesMax bounds the requeued messages whose places a channel remembers.
const placesMax = 1 << 14

// messageID names a message in a queue.
type messageID struct{ queue, offset uint64 }

// places has the tags that requeued messages had at their first delivery on a channel. It stays empty until the
// channel requeues a message with a due time. consuming.mu guards it.
type places map[messageID]uint64

func hadDueTime(d *client.Delivery) bool {
	return d.Headers.Get(schedule.Header) != "" || d.Headers.Get(schedule.DeliveryTime) != ""
}

func (o *openDelivery) id() messageID { return messageID{o.from.uid, o.delivery.Offset} }

// inQueueOrder returns those of some deliveries that came from a subscription, in the order of their queues.
func (con *consuming) inQueueOrder(taken unackedList, requeues bool) []openDelivery {
	list := make([]openDelivery, 0, len(taken))
	var timed []uint64 // the uids of the queues whose order is not that of the offsets
	con.mu.Lock()
	for i := range taken {
		o := taken[i].openDelivery
		if o.from == nil {
			continue
		}
		if requeues && o.timed && !slices.Contains(timed, o.from.uid) {
			timed = append(timed, o.from.uid)
		}
		o.place = cmp.Or(con.places[o.id()], taken[i].tag)
		delete(con.places, o.id())
		list = append(list, o)
	}
	if requeues && (timed != nil || con.places != nil) {
		con.places = con.places.with(list)
	}
	con.mu.Unlock()
	place := func(o *openDelivery) uint64 {
		if slices.Contains(timed, o.from.uid) {
			return o.place
		}
		return o.delivery.Offset
	}
	slices.SortFunc(list, func(a, b openDelivery) int {
		return cmp.Or(cmp.Compare(a.from.uid, b.from.uid), cmp.Compare(b.rank(), a.rank()), cmp.Compare(place(&a), place(&b)))
	})
	return list
}

// with adds the places of some deliveries. At its bound it forgets the others, which other consumers may have got.
func (p places) with(list []openDelivery) places {
	if p == nil || len(p)+len(list) > placesMax {
		p = make(places)
	}
	for i := range list {
		p[list[i].id()] = list[i].place
	}
	return p
}
