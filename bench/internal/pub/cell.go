package pub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"weida/bench/internal/cluster"
	"weida/bench/internal/drivers"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/wire"
	"weida/internal/lists"
)

// cellRun measures one queue count with one body size. It alternates between the raw disk, the QUIC probes and one
// cluster per level of evidence, so that a change in the machine's speed affects them all.
type cellRun struct {
	Cell
	o       *Bench
	dir     string
	closed  load.Spec // of the closed loop
	quic    *quicProbe
	drivers []*drivers.Weida // by level of evidence
	rounds  []pubRound       // without the warm-up
}

// pubRound holds one measurement of each probe and of each level of evidence.
type pubRound struct {
	raw, rawSmall report.Probe
	framed, calls cluster.Pass
	bulk          float64 // MB/s
	levels        []cluster.Pass
}

func (o *Bench) measureCell(ctx context.Context, r *runner.Run, queues, size int) (err error) {
	window := max(1, o.inFlight/queues)
	c := &cellRun{o: o, dir: r.Dir, Cell: Cell{
		Queues: queues, Bytes: size, Replicas: o.replicas, Window: window, InFlight: window * queues,
		Connections: min(queues, cmp.Or(o.connections, (queues+streamsPerConnection-1)/streamsPerConnection)),
	}}
	c.closed = load.Spec{Bytes: size, Window: window, Warm: o.sizes.Ramp, Duration: o.sizes.Measure}
	for i := range size {
		c.closed.Body = append(c.closed.Body, byte(i*7+1))
	}
	defer func() { err = errors.Join(err, c.end()) }()
	if err := c.start(ctx); err != nil {
		return err
	}
	for i := range o.sizes.Passes + 1 {
		round, err := c.round(ctx)
		if err != nil {
			return err
		}
		if i > 0 { // the first is warm-up
			c.rounds = append(c.rounds, round)
		}
	}
	c.summarizeProbes()
	for level, d := range c.drivers {
		row := c.summarizeLevel(level)
		if row.Open, err = c.openLoop(ctx, d, cmp.Or(o.rate, row.Rate.Median/2)); err != nil {
			return fmt.Errorf("%v, open loop: %w", d.Want, err)
		}
		used, err := d.Usage()
		if err != nil {
			return err
		}
		row.RSS = used.RSS
		if o.profile != "" && o.profiled(queues, size, row.Want) {
			if o.Profile, err = c.profile(ctx, d); err != nil {
				return err
			}
		}
		c.Rows = append(c.Rows, row)
	}
	o.Publish = append(o.Publish, c.Cell)
	return nil
}

// start starts the server for the QUIC probes and one cluster per level of evidence.
func (c *cellRun) start(ctx context.Context) (err error) {
	if c.quic, err = startQUIC(ctx, c.dir, &c.Cell); err != nil {
		return err
	}
	for _, name := range c.o.want {
		want, err := wire.ParseWant(name)
		if err != nil {
			return err
		}
		d, err := drivers.Start(ctx, c.dir, cluster.Spec{Queues: c.Queues, Replicas: c.Replicas}, want, c.Connections)
		if err != nil {
			return err
		}
		c.drivers = append(c.drivers, d)
	}
	return nil
}

func (c *cellRun) end() (err error) {
	if c.quic != nil {
		err = c.quic.end()
	}
	for _, d := range c.drivers {
		err = errors.Join(err, d.Remove())
	}
	return err
}

func (c *cellRun) round(ctx context.Context) (r pubRound, err error) {
	sizes := c.o.sizes
	if r.raw, err = runner.ProbeDisk(c.dir, runner.ProbeBlock, sizes.RoundWrites); err != nil {
		return r, err
	}
	if r.rawSmall, err = runner.ProbeDisk(c.dir, cluster.SmallBody, sizes.RoundWrites); err != nil {
		return r, err
	}
	if r.framed, err = c.quic.exchange(ctx, sizes.Piece, newFramedSender); err != nil {
		return r, fmt.Errorf("QUIC framed: %w", err)
	}
	if r.calls, err = c.quic.exchange(ctx, sizes.Piece, newCallSender); err != nil {
		return r, fmt.Errorf("QUIC calls: %w", err)
	}
	if r.bulk, err = c.quic.bulk(ctx, sizes.Piece); err != nil {
		return r, fmt.Errorf("QUIC bulk: %w", err)
	}
	for _, d := range c.drivers {
		p, err := d.Run(ctx, c.closed)
		if err != nil {
			return r, fmt.Errorf("%v: %w", d.Want, err)
		}
		r.levels = append(r.levels, p)
	}
	return r, nil
}

func (c *cellRun) summarizeProbes() {
	c.Raw = report.SummarizeBy(c.rounds, func(r pubRound) float64 { return r.raw.Rate })
	c.RawSmall = report.SummarizeBy(c.rounds, func(r pubRound) float64 { return r.rawSmall.Rate })
	c.Calls = report.SummarizeBy(c.rounds, func(r pubRound) float64 { return r.calls.Rate() })
	c.Bulk = report.SummarizeBy(c.rounds, func(r pubRound) float64 { return r.bulk })
	framed := lists.Map(c.rounds, func(r pubRound) cluster.Pass { return r.framed })
	rate, sum := cluster.Total(framed...)
	c.Framed, c.FramedServer, c.FramedClient = rate, sum.PerMessage(sum.Broker()), sum.PerMessage(sum.Client)
}

