package main

import (
	"cmp"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
)

func newCreatePool() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pool NAME",
		Short: "create a pool",
		Long: "Creates one Raft group that many queues can share. Its queues have its replicas, its durability and its\n" +
			"leader. A queue joins with --pool, with spec.pool, or through the pools of its QueueDefaults. To change\n" +
			"a pool, or to pin it to nodes, apply its manifest.",
		Example: "  weida create pool customers --wait\n  weida create queue acme --pool customers",
		Args:    cobra.ExactArgs(1),
	}
	var spec control.PoolSpec
	addReplicaFlags(cmd.Flags(), &spec.Replicas, &spec.Durability)
	_ = cmd.RegisterFlagCompletionFunc("durability", completeFlag("flushed", "written")) // the flag exists
	o := putFlags(cmd, control.Create)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		return putAll(cmd, []*adminclient.Manifest{adminclient.NewManifest(control.KindPool, args[0], spec)}, o(), asJSON)
	})
}

func (r *row) addPool(it *adminclient.Resource, wide bool, created string) {
	p := adminclient.As[control.Pool](it)
	known, live := it.Live != nil, cmp.Or(it.Live, new(status.Live))
	r.add("PHASE", it.Status.Phase)
	r.add("REPLICAS", p.Spec.Replicas)
	r.add("DURABILITY", p.Spec.Durability)
	r.add("QUEUES", p.Status.Queues)
	r.addIf(known, "MESSAGES", live.Present())
	r.addIf(known, "ON DISK", wording.Size(live.DiskBytes))
	r.add("LEADER", wording.OrDash(it.Leader))
	r.add("AGE", created)
	if wide {
		r.addIf(known, "TERM", live.Term)
		r.addVersions(it)
		r.addIf(known, "BYTES", wording.Size(live.Bytes))
		r.addIf(known, "CONSUMERS", live.Consumers)
	}
}

func (s sheet) pool(p control.Pool) {
	s.row("spec", "replicas %d · durability %s", p.Spec.Replicas, p.Spec.Durability)
	s.pins(p.Spec.Placement)
	s.row("queues", "%d", p.Status.Queues)
}

// poolLive shows the sums of a pool's queues.
func (s sheet) poolLive(l *status.Live) {
	s.row("messages", "%d ready + %d unsettled%s%s", l.Ready, l.Unsettled, wording.UnlessZero(" + %d delayed", l.Delayed),
		wording.UnlessZero(" + %d dead", l.Dead))
	s.row("bytes", "%s of bodies · %s on disk", wording.Size(l.Bytes), wording.Size(l.DiskBytes))
	s.row("used by", "%d consumers now", l.Consumers)
	s.optional("trouble", "! it takes no messages: %s", l.Trouble)
}
