package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/fuzz/testbed/latency"
)

// How much more a node may hold after an attack than before. It is in use at both times, and a scrape, a
// flush and a collection each have goroutines and files of their own for a moment.
const (
	goroutinesSlack = 12
	filesSlack      = 6
	liveSlack       = 8 << 20  // bytes
	rssSlack        = 64 << 20 // bytes: the runtime returns freed memory gradually
)

// What a node may hold in an attack of the default size, whatever the attacker does.
const (
	connsMax = 256 + 8   // of the attacker's key, and the good client's
	filesMax = 256 + 32  // more than before it: the HTTP side takes 256 connections
	rssMax   = 384 << 20 // bytes
)

// ratioMax is the factor by which an attack may raise the good client's p99. If the p99 rises by more than calmMax
// without an attack, latency is not checked.
const (
	ratioMax = 2.0
	calmMax  = 1.5
)

// above lists the resources that are not back near their level before the attack.
func (p *played) above() []error {
	b, l := p.before.most, p.last
	return errorsOf(p.held(), higher("memory in use", b.Live, l.Live, liveSlack),
		higher("memory of the process", b.RSS, l.RSS, rssSlack))
}

// held is the part of above that garbage collection cannot free.
func (p *played) held() []error {
	b, l := p.before.most, p.last
	return errorsOf(nil, higher("goroutines", b.Goroutines, l.Goroutines, goroutinesSlack),
		higher("files", b.Files, l.Files, filesSlack), higher("connections", b.Conns, l.Conns, 0))
}

func higher(what string, before, after, slack int64) error {
	if after <= before+slack {
		return nil
	}
	return fmt.Errorf("%s not released: %d before the attack, %d after it, tolerance %d", what, before, after, slack)
}

// errorsOf appends the errors that are not nil.
func errorsOf(list []error, more ...error) []error {
	return append(list, slices.DeleteFunc(more, func(err error) bool { return err == nil })...)
}

// check records all problems except latency.
func (p *played) check() {
	p.problems = append(p.problems, p.above()...)
	for _, b := range p.tally.Broken {
		p.problems = append(p.problems, fmt.Errorf("a limit did not hold: %s", b))
	}
	p.limit("connections", p.during.most.Conns, connsMax)
	p.limit("more files", p.during.most.Files-p.before.most.Files, filesMax)
	p.limit("bytes of memory", p.during.most.RSS, rssMax)
	if p.refused > 0 && !p.attack.fills {
		p.problems = append(p.problems, fmt.Errorf("%d of %d new clients were refused", p.refused, p.newcomers))
	}
}

// limit records a problem if a count exceeds its limit.
func (p *played) limit(what string, n, most int64) {
	if n > most {
		p.problems = append(p.problems, fmt.Errorf("a limit did not hold: %d %s, at most %d", n, what, most))
	}
}

// checkCounters compares a queue's counters with its limits and with what the attacker sent.
func (p *played) checkCounters(l *status.Live) {
	p.limit("producers", int64(l.Producers), queue.ProducersMax)
	p.limit("subscriptions", int64(l.Subscriptions), queue.RaisedSubscriptionsMax)
	if l.In != l.Present()+l.Removed() {
		p.problems = append(p.problems, fmt.Errorf("the queue counts %d messages stored, %d present and %d removed", l.In,
			l.Present(), l.Removed()))
	}
	// Messages sent at the end of the attack may be stored although their answers were not read.
	sent, counted := p.tally.Did[messagesSent]
	if confirmed := p.tally.Did[messagesConfirmed]; counted && (l.In > sent || l.In < confirmed) {
		p.problems = append(p.problems, fmt.Errorf("the queue counts %d messages, but %d were sent and %d confirmed",
			l.In, sent, confirmed))
	}
}

// row is one attack over all passes.
type row struct {
	Attack string `json:"attack"`
	What   string `json:"what"`
	// Before covers all baselines of the run, and During all passes of this attack. Both use only undisturbed windows,
	// and take the median of their quantiles, so that a single disk stall is not blamed on an attack.
	Passes        int             `json:"passes"`
	Undisturbed   int             `json:"quiet_passes"`
	PublishBefore latency.Summary `json:"publish_before"`
	PublishDuring latency.Summary `json:"publish_during"`
	DeliverBefore latency.Summary `json:"deliver_before"`
	DeliverDuring latency.Summary `json:"deliver_during"`
	// The ratios are During by Before, 0 without any. EachPublish are those of the undisturbed passes, sorted.
	PublishRatio float64   `json:"publish_p99_ratio"`
	DeliverRatio float64   `json:"deliver_p99_ratio"`
	EachPublish  []float64 `json:"publish_p99_ratio_passes"`

	Calm             levels   `json:"before"`
	Most             levels   `json:"at_most"`
	After            levels   `json:"after"`
	CPUBefore        float64  `json:"cpu_before"` // processors that the node took
	CPUDuring        float64  `json:"cpu_during"`
	BackSeconds      float64  `json:"back_seconds"` // the longest
	Newcomers        int      `json:"newcomers"`
	NewcomersRefused int      `json:"newcomers_refused"`
	Tally            tally    `json:"attacker"`
	Problems         []string `json:"problems"`
	Slow             []string `json:"slow"` // what took more than ratioMax times as long
}

