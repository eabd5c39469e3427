package main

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

	"weida/bench/internal/load"
	"weida/broker/wire"
	"weida/internal/lists"
)

// cellRun measures one queue count with one body size. It alternates between the raw disk, the QUIC probes and one
// cluster per level of evidence, so that a change in the machine's speed affects them all.
type cellRun struct {
	pubCell
	o       *pubBench
	dir     string
	closed  load.Spec // of the closed loop
	quic    *quicProbe
	drivers []*weidaDriver // by level of evidence
	rounds  []pubRound     // without the warm-up
}

// pubRound holds one measurement of each probe and of each level of evidence.
type pubRound struct {
	raw, rawSmall probe
	framed, calls pass
	bulk          float64 // MB/s
	levels        []pass
}

func (o *pubBench) measureCell(ctx context.Context, r *run, queues, size int) (err error) {
	window := max(1, o.inFlight/queues)
	c := &cellRun{o: o, dir: r.dir, pubCell: pubCell{
		Queues: queues, Bytes: size, Replicas: o.replicas, Window: window, InFlight: window * queues,
		Connections: min(queues, cmp.Or(o.connections, (queues+streamsPerConnection-1)/streamsPerConnection)),
	}}
	c.closed = load.Spec{Bytes: size, Window: window, Warm: o.sizes.ramp, Duration: o.sizes.measure}
	for i := range size {
		c.closed.Body = append(c.closed.Body, byte(i*7+1))
	}
	defer func() { err = errors.Join(err, c.end()) }()
	if err := c.start(ctx); err != nil {
		return err
	}
	for i := range o.sizes.passes + 1 {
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
			return fmt.Errorf("%v, open loop: %w", d.want, err)
		}
		used, err := d.usage()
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
	o.Publish = append(o.Publish, c.pubCell)
	return nil
}

// start starts the server for the QUIC probes and one cluster per level of evidence.
func (c *cellRun) start(ctx context.Context) (err error) {
	if c.quic, err = startQUIC(ctx, c.dir, &c.pubCell); err != nil {
		return err
	}
	for _, name := range c.o.want {
		want, err := wire.ParseWant(name)
		if err != nil {
			return err
		}
		d, err := startDriver(ctx, c.dir, clusterSpec{queues: c.Queues, replicas: c.Replicas}, want, c.Connections)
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
		err = errors.Join(err, d.end())
	}
	return err
}

func (c *cellRun) round(ctx context.Context) (r pubRound, err error) {
	sizes := c.o.sizes
	if r.raw, err = probeDisk(c.dir, probeBlock, sizes.roundWrites); err != nil {
		return r, err
	}
	if r.rawSmall, err = probeDisk(c.dir, smallBody, sizes.roundWrites); err != nil {
		return r, err
	}
	if r.framed, err = c.quic.exchange(ctx, sizes.piece, newFramedSender); err != nil {
		return r, fmt.Errorf("QUIC framed: %w", err)
	}
	if r.calls, err = c.quic.exchange(ctx, sizes.piece, newCallSender); err != nil {
		return r, fmt.Errorf("QUIC calls: %w", err)
	}
	if r.bulk, err = c.quic.bulk(ctx, sizes.piece); err != nil {
		return r, fmt.Errorf("QUIC bulk: %w", err)
	}
	for _, d := range c.drivers {
		p, err := d.run(ctx, c.closed)
		if err != nil {
			return r, fmt.Errorf("%v: %w", d.want, err)
		}
		r.levels = append(r.levels, p)
	}
	return r, nil
}

func (c *cellRun) summarizeProbes() {
	c.Raw = summarizeBy(c.rounds, func(r pubRound) float64 { return r.raw.Rate })
	c.RawSmall = summarizeBy(c.rounds, func(r pubRound) float64 { return r.rawSmall.Rate })
	c.Calls = summarizeBy(c.rounds, func(r pubRound) float64 { return r.calls.Rate() })
	c.Bulk = summarizeBy(c.rounds, func(r pubRound) float64 { return r.bulk })
	framed := lists.Map(c.rounds, func(r pubRound) pass { return r.framed })
	rate, sum := total(framed...)
	c.Framed, c.FramedServer, c.FramedClient = rate, sum.perMessage(sum.broker()), sum.perMessage(sum.client)
}

// summarizeLevel returns the figures of a level's closed loop.
func (c *cellRun) summarizeLevel(level int) pubRow {
	var passes []pass
	latency := load.NewHistogram()
	for _, r := range c.rounds {
		passes = append(passes, r.levels[level])
		latency.Merge(r.levels[level].Latency)
	}
	rate, sum := total(passes...)
	mb := rate.Median * float64(c.Bytes) / 1e6
	row := pubRow{
		Want: c.o.want[level], Rate: rate, MB: mb, Closed: quantilesOf(latency),
		Broker: sum.perMessage(sum.broker()), Client: sum.perMessage(sum.client), Others: sum.others(),
		PerFlush: sum.perFlush(sum.rounds), PerDeviceFlush: sum.perFlush(sum.device.flushes),
		Framed: rate.Median / c.Framed.Median, Calls: rate.Median / c.Calls.Median,
		Bulk: mb / c.Bulk.Median, Raw: rate.Median / c.Raw.Median,
	}
	if c.Replicas > 1 {
		for _, cpu := range sum.nodes {
			row.Nodes = append(row.Nodes, sum.perMessage(cpu))
		}
	}
	return row
}

// openLoop runs one pass at a fixed rate, with as much in flight as the node and the client allow.
func (c *cellRun) openLoop(ctx context.Context, d *weidaDriver, rate float64) (openRow, error) {
	spec := c.closed
	spec.Window, spec.Rate, spec.Duration = 0, rate, c.o.sizes.open
	p, err := d.run(ctx, spec)
	if err != nil {
		return openRow{}, err
	}
	_, sum := total(p)
	return openRow{
		Offered: rate, Reached: p.Rate(), Latency: quantilesOf(p.Latency), Late: float64(p.Late) / float64(p.Messages),
		Broker: sum.perMessage(sum.broker()), Client: sum.perMessage(sum.client), Others: sum.others(),
		PerFlush: sum.perFlush(sum.rounds),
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
func (o *pubBench) profiled(queues, size int, want string) bool {
	if slices.Contains(o.queues, 1) && slices.Contains(o.bytes, 256) && slices.Contains(o.want, "stored:flushed") {
		return queues == 1 && size == 256 && want == "stored:flushed"
	}
	return queues == o.queues[len(o.queues)-1] && size == o.bytes[len(o.bytes)-1] && want == o.want[len(o.want)-1]
}

// profile runs one more closed-loop pass with CPU profiles.
func (c *cellRun) profile(ctx context.Context, d *weidaDriver) (*profile, error) {
	spec := c.closed
	spec.Duration, spec.Profile = c.o.sizes.open, c.o.profile
	result, err := d.run(ctx, spec)
	if err != nil {
		return nil, err
	}
	files := []string{spec.Profile}
	if err := os.Rename(spec.Profile+"."+nodeName(0), files[0]); err != nil {
		return nil, err
	}
	for i := 1; i < len(d.Nodes); i++ {
		files = append(files, spec.Profile+"."+nodeName(i))
	}
	p := &profile{Row: fmt.Sprintf("%s, %d B, %v", plural(c.Queues, "queue"), c.Bytes, d.want), Rate: result.Rate()}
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
