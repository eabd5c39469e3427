package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weida/bench/internal/load"
)

// workload is the load at one point of a sweep.
type workload struct {
	Part     string `json:"part"`
	Queues   int    `json:"queues"`
	Bytes    int    `json:"bytes"`
	InFlight int    `json:"in_flight"` // over all queues; 0 is each producer's default window
	Consume  bool   `json:"consume"`
}

func (w workload) String() string {
	s := plural(w.Queues, "queue") + ", " + sizeName(int64(w.Bytes))
	if w.Consume {
		s += ", consumers"
	}
	return s
}

// The parts of the default plan, and the part of a plan that flags describe.
const (
	partQueues  = "queues"
	partConsume = "consume"
	partSizes   = "sizes"
	partWindow  = "window"
	partCustom  = "custom"
)

var planParts = []string{partQueues, partConsume, partSizes, partWindow}

const (
	smallBody      = 256
	largeBodyMin   = 16 << 10 // from this size on, the default in flight is inFlightLarge
	inFlightLarge  = 32
	inFlightMax    = 1 << 16
	sweepQueuesMax = 10_000
)

// defaultPlan returns the points of all parts.
func defaultPlan() (plan []workload) {
	for _, part := range []string{partQueues, partConsume} {
		for _, queues := range []int{1, 16, 128, 1000} {
			plan = append(plan, workload{part, queues, smallBody, inFlight, part == partConsume})
		}
	}
	for _, size := range []int{16 << 10, 70_000, 1 << 20} {
		plan = append(plan, workload{partSizes, 1, size, inFlightLarge, false})
	}
	for _, size := range []int{1000, 4000, 8000, 16 << 10, 64 << 10, 70_000, 256 << 10, 1 << 20} {
		plan = append(plan, workload{partWindow, 1, size, 0, false})
	}
	return plan
}

// namedPlan returns the points of the given parts.
func namedPlan(parts []string) ([]workload, error) {
	if len(parts) == 0 || slices.ContainsFunc(parts, func(p string) bool { return !slices.Contains(planParts, p) }) {
		return nil, fmt.Errorf("--plan %s: want some of %s", strings.Join(parts, ","), strings.Join(planParts, ", "))
	}
	return slices.DeleteFunc(defaultPlan(), func(w workload) bool { return !slices.Contains(parts, w.Part) }), nil
}

// customPlan returns a point for each combination of a queue count and a body size.
func customPlan(queues []int, sizes []string, flight string, consume bool) (plan []workload, err error) {
	if len(queues) == 0 || len(sizes) == 0 {
		return nil, errors.New("--queues and --sizes need at least one value")
	}
	for _, size := range sizes {
		var n sizeFlag
		if err := n.Set(size); err != nil {
			return nil, fmt.Errorf("--sizes %s: %w", size, err)
		}
		if n < 1 || n > load.BodyMax {
			return nil, fmt.Errorf("--sizes %s: want 1 B to %s; bench body measures larger ones", size, sizeName(load.BodyMax))
		}
		w := workload{Part: partCustom, Bytes: int(n), Consume: consume}
		if w.InFlight, err = parseInFlight(flight, w.Bytes); err != nil {
			return nil, err
		}
		for _, w.Queues = range queues {
			if w.Queues < 1 || w.Queues > sweepQueuesMax {
				return nil, fmt.Errorf("--queues %d: want 1 to %d", w.Queues, sweepQueuesMax)
			}
			if !slices.Contains(plan, w) {
				plan = append(plan, w)
			}
		}
	}
	return plan, nil
}

func parseInFlight(s string, size int) (int, error) {
	switch {
	case s == "window":
		return 0, nil
	case s == "auto" && size < largeBodyMin:
		return inFlight, nil
	case s == "auto":
		return inFlightLarge, nil
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || n > inFlightMax {
		return 0, fmt.Errorf("--in-flight %s: want auto, window or a number from 1 to %d", s, inFlightMax)
	}
	return n, nil
}
