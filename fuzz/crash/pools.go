package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
	"weida/internal/lists"
)

// This file puts some queues of each workload into pools. They have the same rules as the others.

const (
	flushedPool = "flushed"
	writtenPool = "written" // only in a run with written queues
	movedPool   = "moved"   // flushed; its replicas are added, removed and moved
)

// pooledSlots are the numbers of the slots that are in a pool, modulo 20. Two are recreated, two are written, two are
// bound to an exchange, and the pool of the last is moved.
var pooledSlots = []int{7, 9, 10, 12, 15, 16, 19}

// pooledAMQPQueues are in flushedPool. Each exchanges messages with a queue outside it, or has a twin there.
var pooledAMQPQueues = []string{amqpSecond, relaySource, leverQueue, "groups-ordered"}

// pooledJobs match the queues of the jobs that defaults put into a pool.
var pooledJobs = []string{workQueue, plainLoop + "-*"}

// inPool puts a slot into the pool that fits its plan and its durability.
func (s *slot) inPool(o options) *slot {
	s.most = min(3, o.nodes)
	switch {
	case s.plan == moved:
		s.pool = movedPool
	case s.written:
		s.pool = writtenPool
	default:
		s.pool = flushedPool
	}
	return s
}

// sharing returns the slots whose queues are in the same group as that of s, which is one of them.
func (r *run) sharing(s *slot) []*slot {
	return lists.Filter(r.slots, func(x *slot) bool { return x == s || (s.pool != "" && x.pool == s.pool) })
}

// createPools creates the pools, and the defaults for the jobs.
func (g *operator) createPools(ctx context.Context) error {
	o, api := g.r.o, g.r.nodes[0].API
	forJobs := []string{flushedPool}
	if o.withWritten() {
		forJobs = append(forJobs, writtenPool)
	}
	err := concurrently(append(slices.Clone(forJobs), movedPool), func(name string) error {
		s := slot{written: name == writtenPool}
		return testbed.MakePool(ctx, api, name, control.PoolSpec{Replicas: min(3, o.nodes), Durability: s.durability()})
	})
	if err != nil || !o.jobs {
		return err
	}
	return concurrently(pooledJobs, func(match string) error {
		spec := control.QueueDefaultsSpec{Match: match, Pools: forJobs}
		m := adminclient.NewManifest(control.KindQueueDefaults, strings.TrimSuffix(match, "-*"), spec)
		return testbed.Retry(ctx, func() error {
			_, err := api.Apply(ctx, m, adminclient.ChangeOptions{})
			return err
		})
	})
}

// countPooled counts the queues in pools. It fails if defaults have not put a queue of the jobs into one.
func (r *run) countPooled(ctx context.Context) error {
	queues, err := r.nodes[0].API.Queues(ctx, adminclient.ListOptions{Local: true, Current: true})
	for _, q := range queues {
		if !q.HasGroup() {
			r.pooled++
		} else if control.Covers(pooledJobs, q.Metadata.Name) {
			return fmt.Errorf("queue %s is in no pool: %+v", q.Metadata.Name, q.Status.Defaults)
		}
	}
	return err
}

// reshapePool gives a pool the replicas of spec, and waits until that is in effect.
func (g *operator) reshapePool(ctx context.Context, name string, spec control.QueueSpec) error {
	m := adminclient.NewManifest(control.KindPool, name,
		control.PoolSpec{Replicas: spec.Replicas, Durability: spec.Durability, Placement: spec.Placement})
	var wanted *adminclient.Resource
	err := g.askWithRetry(ctx, func(ctx context.Context, api *adminclient.Client) (err error) {
		wanted, err = api.Apply(adminclient.WithConsent(ctx), m, adminclient.ChangeOptions{})
		return err
	})
	if !g.count(err) {
		return err
	}
	return wait.Poll(ctx, 100*time.Millisecond, func() error {
		return g.ask(ctx, func(ctx context.Context, api *adminclient.Client) error {
			p, err := api.Get(ctx, control.KindPool, name)
			if err == nil && !p.Fulfils(wanted) {
				err = errors.New("the spec is not in effect")
			}
			return err
		})
	})
}

// watchClosed asks for the pooled queues that are used now and then, every second until ctx ends. That opens none.
func (g *operator) watchClosed(ctx context.Context) {
	slots := lists.Filter(g.r.slots, func(s *slot) bool { return s.rare && s.pool != "" })
	wasClosed := make(map[*slot]bool)
	for testbed.Sleep(ctx, time.Second) {
		for _, s := range slots {
			if live, err := g.live(ctx, s.name); err == nil {
				g.r.closedMembers.count(wasClosed[s], live.Dormant, false)
				wasClosed[s] = live.Dormant
			}
		}
	}
}
