package harm

import (
	"weida/broker/api/status"
	"weida/broker/control"
)

// A confirmed message can wait for a queue in another place: as a dead letter in its source, or in a delayed exchange.

// waitingFor returns at most how many messages wait elsewhere for a queue, which need not exist. A queue whose leader
// gives no count adds none.
func (j *judge) waitingFor(q *control.Queue) (messages uint64) {
	count := func(source control.Queue) {
		switch live := j.Live(&source); {
		case live == nil || source.Metadata.UID == q.Metadata.UID:
		case source.Spec.Delays:
			messages += live.Present()
		default:
			messages += live.Dead
		}
	}
	for _, name := range j.State.DeadLetterSources(q.Metadata.Name) {
		source, _ := j.State.Queue(name)
		count(source)
	}
	for _, exchange := range control.RoutesOf(j.State).Upstream(q.Metadata.UID) {
		if delays, exists := j.State.DelayQueue(exchange); exists {
			count(delays)
		}
		for _, source := range j.State.QueuesWithDeadLetterExchange(exchange) {
			count(source)
		}
	}
	for _, source := range j.sourcesByKey()[q.Metadata.Name] {
		count(source)
	}
	return messages
}

// sourcesByKey returns the queues whose dead letters pass a default exchange, by the name that their key gives.
func sourcesByKey(s *control.State) map[string][]control.Queue {
	sources := make(map[string][]control.Queue)
	for _, exchange := range s.DeadLetterExchanges() {
		prefix, byKey := control.DeliveryPolicy{DeadLetterExchange: exchange}.DefaultExchangePrefix()
		if !byKey {
			continue
		}
		for _, q := range s.QueuesWithDeadLetterExchange(exchange) {
			key, _ := q.Spec.Delivery.DeadLetterKey()
			sources[prefix+key] = append(sources[prefix+key], q)
		}
	}
	return sources
}

// arrivals judges a limit that drops the messages which wait elsewhere for a queue. A new queue has only a name.
func (j *judge) arrivals(q *control.Queue, after *control.DeliveryPolicy) {
	before := &q.Spec.Delivery
	oldLength, oldBytes := dropsBeyond(before)
	length, bytes := dropsBeyond(after)
	anyOne := bytes < oldBytes || (after.TTLZero && !before.TTLZero) // whatever their number
	if (length >= oldLength && !anyOne) || after.KeepsDeadLetters() {
		return
	}
	waiting := j.waitingFor(q)
	if waiting == 0 {
		return
	}
	present := uint64(0)
	if q.Metadata.UID != 0 {
		if live := j.Live(q); live != nil {
			present = live.Present()
		}
	}
	if anyOne || present+waiting > length {
		j.harm(status.HarmMessages, "its new limits may delete messages when the dead letters or delayed messages arrive "+
			"that wait for it: up to %s", countOfMessages(waiting))
	}
}

// strandDelayed judges the messages that wait in a delayed exchange which may no longer route them.
func (j *judge) strandDelayed(exchange string) {
	q, exists := j.State.DelayQueue(exchange)
	if !exists {
		return
	}
	const text = "exchange/%s delivers no delayed message that no binding matches any more, and may drop those of AMQP; " +
		"it has %s"
	switch live := j.Live(&q); {
	case live == nil:
		j.harm(status.HarmMessages, text, exchange, "an unknown number")
	case live.Present() > 0:
		j.harm(status.HarmMessages, text, exchange, countOfMessages(live.Present()))
	}
}
