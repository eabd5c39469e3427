package sweep

import (
	"fmt"
	"strings"

	"weida/bench/internal/report"
	"weida/internal/lists"
	"weida/workload/plot"
)

// curves has the legend and the colour of each broker that has a fixed name.
var curves = map[string]plot.Broker{
	"weida":            {Label: "weida, flushed", Colour: 0},
	"weida-pool":       {Label: "weida, flushed, one pool", Colour: 6},
	"weida-amqp-pool":  {Label: "weida, flushed, one pool, over AMQP", Colour: 10},
	"weida-written":    {Label: "weida, written", Colour: 4},
	"weida-redo":       {Label: "weida, flushed, redo file", Colour: 14},
	"weida-amqp":       {Label: "weida, flushed, over AMQP", Colour: 10},
	"nats-always":      {Label: "JetStream, flushed (always)", Colour: 1},
	"nats-default":     {Label: "JetStream, not flushed (default)", Colour: 2},
	"rabbitmq":         {Label: "RabbitMQ, quorum queues", Colour: 5},
	"nats-always-tls":  {Label: "JetStream, flushed, TLS between nodes", Colour: 11},
	"nats-default-tls": {Label: "JetStream, not flushed, TLS between nodes", Colour: 12},
	"rabbitmq-tls":     {Label: "RabbitMQ, TLS between nodes", Colour: 13},
}

// svg draws the sweep. The points with consumers have panels of their own.
func (d document) svg() []byte {
	image := plot.Image{
		Title: "Throughput with three replicas",
		Footer: fmt.Sprintf(
			"Medians of %s; bars show the range. Three nodes and the client share %s and one %s disk. Commit %s.",
			report.Plural(d.Samples, "run"), report.Plural(d.CPUs, "core"), d.FileSystem, d.Commit),
	}
	for _, consume := range []bool{false, true} {
		part := lists.Filter(d.Sweep.Points, func(p Point) bool { return p.Consume == consume })
		image.Parts = append(image.Parts, lists.Map(part, plotted))
	}
	for _, p := range d.Sweep.Points {
		for _, row := range p.Rows {
			image.Brokers = lists.AppendNew(image.Brokers, d.Sweep.curveOf(row.Broker))
		}
	}
	return image.SVG()
}

func (s *Result) curveOf(broker string) plot.Broker {
	curve, known := curves[broker]
	if !known {
		curve = plot.Broker{Label: broker, Colour: 3}
	}
	curve.Name = broker
	for _, l := range s.Limits {
		if l.Broker == broker { // a later limit has fewer queues
			curve.FailedAt = l.Queues
		}
	}
	return curve
}

func plotted(p Point) plot.Point {
	at := plot.Point{Queues: p.Queues, Bytes: p.Bytes, InFlight: p.InFlight, Consume: p.Consume}
	for _, r := range p.Rows {
		at.Marks = append(at.Marks, plot.Mark{
			Broker: r.Broker, Median: r.Rate.Median, Min: r.Rate.Min, Max: r.Rate.Max,
			Labelled: strings.HasPrefix(r.Broker, "weida") && !strings.Contains(r.Broker, "amqp"),
		})
	}
	return at
}
