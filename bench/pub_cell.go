package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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
			if r.Profile, err = c.profile(ctx, d); err != nil {
				return err
			}
		}
		c.Rows = append(c.Rows, row)
	}
	r.Publish = append(r.Publish, c.pubCell)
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
