package main

import (
	"context"
	"fmt"
	"time"

	"weida/broker/client"
	"weida/fuzz/testbed"
)

// prefix starts the names of the queues that a run creates in a --target cluster.
const prefix = "crash-"

// attachTarget connects the run to the cluster of a context file.
func (r *run) attachTarget(ctx context.Context) error {
	t, err := client.ReadContext(r.o.target)
	if err != nil {
		return fmt.Errorf("--target needs the context file of a running cluster: %w; use the "+
			"file that `weida dev` wrote, DIR/context.yaml (weida-dev/context.yaml), or that of your cluster's clients", err)
	}
	if r.client, err = t.Options(r.o.target); err != nil {
		return err
	}
	r.fragile = -1
	for _, base := range append([]string{t.Admin}, t.Admins...) {
		if base != "" {
			r.remotes = append(r.remotes, testbed.NewAPI(base, nil))
		}
	}
	if len(r.remotes) == 0 || len(t.Addresses) == 0 {
		return fmt.Errorf("%s lacks addresses or an admin URL", r.o.target)
	}
	s, err := r.remotes[0].Cluster(ctx)
	if err != nil {
		return fmt.Errorf("get the cluster status from %s: %w", r.remotes[0].Address(), err)
	}
	for _, n := range s.Nodes {
		r.names = append(r.names, n.Metadata.Name)
	}
	if r.o.nodes = len(r.names); r.o.nodes%2 == 0 {
		r.o.nodes--
	}
	return nil
}

// cleanTarget deletes the queues that the run created in a --target cluster.
func (r *run) cleanTarget() {
	if r.o.target == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	g := r.newOperator(6)
	for _, s := range r.slots {
		if err := g.delete(ctx, s); err != nil && !testbed.NotFound(err) {
			r.trouble("delete queue %s: %v", s.name, err)
		}
	}
}