// summarizeLevel returns the figures of a level's closed loop.
func (c *cellRun) summarizeLevel(level int) Row {
	var passes []cluster.Pass
	latency := load.NewHistogram()
	for _, r := range c.rounds {
		passes = append(passes, r.levels[level])
		latency.Merge(r.levels[level].Latency)
	}
	rate, sum := cluster.Total(passes...)
	mb := rate.Median * float64(c.Bytes) / 1e6
	row := Row{
		Want: c.o.want[level], Rate: rate, MB: mb, Closed: quantilesOf(latency),
		Broker: sum.PerMessage(sum.Broker()), Client: sum.PerMessage(sum.Client), Others: sum.Others(),
		PerFlush: sum.PerFlush(sum.Rounds), PerDeviceFlush: sum.PerFlush(sum.Device.Flushes),
		Framed: rate.Median / c.Framed.Median, Calls: rate.Median / c.Calls.Median,
		Bulk: mb / c.Bulk.Median, Raw: rate.Median / c.Raw.Median,
	}
	if c.Replicas > 1 {
		for _, cpu := range sum.Nodes {
			row.Nodes = append(row.Nodes, sum.PerMessage(cpu))
		}
	}
	return row
}

// openLoop runs one pass at a fixed rate, with as much in flight as the node and the client allow.
func (c *cellRun) openLoop(ctx context.Context, d *drivers.Weida, rate float64) (openRow, error) {
	spec := c.closed
	spec.Window, spec.Rate, spec.Duration = 0, rate, c.o.sizes.Open
	p, err := d.Run(ctx, spec)
	if err != nil {
		return openRow{}, err
	}
	_, sum := cluster.Total(p)
	return openRow{
		Offered: rate, Reached: p.Rate(), Latency: quantilesOf(p.Latency), Late: float64(p.Late) / float64(p.Messages),
		Broker: sum.PerMessage(sum.Broker()), Client: sum.PerMessage(sum.Client), Others: sum.Others(),
		PerFlush: sum.PerFlush(sum.Rounds),
	}, nil
}

// profile holds the first lines of the CPU profiles of one closed-loop pass.
type profile struct {
	Row    string   `json:"row"`
	Rate   float64  `json:"per_second"`
	Broker []string `json:"broker"`
	Client []string `json:"client"`
}

// profiled reports whether to profile this case: the case of the first target if it is measured, and otherwise the
// last.
func (o *Bench) profiled(queues, size int, want string) bool {
	if slices.Contains(o.queues, 1) && slices.Contains(o.bytes, 256) && slices.Contains(o.want, "stored:flushed") {
		return queues == 1 && size == 256 && want == "stored:flushed"
	}
	return queues == o.queues[len(o.queues)-1] && size == o.bytes[len(o.bytes)-1] && want == o.want[len(o.want)-1]
}

// profile runs one more closed-loop pass with CPU profiles.
func (c *cellRun) profile(ctx context.Context, d *drivers.Weida) (*profile, error) {
	spec := c.closed
	spec.Duration, spec.Profile = c.o.sizes.Open, c.o.profile
	result, err := d.Run(ctx, spec)
	if err != nil {
		return nil, err
	}
	files := []string{spec.Profile}
	if err := os.Rename(spec.Profile+"."+report.NodeName(0), files[0]); err != nil {
		return nil, err
	}
	for i := 1; i < len(d.Nodes); i++ {
		files = append(files, spec.Profile+"."+report.NodeName(i))
	}
	p := &profile{Row: fmt.Sprintf("%s, %d B, %v", report.Plural(c.Queues, "queue"), c.Bytes, d.Want), Rate: result.Rate()}
	if p.Broker, err = topTen(files...); err != nil {
		return nil, err
	}
	p.Client, err = topTen(spec.Profile + ".client")
	return p, err
}

// topTen returns the ten heaviest functions of the merged profiles, as `go tool pprof -top` prints them.
func topTen(files ...string) ([]string, error) {
	out, err := exec.Command("go", append([]string{"tool", "pprof", "-top", "-nodecount=10"}, files...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("go tool pprof -top %s: %w", strings.Join(files, " "), err)
	}
	var lines []string
	for l := range strings.Lines(string(out)) {
		if !strings.HasPrefix(l, "File:") && !strings.HasPrefix(l, "Build ID:") && !strings.HasPrefix(l, "Type:") {
			lines = append(lines, strings.TrimRight(l, "\n"))
		}
	}
	return lines, nil
}

func (p *profile) write(w io.Writer) {
	fmt.Fprintf(w, "\nprofile of %s (%.0f msgs/s while it was taken)\n", p.Row, p.Rate)
	const indent = "\n    "
	fmt.Fprintf(w, "  broker%s%s\n", indent, strings.Join(p.Broker, indent))
	fmt.Fprintf(w, "  client%s%s\n", indent, strings.Join(p.Client, indent))
}
