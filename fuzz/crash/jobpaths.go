package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// The exchanges of the jobs. A publisher's routing key is the name of the job's first queue.
const (
	jobExchange    = "jobs"        // direct
	failedExchange = "jobs-failed" // fanout; it takes the dead letters of workQueue
	// changingKey leads from jobExchange to workQueue while its binding exists and is not stopped.
	changingKey = "changing"
)

// The queues of the jobs.
const (
	workQueue      = "jobs-work"
	keptQueue      = "jobs-failed-kept"
	handledQueue   = "jobs-failed-handled"
	expiringQueue  = "jobs-failed-expiring"
	changingQueue  = "jobs-failed-changing" // its binding comes and goes
	rejectingQueue = "jobs-rejecting"
	limitedQueue   = "jobs-limited"
	ownedQueue     = "jobs-owned" // a client declares it that is then revoked with a take-over
	ownedKeptQueue = "jobs-owned-kept"

	plainLoop   = "jobs-loop"
	ttlLoop     = "jobs-loop-ttl"
	writtenLoop = "jobs-loop-written"
	keylessLoop = "jobs-loop-keyless"
	selfLoop    = "jobs-loop-self"
)

const (
	// loopRejects is how often a worker rejects a job in a retry loop before it handles it.
	loopRejects = 2
	// waitMillis is the time to live in the queues that have no consumer.
	waitMillis = 200
)

// fate is how a job's copy ends in one queue.
type fate string

const (
	handled   fate = "handled"
	stored    fate = "stored"
	rejected  fate = "dropped by a reject"
	expired   fate = "dropped at its time to live"
	exhausted fate = "dropped at its delivery limit"
)

var fates = []fate{handled, stored, rejected, expired, exhausted}

// action is what a worker does with a delivery from a job's first queue.
type action int

const (
	ack           action = iota
	requeueOnce          // and ack the next delivery
	dieOnce              // cut the connection, and ack the next delivery
	republish            // publish a new job with a stack trace, and ack after its confirm
	reject               // without a requeue
	rejectInLoop         // loopRejects times, and then ack
	requeueAlways        // until the queue's delivery limit
)

// jobEnd is a queue in which a job must end.
type jobEnd struct {
	queue    string
	fate     fate
	optional bool // the queue may miss the job
}

// jobPath is what happens to a job from its publish to its ends.
type jobPath struct {
	name   string
	queue  string // the first one
	action action
	ends   []jobEnd
}

func endIn(queue string, f fate) []jobEnd { return []jobEnd{{queue: queue, fate: f}} }

func handledIn(name, queue string, a action) *jobPath {
	return &jobPath{name, queue, a, endIn(queue, handled)}
}

var failedEnds = []jobEnd{
	{queue: keptQueue, fate: stored},
	{queue: handledQueue, fate: handled},
	{queue: expiringQueue, fate: expired},
	{queue: changingQueue, fate: stored, optional: true},
}

// publishedPaths are the paths that publishers choose from. Their bindings must route at all times.
var publishedPaths = []*jobPath{
	handledIn("handled at once", workQueue, ack),
	handledIn("handled after a nack", workQueue, requeueOnce),
	handledIn("handled after its worker died", workQueue, dieOnce),
	handledIn("republished by its worker", workQueue, republish),
	{"rejected into several queues", workQueue, reject, failedEnds},
	handledIn("retry loop", plainLoop, rejectInLoop),
	handledIn("retry loop with two times to live", ttlLoop, rejectInLoop),
	handledIn("retry loop through a written queue", writtenLoop, rejectInLoop),
	handledIn("retry loop by the message's own key", keylessLoop, rejectInLoop),
	handledIn("retry loop of one queue", selfLoop, rejectInLoop),
	{"rejected without a dead-letter route", rejectingQueue, reject, endIn(rejectingQueue, rejected)},
	{"exhausted without a dead-letter route", limitedQueue, requeueAlways, endIn(limitedQueue, exhausted)},
	{"exhausted on the route that is taken over", ownedQueue, requeueAlways, endIn(ownedKeptQueue, stored)},
}

var (
	// tracePath is that of the jobs that workers publish, with an edited header and a stack trace of 9 or 100 kB. The
	// worker acknowledges the old job after the confirm.
	tracePath = &jobPath{"with a stack trace, rejected into several queues", workQueue, reject, failedEnds}
	// changingPath is that of the jobs with changingKey that are routed. The others are nacked, returned or dropped,
	// because that binding is made, stopped and removed in turn.
	changingPath = handledIn("through a binding that changes", workQueue, ack)

	jobPaths = slices.Concat(publishedPaths, []*jobPath{tracePath, changingPath})
)

// workedQueues have workers. keptQueues keep their messages. All others are empty at the end.
var (
	workedQueues = []string{
		workQueue, handledQueue, rejectingQueue, limitedQueue, ownedQueue,
		plainLoop, ttlLoop, writtenLoop, keylessLoop, selfLoop,
	}
	keptQueues = []string{keptQueue, changingQueue, ownedKeptQueue}
)

