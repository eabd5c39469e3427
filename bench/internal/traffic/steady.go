package traffic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rabbitmq/amqp091-go"
)

// Steady sends small messages at a constant rate, each to a random one of some queues with workers.
type Steady struct {
	Name              string
	queues, perSecond int
	neighbour         neighbour // runs beside the messages; may be nil
}

// neighbour sets up other traffic, and returns how many clients repeat which step.
type neighbour func(*session) (clients int, step func(*amqp091.Channel) error, err error)

// SteadyWorkloads are the workloads of a cluster that many applications share.
var SteadyWorkloads = []Steady{
	{"spread-20x1000", 20, 1000, nil},
	{"spread-200x500", 200, 500, nil},
	{"sparse-1000x100", 1000, 100, nil},
	{"quiet", 1, 100, nil},
	{"beside-bodies", 1, 100, (*session).largeBodies},
	{"beside-churn", 1, 100, (*session).temporaryQueues},
	{"beside-fanout", 1, 100, (*session).wideFanOut},
}

// SteadyResult describes the measured time of a run.
type SteadyResult struct {
	Messages int
	// P50 and P99 count from the time at which a message was due to be sent until its delivery.
	P50, P99 time.Duration
	// Minutes has both for each minute's worth of deliveries.
	Minutes []Percentiles
	// NeighbourRate is the neighbour's steps a second, or 0.
	NeighbourRate float64
	// P50Alone and NeighbourAlone are the same figures without the other's traffic. They are 0 without a neighbour.
	P50Alone       time.Duration
	NeighbourAlone float64
}

// Percentiles describe some latencies.
type Percentiles struct{ P50, P99 time.Duration }

func percentilesOf(took []time.Duration) Percentiles {
	sorted := slices.Sorted(slices.Values(took))
	return Percentiles{sorted[len(sorted)/2], sorted[len(sorted)*99/100]}
}

// steadyTimeout is what a run may take beyond its warm-up and its duration.
const steadyTimeout = 10 * time.Minute

// Run runs the workload against the nodes at the URLs, and leaves its queues there. It calls mark at the start and at
// the end of the measured time.
func (w Steady) Run(ctx context.Context, urls []string, warmUp, duration time.Duration, mark func() error) (
	SteadyResult, error,
) {
	ctx, cancel := context.WithTimeout(ctx, 2*(warmUp+duration)+steadyTimeout)
	defer cancel()
	r := &steadyRun{session: newSession(ctx, w.Name, urls, 1), Steady: w, epoch: time.Now()}
	result, err := r.measure(warmUp, duration, mark)
	if err := r.finish(err); err != nil {
		return result, fmt.Errorf("%s: %w", w.Name, err)
	}
	return result, nil
}

// steadyRun is one run of a Steady workload.
type steadyRun struct {
	*session
	Steady
	epoch   time.Time
	targets []string
	out     []*amqp091.Channel

	mu   sync.Mutex
	left *countdown // of the measured messages
	took []time.Duration
}

// dueHeader has the nanoseconds after the epoch at which a measured message was due.
const dueHeader = "due"

// aloneDivisor gives the part of the measured time for which the messages and their neighbour each run alone first.
const aloneDivisor = 3

func (r *steadyRun) measure(warmUp, duration time.Duration, mark func() error) (result SteadyResult, err error) {
	if err := r.open(); err != nil {
		return result, err
	}
	if err := r.send(int(warmUp.Seconds()*float64(r.perSecond)), false); err != nil {
		return result, err
	}
	var steps atomic.Int64
	if r.neighbour != nil {
		alone, err := r.latencies(duration / aloneDivisor)
		if err == nil {
			err = r.startNeighbour(&steps)
		}
		if err != nil {
			return result, err
		}
		time.Sleep(warmUp)
		rate := rateOf(&steps)
		time.Sleep(duration / aloneDivisor)
		result.P50Alone, result.NeighbourAlone = percentilesOf(alone).P50, rate()
	}
	if err := mark(); err != nil {
		return result, err
	}
	rate := rateOf(&steps)
	took, err := r.latencies(duration)
	if err != nil {
		return result, err
	}
	result.Messages, result.NeighbourRate = len(took), rate()
	all := percentilesOf(took)
	result.P50, result.P99 = all.P50, all.P99
	for minute := range slices.Chunk(took, 60*r.perSecond) {
		result.Minutes = append(result.Minutes, percentilesOf(minute))
	}
	return result, mark()
}

// rateOf returns a function that gives the steps a second since this call.
func rateOf(steps *atomic.Int64) func() float64 {
	before, began := steps.Load(), time.Now()
	return func() float64 { return float64(steps.Load()-before) / time.Since(began).Seconds() }
}

