package testbed

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/internal/host/wait"
)

// PoolReady returns an error unless a node knows a pool as ready, with its latest spec in effect.
func PoolReady(ctx context.Context, api *adminclient.Client, name string) error {
	return ready(ctx, api, control.KindPool, name)
}

// MakePool applies a pool, and waits until it is ready. It also waits until the cluster's version allows pools.
func MakePool(ctx context.Context, api *adminclient.Client, name string, spec control.PoolSpec) error {
	err := wait.Poll(ctx, 50*time.Millisecond, func() error {
		m := adminclient.NewManifest(control.KindPool, name, spec)
		if _, err := api.Apply(ctx, m, adminclient.ChangeOptions{}); err != nil {
			return err
		}
		return PoolReady(ctx, api, name)
	})
	if err != nil {
		return fmt.Errorf("make pool %s: %w", name, err)
	}
	return nil
}

// PoolIfAsked does nothing unless WEIDA_POOLS is 1. Then defaults put each new queue into a flushed or a written pool.
// The test fails if no queue is seen in a pool, or if one is seen that the pools have refused.
func (c *Cluster) PoolIfAsked(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIDA_POOLS") != "1" {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	api, defaults := c.Nodes[0].API, control.QueueDefaultsSpec{Match: "*"}
	for _, d := range []control.Durability{control.Flushed, control.Written} {
		spec := control.PoolSpec{Replicas: min(3, len(c.Nodes)), Durability: d}
		if err := MakePool(ctx, api, string(d), spec); err != nil {
			t.Fatal(err)
		}
		defaults.Pools = append(defaults.Pools, string(d))
	}
	m := adminclient.NewManifest(control.KindQueueDefaults, "pooled", defaults)
	if _, err := api.Apply(ctx, m, adminclient.ChangeOptions{}); err != nil {
		t.Fatal(err)
	}
	var watching sync.WaitGroup
	watching.Go(func() { watchPooling(t, api) })
	t.Cleanup(watching.Wait)
}

// watchPooling looks at the queues again and again until the test ends, because applications delete theirs.
func watchPooling(t testing.TB, api *adminclient.Client) {
	pooled := make(map[uint64]bool)
	var refused []string // the reasons
	for Sleep(t.Context(), 250*time.Millisecond) {
		queues, _ := api.Queues(t.Context(), adminclient.ListOptions{Local: true}) // the test may have stopped the node
		for _, q := range queues {
			if !q.HasGroup() {
				pooled[q.Metadata.UID] = true
			} else if q.Status.Defaults != nil {
				for _, x := range q.Status.Defaults.LeftOut {
					if x.Field == "pool" && !slices.Contains(refused, x.Why) {
						refused = append(refused, x.Why)
						t.Errorf("queue %s is in no pool: %s", q.Metadata.Name, x.Why)
					}
				}
			}
		}
	}
	t.Logf("WEIDA_POOLS=1: %d queues were seen in pools", len(pooled))
	if len(pooled) == 0 {
		t.Error("no queue was in a pool")
	}
}
