package bench

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"weida/broker/api/wording"
	"weida/internal/lists"
	"weida/internal/text/input"
	"weida/workload/load"
	"weida/workload/plot"
)

// Report has the figures of a run.
type Report struct {
	Want     string   `json:"want"`
	Replicas int      `json:"replicas"`
	Rate     float64  `json:"rate,omitempty"`
	Runs     int      `json:"runs"`
	Brokers  []Broker `json:"brokers"`
	Points   []Point  `json:"points"`
	// Silent names the nodes that did not answer in some pass.
	Silent []string `json:"silentNodes,omitempty"`
}

// Broker describes a cluster that was measured.
type Broker struct {
	Name     string `json:"name"`
	Version  string `json:"version,omitempty"`
	Replicas int    `json:"replicas,omitempty"` // 0 if a rival does not tell them
	Confirm  string `json:"confirm"`            // what its confirm means
	Failure  string `json:"failure,omitempty"`  // why a rival has left the sweep
	Pools    int    `json:"pools,omitempty"`    // that share weida's queues
	Own      bool   `json:"-"`
}

// Load is what a point sends.
type Load struct {
	Queues   int  `json:"queues"`
	Bytes    int  `json:"bytes"`
	Consume  bool `json:"consume"`
	InFlight int  `json:"inFlight,omitempty"` // 0 in an open loop
}

func (l Load) String() string {
	text := wording.Amount(uint64(l.Queues), "queue") + ", " + input.SizeName(int64(l.Bytes))
	if l.Consume {
		text += ", consumers"
	}
	return text
}

// Point has one broker's figures for a load. They are those of the pass with the median rate, unless a comment differs.
type Point struct {
	Load
	Broker    string  `json:"broker"`
	PerSecond float64 `json:"perSecond"`
	Lowest    float64 `json:"lowestPerSecond"`  // of all passes
	Highest   float64 `json:"highestPerSecond"` // likewise
	P50       float64 `json:"p50Ms"`
	P99       float64 `json:"p99Ms"`
	Max       float64 `json:"maxMs"` // of all passes
	Seconds   float64 `json:"seconds"`
	Shortened bool    `json:"shortened"` // the bound on the disk has ended the pass early
	Drift     float64 `json:"drift"`     // the rate of the second half divided by that of the first
	Limit     Limit   `json:"limit"`
	Cost      *Cost   `json:"cpuMicros,omitempty"`
}

// Cost is the CPU time of a message in microseconds.
type Cost struct {
	Node   float64 `json:"node"`   // of the busiest node
	Shards float64 `json:"shards"` // the time in that node's rounds
	Client float64 `json:"client"`
}

func (p *Point) setResult(r load.Result) {
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	p.PerSecond = r.Rate()
	p.P50 = ms(r.P50)
	p.P99 = ms(r.P99)
	p.Max = ms(r.Max)
	p.Seconds = r.Took.Seconds()
	p.Drift = r.Drift
}

func medianOf(passes []Point) Point {
	slices.SortFunc(passes, func(a, b Point) int { return cmp.Compare(a.PerSecond, b.PerSecond) })
	p := passes[(len(passes)-1)/2]
	p.Lowest = passes[0].PerSecond
	p.Highest = passes[len(passes)-1].PerSecond
	for _, other := range passes {
		p.Max = max(p.Max, other.Max)
	}
	return p
}

// unsteady reports whether the halves of a pass differ by more than a fifth.
func (p Point) unsteady() bool { return max(p.Drift, 1/p.Drift) > 1.2 }

// Text returns the report for people.
func (r *Report) Text() string {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
	row := func(cells ...string) {
		if len(r.Brokers) == 1 {
			cells = slices.Delete(cells, 3, 4)
		}
		if !slices.ContainsFunc(r.Points, func(p Point) bool { return p.Consume }) {
			cells = slices.Delete(cells, 2, 3)
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	row("queues", "size", "consumers", "broker", "msg/s", "MB/s", "p50 ms", "p99 ms", "max ms", "limit")
	for _, p := range r.Points {
		rate := fmt.Sprintf("%.0f", p.PerSecond)
		if p.unsteady() {
			rate += "*"
		}
		row(fmt.Sprint(p.Queues), input.SizeName(int64(p.Bytes)), map[bool]string{true: "yes", false: "no"}[p.Consume],
			p.Broker, rate, tenths(p.PerSecond*float64(p.Bytes)/1e6), tenths(p.P50), tenths(p.P99), tenths(p.Max), p.Limit.Text)
	}
	_ = table.Flush() // a strings.Builder cannot fail
	b.WriteString("\n")
	r.writeNotes(&b)
	return wording.Visible(b.String())
}

func tenths(v float64) string { return fmt.Sprintf("%.1f", v) }

func (r *Report) writeNotes(b *strings.Builder) {
	for i, x := range r.Brokers {
		if x.Own && i > 0 {
			continue
		}
		if x.Own {
			x.Name = "weida"
		}
		fmt.Fprintf(b, "A confirm of %s means that %s.\n", cmp.Or(x.Version, x.Name), x.Confirm)
	}
	for _, node := range r.Silent {
		fmt.Fprintf(b, "! Node %s did not answer, so these figures may be of fewer replicas.\n", node)
	}
	if r.Rate > 0 {
		b.WriteString("A latency counts from the time at which its message was due.\n")
	}
	if slices.ContainsFunc(r.Points, Point.unsteady) {
		b.WriteString("* The halves of this pass differ by more than a fifth; raise --warm-up or --duration.\n")
	}
	if p, ok := lists.Lookup(r.Points, func(p Point) bool { return p.Shortened }); ok {
		fmt.Fprintf(b, "--max-bytes has ended passes early, such as that of %v after %.1f s.\n", p.Load, p.Seconds)
	}
}

// RivalFailure returns why rivals have left the sweep, or nil.
func (r *Report) RivalFailure() (err error) {
	for _, b := range r.Brokers {
		if b.Failure != "" {
			err = errors.Join(err, fmt.Errorf("%s has left the sweep at %s", b.Name, b.Failure))
		}
	}
	return err
}

// SVG draws the rates.
func (r *Report) SVG() []byte {
	image := plot.Image{
		Title:  "Throughput",
		Footer: fmt.Sprintf("Medians of %s; bars show the range.", wording.Amount(uint64(r.Runs), "run")),
	}
	for i, b := range r.Brokers {
		replicas := wording.Amount(uint64(cmp.Or(b.Replicas, r.Replicas)), "replica")
		if b.Replicas == 0 {
			replicas = "up to " + replicas
		}
		style := plot.Broker{Name: b.Name, Label: cmp.Or(b.Version, "weida, "+r.Want) + ", " + replicas, Colour: i}
		if b.Pools > 0 {
			style.Label += ", " + wording.Amount(uint64(b.Pools), "pool")
		}
		image.Brokers = append(image.Brokers, style)
	}
	for _, consume := range []bool{false, true} {
		var part []plot.Point
		for _, p := range lists.Filter(r.Points, func(p Point) bool { return p.Consume == consume }) {
			own := p.Broker == r.Brokers[0].Name
			if own {
				part = append(part, plot.Point{
					Queues: p.Queues, Bytes: p.Bytes, InFlight: p.InFlight, Offered: r.Rate, Consume: consume,
				})
			}
			marks := &part[len(part)-1].Marks
			mark := plot.Mark{Broker: p.Broker, Median: p.PerSecond, Min: p.Lowest, Max: p.Highest, Labelled: own}
			*marks = append(*marks, mark)
		}
		image.Parts = append(image.Parts, part)
	}
	return image.SVG()
}
