package main

import "fmt"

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
func (w workload) target(rival string) float64 {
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
func (s *sweep) check(r *report) {
	r.Gates = nil
	var window []sweepPoint
	for _, p := range s.Points {
		for _, row := range p.Rows {
			if want := p.target(row.Broker); want > 0 && row.Ratio > 0 {
				r.atLeast(fmt.Sprintf("%v, times %s", p.workload, row.Broker), row.Ratio, want)
			}
			if row.Broker == natsDefault && p.Part == partQueues && row.WrittenRatio > 0 {
				r.atLeast(fmt.Sprintf("%v, written, times %s", p.workload, row.Broker), row.WrittenRatio, writtenTargets[p.Queues])
			}
			if ratio := p.ratio(s2Name, row); p.Part == partJSON && ratio > 0 &&
				(row.Broker == natsAlways || row.Broker == natsS2) {
				r.atLeast(fmt.Sprintf("%v, S2, times %s", p.workload, row.Broker), ratio, jsonTarget)
			}
			if ratio := p.ratio(amqpName, row); row.Broker == rabbitName && ratio > 0 &&
				(p.Part == partQueues || p.Part == partConsume) {
				r.atLeast(fmt.Sprintf("%v, over AMQP, times %s", p.workload, row.Broker), ratio, 1)
			}
			if row.Broker == weidaName && p.Part == partConsume && p.Queues == shareQueues && row.Share > 0 {
				r.atLeast(fmt.Sprintf("%v, times the rate without", p.workload), row.Share, shareMin)
			}
		}
		if p.Part == partWindow {
			window = append(window, p)
		}
	}
	if f, ok := largestFall(window, weidaName); ok {
		r.atLeast("MB/s at the default window, times that of the next smaller size", 1-f.Share, 1-fallMax)
	}
}
