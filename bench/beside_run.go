package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"weida/bench/internal/load"
	"weida/broker/admin"
	"weida/broker/client"
)

// besideRun is one run of `bench beside`: a cluster, the measured queue, and other queues that have faults.
type besideRun struct {
	o        besideOptions
	live     io.Writer
	dir      string
	disks    *emulatedDisks // nil if the nodes have none
	nodes    *cluster
	client   *client.Client // for the measured queue
	other    *client.Client // for the queues with faults
	measured *measuredQueue
	fault    fault
	terms    uint64 // sumTerms at the start
	changed  int64  // the increase of sumTerms during the run
	phases   []phase
}

// phase is a period of the run, with or without the fault.
type phase struct {
	from, to time.Time
	fault    bool
}

// start starts the nodes and the traffic.
func (b *besideRun) start(ctx context.Context, dir string) (err error) {
	b.dir = filepath.Join(dir, "beside")
	queues := 2
	if b.o.what == "failing" {
		queues = 1 + b.o.pairs // a queue whose flush failed stays read-only
	}
	child := "broker"
	if b.o.what == "damaged" {
		child = "scrubbed"
	}
	b.nodes, err = startClusterWith(child, b.dir, queues, b.o.replicas, func() (err error) {
		if b.o.ownDisk {
			b.disks, err = newEmulatedDisks(b.dir, b.o.replicas)
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, c := range []**client.Client{&b.client, &b.other} {
		if *c, err = client.Dial(ctx, b.nodes.dial); err != nil {
			return err
		}
	}
	if b.fault, err = b.newFault(ctx); err != nil {
		return err
	}
	b.measured, err = watch(ctx, b.client, queueName(0), b.o)
	return err
}

// run alternates healthy phases and fault phases, beginning and ending with a healthy one.
func (b *besideRun) run(ctx context.Context) (err error) {
	if err := load.Pause(ctx, b.o.warm); err != nil {
		return err
	}
	if b.terms, err = b.sumTerms(); err != nil {
		return err
	}
	for pair := range b.o.pairs {
		fmt.Fprintf(b.live, "bench: pair %d of %d: healthy\n", pair+1, b.o.pairs)
		if err := b.healthyPhase(ctx); err != nil {
			return err
		}
		fmt.Fprintf(b.live, "bench: pair %d of %d: %s\n", pair+1, b.o.pairs, b.o.what)
		p := phase{from: time.Now(), fault: true}
		if err := b.fault.run(ctx, pair, b.o.phase); err != nil {
			return fmt.Errorf("%s: %w", b.o.what, err)
		}
		p.to = time.Now()
		b.phases = append(b.phases, p)
		if err := b.fault.awaitRecovery(ctx); err != nil {
			return fmt.Errorf("after %s: %w", b.o.what, err)
		}
	}
	if err := b.healthyPhase(ctx); err != nil {
		return err
	}
	terms, err := b.sumTerms()
	b.changed = int64(terms) - int64(b.terms)
	if err := errors.Join(err, b.measured.end(ctx)); err != nil {
		return err
	}
	if l, ok := b.fault.(*large); ok {
		return l.runAlone(ctx)
	}
	return nil
}

func (b *besideRun) healthyPhase(ctx context.Context) error {
	p := phase{from: time.Now()}
	err := load.Pause(ctx, b.o.phase)
	p.to = time.Now()
	b.phases = append(b.phases, p)
	return err
}

// groups returns each node's view of its groups.
func (b *besideRun) groups() (all [][]admin.Group, err error) {
	for _, p := range b.nodes.procs {
		reply, err := p.call(nodeRequest{Op: opListGroups})
		if err != nil {
			return nil, err
		}
		all = append(all, reply.Groups)
	}
	return all, nil
}

// sumTerms returns the sum of the terms of the measured queue and the control group. Each election increases it.
func (b *besideRun) sumTerms() (sum uint64, err error) {
	all, err := b.groups()
	if err != nil {
		return 0, err
	}
	most := make(map[uint64]uint64)
	for _, list := range all {
		for _, g := range list {
			if g.Queue == "" || g.Queue == queueName(0) {
				most[g.ID] = max(most[g.ID], g.Term)
			}
		}
	}
	for _, term := range most {
		sum += term
	}
	return sum, nil
}

// leaderOf returns the index of the node that leads the queue, and the queue's group id.
func (b *besideRun) leaderOf(queue string) (node int, group uint64, err error) {
	all, err := b.groups()
	if err != nil {
		return 0, 0, err
	}
	for i, list := range all {
		for _, g := range list {
			if g.Queue == queue && (g.Role == admin.RoleLeader || g.Role == admin.RoleOwner) {
				return i, g.ID, nil
			}
		}
	}
	return 0, 0, fmt.Errorf("queue %s has no leader", queue)
}

// end stops everything that start started.
func (b *besideRun) end() error {
	var errs []error
	if b.fault != nil {
		errs = append(errs, b.fault.end())
	}
	for _, c := range []*client.Client{b.client, b.other} {
		if c != nil {
			c.Close()
		}
	}
	if b.nodes != nil {
		errs = append(errs, b.nodes.kill())
	}
	if b.disks != nil {
		errs = append(errs, b.disks.close())
	}
	if b.nodes != nil {
		errs = append(errs, b.nodes.end())
	}
	return errors.Join(errs...)
}
