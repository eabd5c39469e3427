package main

import (
	"context"
	"errors"
	"os"
	"time"

	"weida/fuzz/testbed"
	"weida/fuzz/testbed/latency"
	"weida/fuzz/testbed/usage"
)

// watched is what was seen of the node in a window.
type watched struct {
	latency.Window
	most   levels  // the highest
	used   float64 // processors that the node took
	others float64 // processors that neither the node nor this command nor its attacker took
}

// othersMax is how many CPUs other processes may use in a window whose latencies count.
const othersMax = 0.4

func (w *watched) undisturbed() bool { return w.others <= othersMax }

// watch samples the node for a while and connects new clients meanwhile. If p is not nil, f is attacking, and failures
// are counted in p instead of being returned.
func (r *run) watch(ctx context.Context, d time.Duration, p *played, f *child) (w watched, _ error) {
	first, err := r.node.look(ctx)
	if err != nil && p == nil {
		return w, err
	}
	w.From, w.most = time.Now(), first
	elsewhere, err := r.elsewhere(f)
	if err != nil {
		return w, err
	}
	seen := 0
	for time.Since(w.From) < d {
		if !testbed.Sleep(ctx, min(d/4, 250*time.Millisecond)) {
			return w, ctx.Err()
		}
		m, err := r.node.look(ctx)
		if err != nil && (p == nil || !r.node.Alive()) {
			return w, err
		}
		if err == nil { // a flooded admin API may refuse the scrape
			w.most.over(m)
			seen++
		}
		err = r.good.newcomer(ctx, p == nil || !p.attack.fills)
		switch {
		case p == nil && err != nil:
			return w, err
		case p == nil:
		case err != nil:
			p.refused++
			fallthrough
		default:
			p.newcomers++
		}
	}
	w.To = time.Now()
	if seen == 0 && p != nil {
		p.problems = append(p.problems, errors.New("the admin API answered no request during the attack"))
	}
	after, err := r.elsewhere(f)
	took := w.To.Sub(w.From).Seconds()
	w.used = (w.most.CPU - first.CPU).Seconds() / took
	w.others = (after - elsewhere).Seconds() / took
	return w, err
}

// elsewhere returns the machine's CPU time, except that of the node, this command and the attacker.
func (r *run) elsewhere(f *child) (time.Duration, error) {
	sum, _, err := usage.Machine()
	if err != nil {
		return 0, err
	}
	ours := []int{os.Getpid(), r.node.Pid()}
	if f != nil {
		ours = append(ours, f.cmd.Process.Pid)
	}
	for _, pid := range ours {
		p, err := usage.Of(pid)
		if err != nil {
			return 0, err
		}
		sum -= p.CPU
	}
	return sum, nil
}

// awaitIdle waits until other processes leave the machine idle, for at most idleWait.
func (r *run) awaitIdle(ctx context.Context) error {
	const glance = 250 * time.Millisecond
	for until := time.Now().Add(r.o.idleWait); time.Now().Before(until); {
		before, err := r.elsewhere(nil)
		if err != nil {
			return err
		}
		if !testbed.Sleep(ctx, glance) {
			return ctx.Err()
		}
		after, err := r.elsewhere(nil)
		if err != nil || float64(after-before) <= othersMax/2*float64(glance) {
			return err
		}
	}
	return nil
}
