package traffic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rabbitmq/amqp091-go"
)

// Steady sends small messages at a constant rate, each to a random one of some queues with workers.
type Steady struct {
	Name              string
	queues, perSecond int
}

// SteadyWorkloads are the workloads of a cluster that many applications share.
var SteadyWorkloads = []Steady{{"spread-200x500", 200, 500}, {"sparse-1000x100", 1000, 100}}

// SteadyResult describes the measured time of a run.
type SteadyResult struct {
	Messages int
	// P50 and P99 count from the time at which a message was due to be sent until its delivery.
	P50, P99 time.Duration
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

func (r *steadyRun) measure(warmUp, duration time.Duration, mark func() error) (result SteadyResult, err error) {
	if err := r.open(); err != nil {
		return result, err
	}
	if err := r.send(int(warmUp.Seconds()*float64(r.perSecond)), false); err != nil {
		return result, err
	}
	if err := mark(); err != nil {
		return result, err
	}
	took, err := r.latencies(duration)
	if err != nil {
		return result, err
	}
	slices.Sort(took)
	return SteadyResult{len(took), took[len(took)/2], took[len(took)*99/100]}, mark()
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

// servedQueues declares n durable queues. Each has a worker that calls handle and then acknowledges.
func (s *session) servedQueues(n int, handle func(amqp091.Delivery) error) ([]string, error) {
	const connections = 6
	names := make([]string, n)
	return names, s.parallel(min(n, connections), func(first int) error {
		ch, err := s.channel(withPrefetch(100))
		for i := first; err == nil && i < n; i += connections {
			names[i] = s.newName()
			if err = declareQuorum(ch, names[i]); err == nil {
				err = s.consume(ch, names[i], handle)
			}
		}
		return err
	})
}
