package sweep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/runner"
	"weida/internal/lists"
	"weida/workload/load/weidaload"
)

// step is one pass.
type step struct {
	broker cluster.Broker
	Workload
}

const (
	// slowSetupQueues is the number of queues above which a rival's second attempt would take too long.
	slowSetupQueues = 1000
	// longPass is the least duration of a pass above weidaload.ProducersMax queues. Such a cluster takes many minutes to
	// create, so it makes one pass. Its replicas close in bursts, which a short pass could miss.
	longPass = time.Minute
)

// schedule returns the steps in order. The brokers take turns on each point, so that a change in the machine's speed
// affects them all. A different one goes first in each run.
func schedule(points []Workload, brokers []cluster.Broker, runs int) (steps []step) {
	for run := range runs {
		for _, w := range points {
			if w.Queues > weidaload.ProducersMax && run < runs-1 {
				continue
			}
			for i := range brokers {
				steps = append(steps, step{brokers[(run+i)%len(brokers)], w})
			}
		}
	}
	return steps
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	steps := lists.Filter(schedule(o.points, o.brokers, r.Samples), func(s step) bool {
		if s.broker.Pooled {
			return !s.broker.AMQP || s.Queues <= weidaload.ProducersMax
		}
		return s.Queues <= o.plainMax
	})
	return o.runSteps(steps, r.Announce, func(s step) (p cluster.Pass, _ error) {
		err := s.broker.With(ctx, r, &o.volume, func(n cluster.Nodes) (err error) {
			p, err = n.Bench(ctx, r.Weida, o.loadOf(s))
			return err
		})
		return p, err
	})
}

// isRival reports whether the step's broker is another product than weida.
func (s step) isRival() bool { return s.broker.Product != cluster.Weida }

func (o *Bench) loadOf(s step) cluster.Load {
	l := cluster.Load{
		Queues: s.Queues, Bytes: s.Bytes, InFlight: o.inFlight, Consume: s.Consume, Unflushed: s.broker.Unflushed,
		Pooled: s.broker.Pooled, Warm: o.warm, Duration: o.duration,
	}
	if s.Queues > weidaload.ProducersMax {
		l.Duration = max(l.Duration, longPass)
	}
	if s.isRival() {
		l.ReadyWithin = o.rivalLimit
	}
	return l
}

// runSteps sets the result, also after a failure. A failure of a rival says nothing about weida, and would cost the
// rest of a long run. A rival therefore gets a second attempt. With many queues it leaves the sweep instead.
func (o *Bench) runSteps(steps []step, announce func(string), measure func(step) (cluster.Pass, error)) error {
	passes := make(map[step][]cluster.Pass)
	defer o.summarize(passes)
	for i, s := range steps {
		name := fmt.Sprintf("%s, %v", s.broker.Name, s.Workload)
		hasLeft := func(l limit) bool { return l.Broker == s.broker.Name && l.Queues <= s.Queues }
		if slices.ContainsFunc(o.result.Limits, hasLeft) {
			continue
		}
		announce(fmt.Sprintf("pass %d of %d: %s", i+1, len(steps), name))
		p, err := measure(s)
		if err != nil && s.isRival() && (errors.Is(err, cluster.ErrNotReady) || s.Queues > slowSetupQueues) {
			o.result.Limits = append(o.result.Limits, limit{s.broker.Name, s.Queues, err.Error()})
			continue
		}
		if err != nil && s.isRival() {
			o.result.Repeated = append(o.result.Repeated, fmt.Sprintf("%s: %v", name, err))
			p, err = measure(s)
		}
		if err != nil {
			return runner.Within(name, err)
		}
		passes[s] = append(passes[s], p)
	}
	return nil
}
