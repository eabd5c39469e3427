package scenario

import (
	"context"
	"slices"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/bench/internal/traffic"
)

// declareAMQPBrokers declares the flags that choose the brokers and their volumes.
func (o *options) declareAMQPBrokers(f *runner.Flags, volumeRequests float64) {
	o.volume.Declare(f, volumeRequests)
	redo := f.Bool("redo", false, "give weida's nodes the setting redo")
	rivals := f.StringSlice("rival", nil,
		"brokers to run in turns with weida: rabbitmq, rabbitmq-tls, or the path of another weida binary")
	f.Check(func() (err error) {
		o.brokers, err = cluster.WithRivals([]cluster.Broker{{Name: "weida", AMQP: true, Redo: *redo}}, *rivals)
		return err
	})
	f.Want("rival", "brokers that speak AMQP", func() bool {
		return !slices.ContainsFunc(o.brokers, func(b cluster.Broker) bool { return b.Product == cluster.JetStream })
	})
}

// onEachBroker calls measure with new nodes of each broker. The names of its figures begin with name.
func (r *run) onEachBroker(ctx context.Context, measure func(name string, n cluster.Nodes) error) error {
	for _, b := range r.brokers {
		err := b.With(ctx, r.Run, &r.volume, func(n cluster.Nodes) error { return measure(b.Name+": ", n) })
		if err != nil {
			return runner.Within(b.Name, err)
		}
	}
	return nil
}

func measureTraffic(ctx context.Context, r *run) error {
	return r.onEachBroker(ctx, func(name string, n cluster.Nodes) error {
		for _, w := range traffic.Workloads {
			if !slices.Contains(r.parts, w.Name) {
				continue
			}
			figures, err := w.Run(ctx, n.URLs, r.scale)
			if err != nil {
				return err
			}
			for _, f := range figures {
				r.figure(name+f.Name, f.Value, f.Unit)
			}
			time.Sleep(time.Duration(min(r.scale, 1) * float64(time.Second))) // the broker removes the queues' files
		}
		return nil
	})
}

func measureVolume(ctx context.Context, r *run) error {
	for _, w := range traffic.SteadyWorkloads {
		if !slices.Contains(r.parts, w.Name) {
			continue
		}
		err := r.onEachBroker(ctx, func(name string, n cluster.Nodes) error {
			return r.measureSteady(ctx, name+w.Name+": ", n, w)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) measureSteady(ctx context.Context, name string, n cluster.Nodes, w traffic.Steady) error {
	var readings []cluster.Reading
	result, err := w.Run(ctx, n.URLs, r.warm, r.duration, func() error {
		reading, err := n.Read()
		readings = append(readings, reading)
		return err
	})
	if err != nil {
		return err
	}
	cost := readings[1].CostSince(readings[0], float64(result.Messages))
	r.figure(name+"p50", report.Micros(result.P50)/1000, "ms")
	r.figure(name+"p99", report.Micros(result.P99)/1000, "ms")
	r.figure(name+"requests", cost.Requests, "for a message")
	r.figure(name+"writes", cost.KiB, "KiB for a message")
	r.figure(name+"CPU time of the nodes", cost.NodesMicros, "µs for a message")
	r.figure(name+"the machine is busy", 100*cost.Busy, "%")
	return nil
}