// latencies sends messages for a time, and returns their latencies in the order of delivery. There is at least one.
func (r *steadyRun) latencies(duration time.Duration) ([]time.Duration, error) {
	n := max(1, int(duration.Seconds()*float64(r.perSecond)))
	left := newCountdown(n)
	r.mu.Lock()
	r.left, r.took = left, nil
	r.mu.Unlock()
	err := r.send(n, true)
	if err == nil {
		err = r.await(left)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.took), err
}

// open declares the queues, and sends each a message through every node, so that no route is opened later.
func (r *steadyRun) open() (err error) {
	if r.targets, err = r.servedQueues(r.Steady.queues, r.delivered); err != nil {
		return err
	}
	if r.out, err = r.channels(len(r.urls), nil); err != nil {
		return err
	}
	for _, queue := range r.targets {
		for _, ch := range r.out {
			if err := ch.Publish("", queue, false, false, small.message()); err != nil {
				return err
			}
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func (r *steadyRun) delivered(d amqp091.Delivery) error {
	due, measured := d.Headers[dueHeader].(int64)
	if !measured || d.Redelivered {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.took = append(r.took, time.Since(r.epoch)-time.Duration(due))
	return r.left.count(d)
}

// send sends n messages at the workload's rate.
func (r *steadyRun) send(n int, measured bool) error {
	first := time.Since(r.epoch)
	for i := range n {
		due, m := first+time.Duration(i)*time.Second/time.Duration(r.perSecond), small.message()
		if measured {
			m.Headers = amqp091.Table{dueHeader: int64(due)}
		}
		time.Sleep(due - time.Since(r.epoch))
		if err := r.out[i%len(r.out)].Publish("", r.targets[rand.N(len(r.targets))], false, false, m); err != nil {
			return err
		}
	}
	return nil
}

// startNeighbour runs the neighbour until the session ends, and counts its steps.
func (r *steadyRun) startNeighbour(steps *atomic.Int64) error {
	clients, step, err := r.neighbour(r.session)
	if err != nil {
		return err
	}
	channels, err := r.channels(clients, withConfirms)
	for _, ch := range channels {
		r.background(func() error {
			for {
				if err := step(ch); err != nil {
					return err
				}
				steps.Add(1)
			}
		})
	}
	return err
}

// servedQueues declares n durable queues. Each has a worker that calls handle and then acknowledges.
func (s *session) servedQueues(n int, handle func(amqp091.Delivery) error) ([]string, error) {
	const connections = 6
	names := make([]string, n)
	return names, s.parallel(min(n, connections), func(first int) error {
		ch, err := s.channel(withPrefetch(100))
		for i := first; err == nil && i < n; i += connections {
			names[i] = s.newName()
			if err = declareQuorum(ch, names[i]); err == nil {
				err = s.consume(ch, names[i], true, handle)
			}
		}
		return err
	})
}

func discard(amqp091.Delivery) error { return nil }

// largeBodies is a neighbour whose step is one confirmed message of about 500 KB.
func (s *session) largeBodies() (int, func(*amqp091.Channel) error, error) {
	queues, err := s.servedQueues(1, discard)
	return 16, func(ch *amqp091.Channel) error { return publish(ch, "", queues[0], sizes{400_000, 600_000}, 1) }, err
}

// temporaryQueues is a neighbour whose step is the life of a reply queue.
func (s *session) temporaryQueues() (int, func(*amqp091.Channel) error, error) {
	return 20, func(ch *amqp091.Channel) error {
		queue, err := declareTemporary(ch)
		if err != nil {
			return err
		}
		if err := ch.Publish("", queue, false, false, amqp091.Publishing{Body: []byte("reply")}); err != nil {
			return err
		}
		_, err = ch.QueueDelete(queue, false, false, false)
		return err
	}, nil
}

// wideFanOut is a neighbour whose step is one confirmed message to 100 queues.
func (s *session) wideFanOut() (int, func(*amqp091.Channel) error, error) {
	queues, err := s.servedQueues(100, discard)
	if err != nil {
		return 0, nil, err
	}
	exchange := s.newName()
	_, err = s.channel(func(ch *amqp091.Channel) error {
		err := ch.ExchangeDeclare(exchange, "fanout", true, false, false, false, nil)
		for i := 0; err == nil && i < len(queues); i++ {
			err = ch.QueueBind(queues[i], "", exchange, false, nil)
		}
		return err
	})
	return 3, func(ch *amqp091.Channel) error { return publish(ch, exchange, "", small, 1) }, err
}
