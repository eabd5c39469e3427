package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// window is the half-open time interval [from, to).
type window struct{ from, to time.Time }

// watched is what was seen of the node in a window.
type watched struct {
	window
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
	w.from, w.most = time.Now(), first
	elsewhere, err := r.elsewhere(f)
	if err != nil {
		return w, err
	}
	seen := 0
	for time.Since(w.from) < d {
		select {
		case <-time.After(min(d/4, 250*time.Millisecond)):
		case <-ctx.Done():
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
	w.to = time.Now()
	if seen == 0 && p != nil {
		p.problems = append(p.problems, errors.New("the admin API answered no request during the attack"))
	}
	after, err := r.elsewhere(f)
	took := w.to.Sub(w.from).Seconds()
	w.used = (w.most.CPU - first.CPU).Seconds() / took
	w.others = (after - elsewhere).Seconds() / took
	return w, err
}

// elsewhere returns the machine's CPU time, except that of the node, this command and the attacker.
func (r *run) elsewhere(f *child) (time.Duration, error) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	line, _, _ := strings.Cut(string(b), "\n")
	fields := strings.Fields(line)
	if len(fields) < 9 {
		return 0, fmt.Errorf("/proc/stat begins with %q", line)
	}
	var sum time.Duration
	for i, s := range fields[1:9] { // user, nice, system, idle, waiting, interrupts, soft interrupts, stolen
		v, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			return 0, err
		}
		if i != 3 && i != 4 {
			sum += time.Duration(v) * tick
		}
	}
	ours := []int{os.Getpid(), r.node.Pid()}
	if f != nil {
		ours = append(ours, f.cmd.Process.Pid)
	}
	for _, pid := range ours {
		t, err := processorTime(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, err
		}
		sum -= t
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
		select {
		case <-time.After(glance):
		case <-ctx.Done():
			return ctx.Err()
		}
		after, err := r.elsewhere(nil)
		if err != nil || float64(after-before) <= othersMax/2*float64(glance) {
			return err
		}
	}
	return nil
}