// rows aggregates the passes of each attack. The good client must have all its answers.
func (r *run) rows() []row {
	var baseline []latency.Window
	for _, p := range r.list {
		if p.before.undisturbed() {
			baseline = append(baseline, p.before.Window)
		}
	}
	publishBefore, deliverBefore := r.good.medians(baseline)
	var list []row
	for _, a := range r.o.attacks {
		w := row{Attack: a.name, What: a.what, Tally: newTally()}
		var attacked []latency.Window
		for _, p := range r.list {
			if p.attack.name != a.name {
				continue
			}
			if w.Passes++; p.during.undisturbed() {
				attacked = append(attacked, p.during.Window)
			}
			w.add(p)
		}
		if w.Passes == 0 {
			continue
		}
		w.Undisturbed = len(attacked)
		w.PublishBefore, w.DeliverBefore = publishBefore, deliverBefore
		w.PublishDuring, w.DeliverDuring = r.good.medians(attacked)
		w.PublishRatio = w.PublishDuring.Ratio(publishBefore)
		w.DeliverRatio = w.DeliverDuring.Ratio(deliverBefore)
		for _, x := range attacked {
			w.EachPublish = append(w.EachPublish, latency.Summarize(r.good.Within(x).Confirmed).Ratio(publishBefore))
		}
		slices.Sort(w.EachPublish)
		for _, want := range a.want {
			if w.Tally.Refusals[want] == 0 {
				w.Problems = append(w.Problems, "the attacker never got the refusal "+want)
			}
		}
		list = append(list, w)
	}
	return list
}

// add adds one pass.
func (w *row) add(p *played) {
	w.Calm.over(p.before.most)
	w.Most.over(p.during.most)
	w.After.over(p.after)
	w.CPUBefore, w.CPUDuring = max(w.CPUBefore, p.before.used), max(w.CPUDuring, p.during.used)
	w.BackSeconds = max(w.BackSeconds, p.back.Seconds())
	w.Newcomers, w.NewcomersRefused = w.Newcomers+p.newcomers, w.NewcomersRefused+p.refused
	w.Tally.add(p.tally)
	for _, err := range p.problems {
		w.Problems = append(w.Problems, err.Error())
	}
}

// medians returns the medians of the windows' quantiles, for publishes and for deliveries.
func (g *good) medians(windows []latency.Window) (published, delivered latency.Summary) {
	var confirmations, deliveries []latency.Summary
	for _, w := range windows {
		s := g.Within(w)
		confirmations = append(confirmations, latency.Summarize(s.Confirmed))
		deliveries = append(deliveries, latency.Summarize(s.Delivered))
	}
	return median(confirmations), median(deliveries)
}

// median returns the medians of P50 and P99, the total count and the largest maximum.
func median(list []latency.Summary) (m latency.Summary) {
	var p50, p99 []time.Duration
	for _, s := range list {
		m.Count += s.Count
		m.Max = max(m.Max, s.Max)
		p50, p99 = append(p50, s.P50), append(p99, s.P99)
	}
	if len(list) > 0 {
		slices.Sort(p50)
		slices.Sort(p99)
		m.P50, m.P99 = p50[len(list)/2], p99[len(list)/2]
	}
	return m
}

// checkLatency marks the rows whose latency is too high. It returns why the latencies are unreliable, or "".
func checkLatency(rows []row) (doubt string) {
	var disturbed []string
	for _, w := range rows {
		if m := max(w.PublishRatio, w.DeliverRatio); w.Attack == "calm" && w.Undisturbed > 0 && m > calmMax {
			return fmt.Sprintf("latency was not checked: without an attack the p99 varied by a factor of %.1f; "+
				"try again on an idle machine, or with more passes", m)
		}
		if w.Undisturbed == 0 || w.PublishBefore.Count == 0 {
			disturbed = append(disturbed, w.Attack)
		}
	}
	for i := range rows {
		if a := rows[i].Attack; a != "calm" && a != "burn" {
			rows[i].tooSlow()
		}
	}
	if len(disturbed) > 0 {
		return "latency was not checked where other processes disturbed every pass: " + strings.Join(disturbed, ", ")
	}
	return ""
}

// tooSlow records the latencies that rose by more than ratioMax.
func (w *row) tooSlow() {
	for _, x := range []struct {
		what  string
		ratio float64
	}{{"publishes", w.PublishRatio}, {"deliveries", w.DeliverRatio}} {
		if x.ratio > ratioMax {
			w.Slow = append(w.Slow, fmt.Sprintf("the p99 of %s is %.1f times the baseline", x.what, x.ratio))
		}
	}
}
