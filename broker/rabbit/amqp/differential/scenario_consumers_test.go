//go:build system

package differential

import (
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// This file has the workloads about how much consumers get.

// prefetch sets a prefetch count before each consumer of a channel. No consumer acknowledges.
type prefetch struct {
	Workers int
	Counts  []int
}

func drawPrefetch(d draw, connections int) workload {
	w := prefetch{Workers: d.between(1, connections-1)}
	for range d.between(1, 3) {
		w.Counts = append(w.Counts, pick(d, 1, 2, 20, 3000/w.Workers))
	}
	return w
}

func (w prefetch) run(r *run) {
	c, queues := r.dial(), make([]string, len(w.Counts))
	for i, count := range w.Counts {
		queues[i] = c.queue(fmt.Sprint("q", i), nil)
		c.send("", queues[i], 0, burst{Count: w.Workers*count + 50})
	}
	r.each(w.Workers, func(int) {
		worker, deliveries := r.dial(), make([]<-chan amqp091.Delivery, len(queues))
		for i, count := range w.Counts {
			deliveries[i] = worker.consume(queues[i], count)
		}
		time.Sleep(time.Second)
		for i, count := range w.Counts {
			r.report("consumer %d holds %d", i, len(take(deliveries[i], count, false)))
		}
	})
}

// sharedPrefetch has channels whose global prefetch count is used up by one queue. An idle worker gets all messages of
// their second queue.
type sharedPrefetch struct{ Busy, Count, Messages int }

func drawSharedPrefetch(d draw, connections int) workload {
	return sharedPrefetch{Busy: d.between(1, connections-2), Count: pick(d, 1, 4, 20), Messages: pick(d, 10, 1000)}
}

func (w sharedPrefetch) run(r *run) {
	c := r.dial()
	first, second := c.queue("first", nil), c.queue("second", nil)
	c.send("", first, 0, burst{Count: w.Busy*w.Count + 50})
	r.each(w.Busy, func(int) {
		busy := r.dial()
		check(busy.Qos(w.Count, 0, true))
		deliveries := must(busy.Consume(first, "", false, false, false, false, nil))
		r.report("a busy channel holds %d", len(take(deliveries, w.Count, false)))
		must(busy.Consume(second, "", false, false, false, false, nil))
	})
	deliveries := r.dial().consume(second, 0)
	confirmed, _ := r.sendAtOnce("", second, 1, burst{Count: w.Messages})
	r.report("the idle worker: %s", compare(confirmed, take(deliveries, w.Messages, true)))
}

// standby has consumers of a low priority. They get only what the preferred consumer has no room for.
type standby struct{ Others, Prefetch, Surplus int }

func drawStandby(d draw, connections int) workload {
	return standby{Others: d.between(1, connections-2), Prefetch: pick(d, 1, 10, 150), Surplus: pick(d, 0, 1)}
}

func (w standby) run(r *run) {
	c := r.dial()
	queue, deliveries := c.queue("jobs", nil), make([]<-chan amqp091.Delivery, w.Others)
	r.each(w.Others, func(i int) { deliveries[i] = r.dial().consume(queue, 1) })
	check(c.Qos(w.Prefetch, 0, false))
	preferred := must(c.Consume(queue, "", false, false, false, false, amqp091.Table{"x-priority": 5}))
	confirmed, _ := r.sendAtOnce("", queue, 1, burst{Count: w.Prefetch + w.Surplus*w.Others})
	r.report("the preferred consumer: %s", compare(confirmed[:w.Prefetch], take(preferred, w.Prefetch, false)))
	r.each(w.Others, func(i int) { r.report("another holds %d", len(take(deliveries[i], w.Surplus, false))) })
}

// handover cancels one single active consumer after the other. None of them acknowledges.
type handover struct{ Consumers, Prefetch int }

func drawHandover(d draw, connections int) workload {
	return handover{Consumers: d.between(2, min(connections-1, 4)), Prefetch: pick(d, 1, 10, 300)}
}

func (w handover) run(r *run) {
	queue := r.dial().queue("jobs", amqp091.Table{"x-single-active-consumer": true})
	clients, deliveries := make([]*client, w.Consumers), make([]<-chan amqp091.Delivery, w.Consumers)
	for i := range clients {
		clients[i] = r.dial()
		check(clients[i].Qos(w.Prefetch, 0, false))
		deliveries[i] = must(clients[i].Consume(queue, "tag", false, false, false, false, nil))
	}
	confirmed, _ := r.sendAtOnce("", queue, 1, burst{Count: w.Consumers * w.Prefetch})
	for i, c := range clients {
		r.report("consumer %d: %s", i, compare(confirmed[i*w.Prefetch:][:w.Prefetch], take(deliveries[i], w.Prefetch, false)))
		check(c.Cancel("tag", false))
	}
}

// requests use direct reply-to. Each request gets a series of replies.
type requests struct {
	Requesters int
	Replies    burst
	Pauses     bool // the first requester stops reading for a second
	Stalls     bool // a further requester stops reading for good, and gets large replies before the others
}

func drawRequests(d draw, connections int) workload {
	w := requests{Requesters: d.between(1, connections-5), Pauses: d.oneIn(2), Stalls: d.oneIn(3)}
	w.Replies = burst{Count: d.between(100, 3000)/w.Requesters + 1, Size: 100}
	if d.oneIn(3) {
		w.Requesters, w.Replies = d.between(1, 2), burst{Count: 300, Size: 64 << 10}
	}
	return w
}

func (w requests) run(r *run) {
	const replyTo = "amq.rabbitmq.reply-to"
	responder := r.dial()
	queue := responder.queue("requests", nil)
	incoming := responder.consume(queue, 0)
	ask := func(c *client) (replies <-chan amqp091.Delivery) {
		replies = must(c.Consume(replyTo, "", true, false, false, false, nil))
		check(c.Publish("", queue, false, false, amqp091.Publishing{ReplyTo: replyTo}))
		return replies
	}
	answer := func(count int, b burst) {
		for _, request := range take(incoming, count, true) {
			responder.send("", request.ReplyTo, 0, b)
		}
	}
	if w.Stalls {
		stalled := r.dial()
		ask(stalled)
		defer stalled.stall()()
		answer(1, burst{Count: 1000, Size: 32 << 10})
	}
	clients, replies := make([]*client, w.Requesters), make([]<-chan amqp091.Delivery, w.Requesters)
	r.each(w.Requesters, func(i int) {
		clients[i] = r.dial()
		replies[i] = ask(clients[i])
	})
	if w.Pauses {
		time.AfterFunc(afterwards+time.Second, clients[0].stall())
	}
	answer(w.Requesters, w.Replies)
	expected := make([]id, w.Replies.Count)
	for i := range expected {
		expected[i].number = i
	}
	r.each(w.Requesters, func(i int) { r.report("%s", compare(expected, take(replies[i], len(expected), false))) })
}
