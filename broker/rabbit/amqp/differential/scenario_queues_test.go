//go:build system

package differential

import (
	"fmt"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// This file has the workloads about what queues keep, and in which order.

// pipeline publishes bursts through an exchange into queues, whose consumers may stall or vanish meanwhile.
type pipeline struct {
	Publishers, Prefetch int
	Burst                burst
	Consumers            []string // how the consumer of each queue behaves
}

func drawPipeline(d draw, connections int) workload {
	w := pipeline{Publishers: d.between(1, connections-8), Prefetch: pick(d, 0, 10, 300)}
	w.Burst = burst{Count: d.between(500, 4000)/w.Publishers + 1, Size: pick(d, 0, 100, 3000), Transaction: d.oneIn(4)}
	for range d.between(1, 4) {
		w.Consumers = append(w.Consumers, pick(d, "reads", "stalls", "vanishes"))
	}
	return w
}

func (w pipeline) run(r *run) {
	c := r.dial()
	exchange, queues := c.exchange("all", "fanout"), make([]string, len(w.Consumers))
	for i := range queues {
		queues[i] = c.queue(fmt.Sprint("q", i), nil)
		check(c.QueueBind(queues[i], "", exchange, false, nil))
	}
	var confirmed []id
	got, total := make([][]amqp091.Delivery, len(queues)), w.Publishers*w.Burst.Count
	r.beside(
		func() { confirmed, _ = r.sendAtOnce(exchange, "", w.Publishers, w.Burst) },
		func() { r.each(len(queues), func(i int) { got[i] = w.consume(r, queues[i], w.Consumers[i], total) }) })
	for i := range queues {
		r.report("queue %d: %s", i, compare(confirmed, got[i]))
	}
}

func (w pipeline) consume(r *run, queue, behaviour string, total int) []amqp091.Delivery {
	c := r.dial()
	deliveries := c.consume(queue, w.Prefetch)
	switch behaviour {
	case "stalls":
		time.AfterFunc(2*time.Second, c.stall())
	case "vanishes": // with a message that it has not acknowledged
		<-deliveries
		c.vanish()
		c = r.dial()
		for must(c.QueueDeclarePassive(queue, true, false, false, false, nil)).Consumers > 0 {
			time.Sleep(10 * time.Millisecond)
		}
		deliveries = c.consume(queue, w.Prefetch)
	}
	return take(deliveries, total, true)
}

// delays gives each task a queue of its own, from which it expires into the queue of the workers.
type delays struct{ Tasks, TTL, Expires int }

func drawDelays(d draw, connections int) workload {
	ttl := pick(d, 300, 500, 1000)
	return delays{Tasks: pick(d, connections, d.between(1, connections)), TTL: ttl, Expires: 2 * ttl}
}

func (w delays) run(r *run) {
	worker := r.dial()
	exchange, queue := worker.exchange("tasks", "direct"), worker.queue("due", nil)
	check(worker.QueueBind(queue, "due", exchange, false, nil))
	clients, confirmed := make([]*client, w.Tasks), make([][]id, w.Tasks)
	r.each(w.Tasks, func(i int) { clients[i] = r.dial() })
	r.each(w.Tasks, func(i int) {
		own := clients[i].queue(fmt.Sprint("delay", i), amqp091.Table{
			"x-message-ttl": w.TTL, "x-expires": w.Expires, "x-dead-letter-exchange": exchange,
			"x-dead-letter-routing-key": "due",
		})
		check(clients[i].QueueBind(own, own, exchange, false, nil))
		confirmed[i], _ = clients[i].send(exchange, own, i, burst{Count: 1})
	})
	r.report("%d are confirmed", len(slices.Concat(confirmed...)))
	r.report("%s", compare(slices.Concat(confirmed...), take(worker.consume(queue, 0), w.Tasks, true)))
}

// waitingConsumer has room for a burst that its queue would not keep.
type waitingConsumer struct {
	Argument        string
	Value, Prefetch int
	Burst           burst
}

func drawWaitingConsumer(d draw, _ int) workload {
	w := waitingConsumer{Argument: "x-max-length", Value: pick(d, 0, 1, 100), Prefetch: pick(d, 0, 1000)}
	if d.oneIn(3) {
		w.Argument, w.Value = "x-message-ttl", 0
	}
	w.Burst = burst{Count: d.between(360, 1000), Size: pick(d, 10, 1000), Transaction: !d.oneIn(3)}
	return w
}

func (w waitingConsumer) run(r *run) {
	c := r.dial()
	queue := c.queue("short", amqp091.Table{w.Argument: w.Value})
	deliveries := c.consume(queue, w.Prefetch)
	confirmed, _ := r.sendAtOnce("", queue, 1, w.Burst)
	if r.dropsBursts { // so only its order is compared, and weida must deliver all
		got := take(deliveries, 1, true)
		confirmed = slices.DeleteFunc(confirmed, func(i id) bool {
			return !slices.ContainsFunc(got, func(d amqp091.Delivery) bool { return idOf(&d) == i })
		})
		r.report("%s", compare(confirmed, got))
		return
	}
	r.report("%s", compare(confirmed, take(deliveries, len(confirmed), true)))
}

// fullQueue publishes more than a queue without a consumer keeps.
type fullQueue struct {
	Overflow           string
	Length, Publishers int
	Burst              burst
}

func drawFullQueue(d draw, connections int) workload {
	w := fullQueue{Overflow: pick(d, dropOldest, reject, rejectToDeadLetters), Length: pick(d, 0, 1, 100)}
	w.Publishers = d.between(1, connections-2)
	w.Burst = burst{Count: d.between(200, 2000)/w.Publishers + 1, Size: pick(d, 10, 1000)}
	return w
}

func (w fullQueue) run(r *run) {
	c := r.dial()
	dead := c.queue("dead", nil)
	queue := c.queue("full", amqp091.Table{
		"x-max-length": w.Length, "x-overflow": w.Overflow, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead,
	})
	confirmed, refused := r.sendAtOnce("", queue, w.Publishers, w.Burst)
	letterCount := w.Publishers*w.Burst.Count - w.Length
	if w.Overflow == reject {
		letterCount, refused = 0, nil
	}
	letters := take(c.consume(dead, 0), letterCount, true)
	kept := take(c.consume(queue, 0), w.Length, true)
	r.report("the queue has kept %d", len(kept))
	if w.Overflow == dropOldest { // each publisher's dead letters are older than its other messages
		r.report("%s", compare(confirmed, slices.Concat(letters, kept)))
		return
	}
	r.report("kept: %s", compare(confirmed, kept))
	r.report("dead: %s", compare(refused, letters))
}

// broadcast gives each subscriber a temporary queue. A message is returned once all have left in order.
type broadcast struct {
	Subscribers int
	Exclusive   bool
	Leave       string
	Burst       burst
}

func drawBroadcast(d draw, connections int) workload {
	w := broadcast{Subscribers: d.between(1, connections-1), Exclusive: d.oneIn(2)}
	w.Leave = pick(d, "cancel", "channel", "connection")
	w.Burst = burst{Count: d.between(100, 3000)/w.Subscribers + 1, Size: 100}
	return w
}

func (w broadcast) run(r *run) {
	c := r.dial()
	exchange := c.exchange("news", "fanout")
	clients, deliveries := make([]*client, w.Subscribers), make([]<-chan amqp091.Delivery, w.Subscribers)
	r.each(w.Subscribers, func(i int) {
		clients[i] = r.dial()
		queue := must(clients[i].QueueDeclare("", !w.Exclusive, true, w.Exclusive, false, nil)).Name
		check(clients[i].QueueBind(queue, "", exchange, false, nil))
		deliveries[i] = must(clients[i].Consume(queue, "news", false, false, false, false, nil))
	})
	confirmed, _ := r.sendAtOnce(exchange, "", 1, w.Burst)
	r.each(w.Subscribers, func(i int) {
		r.report("%s", compare(confirmed, take(deliveries[i], len(confirmed), true)))
		switch w.Leave {
		case "cancel":
			check(clients[i].Cancel("news", false))
		case "channel":
			check(clients[i].Close())
		default:
			check(clients[i].conn.Close())
		}
	})
	time.Sleep(time.Second) // RabbitMQ deletes the queues after its replies
	check(c.Confirm(false))
	returns := c.NotifyReturn(make(chan amqp091.Return, 1))
	acked := must(c.PublishWithDeferredConfirm(exchange, "", true, false, amqp091.Publishing{})).Wait()
	r.report("a later message has an ack: %t, and %d returns", acked, len(returns))
}