// jobQueue is the declaration of a queue, and of its binding with its name as the key.
type jobQueue struct {
	name      string
	exchange  string // "" for no binding
	arguments amqp.Table
	written   bool
}

// deadLetters returns the arguments of a dead-letter route. An empty key or a ttl of 0 is left out.
func deadLetters(exchange, key string, ttl int) amqp.Table {
	arguments := amqp.Table{"x-dead-letter-exchange": exchange}
	if key != "" {
		arguments["x-dead-letter-routing-key"] = key
	}
	if ttl > 0 {
		arguments["x-message-ttl"] = ttl
	}
	return arguments
}

// applicationQueues returns the queues that the application declares at its start.
func applicationQueues(withWritten bool) []jobQueue {
	const wait = "-wait"
	list := []jobQueue{
		{name: workQueue, exchange: jobExchange, arguments: deadLetters(failedExchange, "", 0)},
		{name: keptQueue, exchange: failedExchange},
		{name: handledQueue, exchange: failedExchange},
		{name: expiringQueue, exchange: failedExchange, arguments: amqp.Table{"x-message-ttl": waitMillis}},
		{name: changingQueue},
		{name: rejectingQueue, exchange: jobExchange},
		{name: limitedQueue, exchange: jobExchange, arguments: amqp.Table{"x-delivery-limit": 2}},
		{name: keylessLoop, exchange: jobExchange, arguments: deadLetters(keylessLoop, "", 0)},
		{name: keylessLoop + wait, exchange: keylessLoop, arguments: deadLetters("", "", waitMillis)},
		{name: selfLoop, exchange: jobExchange, arguments: deadLetters("", selfLoop, 0)},
	}
	for _, loop := range []struct {
		name string
		ttl  int
	}{{plainLoop, 0}, {ttlLoop, 2000}, {writtenLoop, 0}} {
		list = append(list,
			jobQueue{name: loop.name, exchange: jobExchange, arguments: deadLetters(jobExchange, loop.name+wait, loop.ttl)},
			jobQueue{
				name: loop.name + wait, exchange: jobExchange, arguments: deadLetters(jobExchange, loop.name, waitMillis),
				written: withWritten && loop.name == writtenLoop,
			})
	}
	return list
}

// ownedQueues are declared by one client only.
var ownedQueues = []jobQueue{
	{name: ownedKeptQueue},
	{name: ownedQueue, exchange: jobExchange, arguments: amqp.Table{
		"x-delivery-limit": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": ownedKeptQueue,
	}},
}

// declare declares the queue, its exchange and the binding.
func (q jobQueue) declare(ch *amqp.Channel) error {
	if _, err := ch.QueueDeclare(q.name, !q.written, false, false, false, q.arguments); err != nil || q.exchange == "" {
		return err
	}
	kind := amqp.ExchangeFanout
	if q.exchange == jobExchange {
		kind = amqp.ExchangeDirect
	}
	if err := ch.ExchangeDeclare(q.exchange, kind, true, false, false, false, nil); err != nil {
		return err
	}
	return ch.QueueBind(q.name, q.name, q.exchange, false, nil)
}

// The headers of a job.
const (
	stepHeader  = "step"
	traceHeader = "x-exception-stacktrace"
)

// traceOf returns the stack trace of a republished job. One in eight has 100 kB, and the others 9 kB.
func traceOf(id int) string {
	size := 9_000
	if id%8 == 0 {
		size = 100_000
	}
	line := fmt.Sprintf("\tat worker.handle(job %d)\n", id)
	return strings.Repeat(line, size/len(line))
}

// jobMessage returns the job with an id. For tracePath it edits the headers of the failed delivery.
func jobMessage(id int, path *jobPath, failed amqp.Table) amqp.Publishing {
	m := amqpMessageOf(id)
	m.Headers = amqp.Table{}
	maps.Copy(m.Headers, failed)
	m.Headers[stepHeader] = path.name
	if path == tracePath {
		m.Headers[traceHeader] = traceOf(id)
	}
	return m
}

// checkJob returns an error unless a delivery has the body and the headers of the job with an id.
func checkJob(id int, path *jobPath, d *amqp.Delivery) error {
	for name, value := range jobMessage(id, path, nil).Headers {
		if d.Headers[name] != value {
			return fmt.Errorf("job %d has the header %s: %.80q", id, name, d.Headers[name])
		}
	}
	return checkBody(id, d.Body)
}

// rejectsOf returns how often a delivery was rejected before, according to its header x-death.
func rejectsOf(d *amqp.Delivery) (rejects int64) {
	deaths, _ := d.Headers["x-death"].([]any)
	for _, entry := range deaths {
		if death, _ := entry.(amqp.Table); death["reason"] == "rejected" {
			count, _ := death["count"].(int64)
			rejects += count
		}
	}
	return rejects
}
