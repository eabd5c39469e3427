package sweep

import (
	"fmt"

	"weida/bench/internal/drivers"
	"weida/bench/internal/report"
)

// The targets of the default plan: weida's rate as a multiple of JetStream's with sync_interval: always.
var (
	queuesTargets = map[int]float64{1: 1.6, 16: 2.4, 128: 3.5, 1000: 3.5}
	sizesTargets  = map[int]float64{16 << 10: 1, 70_000: 1, 1 << 20: 0.9}
)

// writtenTargets are the targets of written queues, as a multiple of the rate of JetStream's default.
var writtenTargets = map[int]float64{1: 1, 16: 1, 128: 1.5, 1000: 1.5}

const (
	// manyQueuesMin is the number of queues from which weida must be as fast as JetStream without flushes.
	manyQueuesMin = 128
	// jsonTarget is the least rate of JSON bodies with S2, as a multiple of that of JetStream with flushes.
	jsonTarget = 2
	// shareMin is the least rate with consumers, as a share of the rate without, at shareQueues queues.
	shareMin, shareQueues = 0.45, 1000
	// fallMax is the largest allowed loss of MB/s from one body size to the next.
	fallMax = 0.2
)

// target returns the least ratio to a rival that the workload must reach, or 0 if it has none.
func (w Workload) target(rival string) float64 {
	switch {
	case rival == natsAlways && w.Part == partQueues:
		return queuesTargets[w.Queues]
	case rival == natsAlways && w.Part == partSizes:
		return sizesTargets[w.Bytes]
	case rival == natsAlways && w.Part == partConsume:
		return 1
	case rival == natsDefault && w.Part == partQueues && w.Queues >= manyQueuesMin:
		return 1
	}
	return 0
}

// check compares the points of the named parts with their targets.
func (s *Result) check(r *report.Report) {
	r.Gates = nil
	var window []Point
	for _, p := range s.Points {
		for _, row := range p.Rows {
			if want := p.target(row.Broker); want > 0 && row.Ratio > 0 {
				r.AtLeast(fmt.Sprintf("%v, times %s", p.Workload, row.Broker), row.Ratio, want)
			}
			if row.Broker == natsDefault && p.Part == partQueues && row.WrittenRatio > 0 {
				r.AtLeast(fmt.Sprintf("%v, written, times %s", p.Workload, row.Broker), row.WrittenRatio, writtenTargets[p.Queues])
			}
			if ratio := p.ratio(S2Name, row); p.Part == partJSON && ratio > 0 &&
				(row.Broker == natsAlways || row.Broker == natsS2) {
				r.AtLeast(fmt.Sprintf("%v, S2, times %s", p.Workload, row.Broker), ratio, jsonTarget)
			}
			if ratio := p.ratio(drivers.AMQPName, row); row.Broker == drivers.RabbitName && ratio > 0 &&
				(p.Part == partQueues || p.Part == partConsume) {
				r.AtLeast(fmt.Sprintf("%v, over AMQP, times %s", p.Workload, row.Broker), ratio, 1)
			}
			if row.Broker == drivers.WeidaName && p.Part == partConsume && p.Queues == shareQueues && row.Share > 0 {
				r.AtLeast(fmt.Sprintf("%v, times the rate without", p.Workload), row.Share, shareMin)
			}
		}
		if p.Part == partWindow {
			window = append(window, p)
		}
	}
	if f, ok := largestFall(window, drivers.WeidaName); ok {
		r.AtLeast("MB/s at the default window, times that of the next smaller size", 1-f.Share, 1-fallMax)
	}
}
