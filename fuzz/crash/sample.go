package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/workload/checker"
)

// sample is the cumulative counts at one time.
type sample struct {
	at               time.Duration
	acked, delivered int
}

// acknowledged returns the number of sends that were committed.
func acknowledged(c checker.Counted) int { return c.Written + c.Flushed }

// change is a leader change of one group.
type change struct {
	at    time.Duration
	group string
	to    string
}

// sampling samples the run twice a second for the progress line and the picture, until ctx ends. With --break it calls
// enough at the first violation.
func (r *run) sampling(ctx context.Context, enough func()) {
	rng := rand.New(rand.NewPCG(r.o.seed, 3))
	leaders := make(map[string]string)
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		c := r.history.Counted()
		r.mu.Lock()
		r.samples = append(r.samples, sample{r.now(), acknowledged(c), c.Delivered})
		r.mu.Unlock()
		if n%2 == 0 {
			r.leaders(ctx, rng, leaders)
		}
		if bad := r.progress(c); bad > 0 && r.noticed == 0 {
			r.noticed = r.now()
			if r.o.broken != "" {
				enough()
			}
		}
	}
}

// leaders asks a node for the leaders and records the changes.
func (r *run) leaders(ctx context.Context, rng *rand.Rand, was map[string]string) {
	api := r.anyone(rng)
	if api == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	cuts, allUp := r.cuts.Load(), !slices.ContainsFunc(r.nodes, func(s *node) bool { return !s.usable() })
	s, err := api.Cluster(ctx)
	if err != nil {
		return // it is down, or cut off
	}
	if s.Healthy && allUp {
		r.noteRecovered(cuts)
	}
	for _, g := range s.Groups {
		if g.Leader == "" {
			continue
		}
		key := g.Group
		if g.Group != status.ControlName {
			key = fmt.Sprintf("%s/%d", g.Group, g.ID)
		}
		if old := was[key]; old != "" && old != g.Leader {
			r.mu.Lock()
			r.elected = append(r.elected, change{r.now(), g.Group, g.Leader})
			r.mu.Unlock()
		}
		was[key] = g.Leader
	}
}

// progressEvery is the interval of the progress line if the output is not a terminal.
const progressEvery = 10 * time.Second

// progress prints the progress line and returns the number of violations.
func (r *run) progress(c checker.Counted) (bad int) {
	bad = r.history.Broken()
	r.mu.Lock()
	bad += len(r.problems)
	text := fmt.Sprintf("%s of %s · seed %d · %d acknowledged, %d delivered · %s · %d leader changes · %d violations",
		r.now().Round(time.Second), r.o.duration, r.o.seed, acknowledged(c), c.Delivered, faultsOf(r.begun),
		len(r.elected), bad)
	r.mu.Unlock()
	switch {
	case r.o.live == nil:
	case r.o.tty:
		fmt.Fprintf(r.o.live, "\r%s\x1b[K", text)
	case r.now() >= r.said+progressEvery:
		r.said = r.now().Truncate(progressEvery)
		fmt.Fprintln(r.o.live, text)
	}
	return bad
}

// faultsOf formats the number of faults of each kind.
func faultsOf(begun map[kind]int) string {
	var list []string
	for _, k := range kinds {
		if n := begun[k]; n > 0 {
			list = append(list, fmt.Sprintf("%d %s", n, k))
		}
	}
	return cmp.Or(strings.Join(list, ", "), "no faults")
}
