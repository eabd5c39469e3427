package main

import (
	"context"
	"fmt"
	"slices"

	"weida/bench/internal/amqp"
	"weida/bench/internal/load"
	"weida/broker/control"
)

// contender measures the rates of a load.StreamCase on a new cluster.
type contender struct {
	name    string
	measure func() ([]float64, error)
	// target is the least ratio to this contender of the last one before it that has no target.
	target float64
}

func (o *historyBench) publish(ctx context.Context, r *run) error {
	c := load.StreamCase{Messages: o.scaled(1_000_000)}
	list := []contender{
		{"a stream", nativeRates(ctx, r, o.streamSpec(c.Limit()), c), 0},
		{"a plain queue", nativeRates(ctx, r, clusterSpec{queues: 2, replicas: load.Nodes}, c), 0.9},
	}
	return r.compareRates(append(list, o.rivalRates(ctx, r, c, "nats-publish", 1.5, 0.7)...), "publishing")
}

func (o *historyBench) read(ctx context.Context, r *run) error {
	c := load.StreamCase{Messages: o.scaled(2_000_000), Reads: true}
	list := []contender{{"a stream", nativeRates(ctx, r, o.streamSpec(0), c), 0}}
	return r.compareRates(append(list, o.rivalRates(ctx, r, c, "nats-read", 1, 0.8)...), "one reader", "ten readers")
}

func nativeRates(ctx context.Context, r *run, spec clusterSpec, c load.StreamCase) func() ([]float64, error) {
	return func() (rates []float64, err error) {
		err = r.withCluster(ctx, spec, func(n *cluster) error {
			return n.withStream(ctx, func(s *weidaStream) (err error) {
				rates, err = c.Rates(ctx, s)
				return err
			})
		})
		return rates, err
	}
}

// rivalRates returns the chosen rivals with their targets. RabbitMQ's streams do not flush, so it follows a written
// stream.
func (o *historyBench) rivalRates(ctx context.Context, r *run, c load.StreamCase, kind string, nats, rabbit float64,
) (list []contender) {
	if r.nats != "" {
		measure := func() ([]float64, error) { return onJetStream[[]float64](r, kind, c.Messages) }
		list = append(list, contender{"JetStream", measure, nats})
	}
	if slices.Contains(o.rivals, rabbitName) {
		list = append(list,
			contender{"a written stream over AMQP", func() ([]float64, error) { return o.amqpRates(ctx, r, c) }, 0},
			contender{"RabbitMQ", func() ([]float64, error) { return rabbitRates(ctx, r, c) }, rabbit})
	}
	return list
}

func (o *historyBench) amqpRates(ctx context.Context, r *run, c load.StreamCase) (rates []float64, err error) {
	spec := o.streamSpec(c.Limit())
	spec.amqp, spec.durability = true, control.Written
	err = r.withTrial(ctx, spec, func(t *trial) {
		url := t.n.urls[t.leader(queueName(0)).node]
		rates = get(t, func() ([]float64, error) { return amqp.StreamRates(ctx, url, queueName(0), false, c) })
	})
	return rates, err
}

func rabbitRates(ctx context.Context, r *run, c load.StreamCase) (rates []float64, err error) {
	err = inDir(r.dir, rabbitName, func(dir string) error {
		return withRabbitMQ(ctx, rabbitName, dir, "", func(n rabbitNodes) (err error) {
			rates, err = amqp.StreamRates(ctx, n.urls[0], queueName(0), true, c)
			return err
		})
	})
	return rates, err
}

// compareRates runs the contenders in turn, and reports the medians of the named rates.
func (r *run) compareRates(list []contender, names ...string) error {
	runs, err := inTurns(r.Samples, list, func(c contender) ([]float64, error) {
		rates, err := c.measure()
		return rates, within(c.name, err)
	})
	if err != nil {
		return err
	}
	for k, name := range names {
		var own float64
		for i, c := range list {
			rate := summarizeBy(runs[i], func(rates []float64) float64 { return rates[k] }).Median
			if r.figure(fmt.Sprintf("%s, %s, messages a second", name, c.name), rate); c.target == 0 {
				own = rate
			} else {
				r.atLeast(name+", times "+c.name, own/rate, c.target)
			}
		}
	}
	return nil
}
