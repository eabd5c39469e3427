package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
)

func newCluster() *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use: "cluster", Short: "show or change the settings of the whole cluster",
		Long: "These settings are in the control log, and apply to all nodes at once.",
	}, newClusterGet(), newClusterSet())
}

func newClusterGet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get", Short: "show the cluster's settings", Args: cobra.NoArgs, Example: "  weida cluster get",
		Long: "Shows when the replicas of an unreachable node are replaced, and how many queues are moving.",
	}
	return runWithAdmin(cmd, func(a *adminclient.Client, _ []string, asJSON bool) error {
		p, err := a.Placement(cmd.Context())
		return printPlacement(p, asJSON, err)
	})
}

func newClusterSet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "set --repair-after TIME|off", Short: "change the cluster's settings", Args: cobra.NoArgs,
		Long: "With --repair-after, other nodes take over the replicas of a node that has been unreachable for that\n" +
			"long. Choose a time that is longer than a reboot. The node stays a member.",
		Example: "  weida cluster set --repair-after 15m\n  weida cluster set --repair-after off",
	}
	after := cmd.Flags().String("repair-after", "",
		"replace a node's replicas after this `TIME`, at least 10s, or never with off")
	return runWithAdmin(cmd, func(a *adminclient.Client, _ []string, asJSON bool) error {
		if _, err := status.ParseRepairAfter(*after); err != nil {
			return fmt.Errorf("--repair-after: %w; nothing was changed", err)
		}
		p, err := a.SetRepairAfter(cmd.Context(), *after)
		return printPlacement(p, asJSON, err)
	})
}

// printPlacement prints the result of a request, or returns its error.
func printPlacement(p *adminclient.Placement, asJSON bool, err error) error {
	switch {
	case err != nil:
	case asJSON:
		_, err = fmt.Printf("%s\n", wording.PrintableJSON(p.JSON))
	default:
		_, err = fmt.Printf("repair after  %s\nrebalancing   %t\nmoving        %s\n", p.RepairAfter, p.Rebalancing,
			wording.Amount(uint64(p.Moving), "queue"))
	}
	return err
}

func newRebalance() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rebalance", Short: "spread the replicas evenly over zones and nodes", Args: cobra.NoArgs,
		Long: "Moves replicas until each queue spans as many zones as it can, and the nodes have about the same number\n" +
			"of replicas. Queues serve while they move. Pinned replicas stay. It prints the plan, and what cannot move.",
		Example: "  weida rebalance --dry-run\n  weida rebalance --wait\n  weida rebalance --stop",
	}
	dry := dryFlag(cmd)
	wait := cmd.Flags().Bool("wait", false, "wait until the rebalance has ended")
	stop := cmd.Flags().Bool("stop", false, "end the running rebalance; the moves that have begun are completed")
	return runWithAdmin(cmd, func(a *adminclient.Client, _ []string, asJSON bool) error {
		ctx := cmd.Context()
		if *stop && (*dry || *wait) {
			return errors.New("--stop cannot be used with --dry-run or --wait; nothing was changed")
		}
		if *stop {
			p, err := a.StopRebalance(ctx)
			return printPlacement(p, asJSON, err)
		}
		plan, err := a.Rebalance(ctx, *dry)
		if err != nil {
			return err
		}
		text := planText(&plan.RebalancePlan)
		if asJSON {
			text = fmt.Appendf(nil, "%s\n", wording.PrintableJSON(plan.JSON))
		}
		if _, err := os.Stdout.Write(text); err != nil || !*wait || *dry {
			return err
		}
		if a.AwaitRebalance(ctx) != nil {
			return errors.New("interrupted; the rebalance goes on, and `rebalance --stop` ends it")
		}
		fmt.Fprintln(os.Stderr, "the rebalance has ended")
		return nil
	})
}

// blockedShown limits the replicas that a plan names as unable to move.
const blockedShown = 20

// planText sums up the moves for each pair of nodes.
func planText(p *status.RebalancePlan) []byte {
	type route struct{ from, to, reason string }
	var routes []route
	replicas, size := make(map[route]int), make(map[route]int64)
	for _, m := range p.Moves {
		r := route{m.From, m.To, m.Reason}
		if replicas[r] == 0 {
			routes = append(routes, r)
		}
		replicas[r]++
		size[r] += m.Bytes
	}
	var b bytes.Buffer
	verb := "moving"
	if p.DryRun {
		verb = "would move"
	}
	switch {
	case len(p.Moves) == 0 && len(p.Unused) > 0:
		b.WriteString("no replica can move now\n")
	case len(p.Moves) == 0:
		b.WriteString("no replica has to move\n")
	default:
		fmt.Fprintf(&b, "%s %s with %s\n", verb, wording.Amount(uint64(len(p.Moves)), "replica"),
			wording.Size(uint64(p.Bytes)))
		w := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
		fmt.Fprintln(w, "FROM\tTO\tREPLICAS\tBYTES\tREASON")
		for _, r := range routes {
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", r.from, r.to, replicas[r], wording.Size(uint64(size[r])), r.reason)
		}
		_ = w.Flush() // writes to a buffer cannot fail
	}
	for _, x := range p.Unused {
		fmt.Fprintf(&b, "! node/%s takes no replicas now: %s\n", x.Node, x.Why)
	}
	for _, x := range p.Blocked[:min(len(p.Blocked), blockedShown)] {
		fmt.Fprintf(&b, "! queue/%s cannot leave %s: %s\n", wording.Printable(x.Queue), x.From, x.Why)
	}
	if more := len(p.Blocked) - blockedShown; more > 0 {
		fmt.Fprintf(&b, "! and %d more; -o json shows them\n", more)
	}
	return b.Bytes()
}
