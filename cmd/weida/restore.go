package main

import (
	"errors"

	"github.com/spf13/cobra"

	"weida/cmd/weida/internal/backup"
	"weida/cmd/weida/internal/remote"
)

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "load a backup into a cluster",
		Long: "Verifies the whole file and checks the cluster before it changes anything. It then creates the queues,\n" +
			"publishes their messages in order, and creates the exchanges, clients, bindings and connectors last. A\n" +
			"resource that exists is kept as it is. Run an interrupted restore again: it continues, and stores no\n" +
			"message twice.",
		Example: "  weida restore cluster.backup --dry-run\n  weida restore cluster.backup\n" +
			"  weida restore cluster.backup --adapt --skip-connectors",
		Args: cobra.ExactArgs(1),
	}
	var r backup.RestoreOptions
	f := cmd.Flags()
	f.BoolVar(&r.DryRun, "dry-run", false, "verify the file and check the cluster, and change nothing")
	f.BoolVar(&r.VerifyOnly, "verify-only", false, "verify the file and list its contents; needs no cluster")
	f.BoolVar(&r.Adapt, "adapt", false, "lower replica counts to fit the cluster, and drop pins to nodes that it lacks")
	f.BoolVar(&r.Majority, "majority", false, "wait for a majority of each queue's replicas instead of all")
	f.BoolVar(&r.SkipConnectors, "skip-connectors", false, "create no connectors")
	f.BoolVar(&r.SkipClients, "skip-clients", false, "create no clients")
	f.BoolVar(&r.SkipExchanges, "skip-exchanges", false, "create no exchanges and no bindings")
	f.BoolVar(&r.SkipHistory, "skip-history", false, "leave out the queues' histories and named readers")
	f.DurationVar(&r.Timeout, "timeout", remote.RetryTime, "fail if a queue is unavailable for this `TIME`")
	selectionFlags(cmd, &r.Selection)
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if r.Timeout <= 0 {
			return errors.New("--timeout must be above 0s; nothing was changed")
		}
		report, err := backup.Restore(cmd.Context(), remoteOf(cmd), args[0], r)
		return printResult(report, err, asJSON, printReport)
	})
}
