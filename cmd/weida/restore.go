package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/backup"
	"weida/cmd/weida/internal/remote"
)

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE|-",
		Short: "load a backup into a cluster",
		Long: "Verifies the whole file and checks the cluster before it changes anything. It then creates the queues,\n" +
			"publishes their messages in order, and creates the exchanges, clients, bindings and connectors last. A\n" +
			"resource that exists is kept as it is. Run an interrupted restore again: it continues, and stores no\n" +
			"message twice. For -, it first copies standard input to a temporary file in $TMPDIR.\n\n" +
			"A client or an issuer that this cluster has revoked since the backup is left out.\n\n" +
			"A cluster from `weida init --restore` refuses applications until the restore has ended. After one that\n" +
			"leaves out queues, exchanges or clients, it goes on refusing them until --finish.",
		Example: "  weida restore cluster.backup --dry-run\n  weida restore cluster.backup\n" +
			"  weida restore cluster.backup --adapt --skip-connectors",
	}
	finish := cmd.Flags().Bool("finish", false, "load nothing, and let a cluster from init --restore serve applications; "+
		"FILE is optional")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if *finish && len(args) == 0 {
			return nil
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	var r backup.RestoreOptions
	f := cmd.Flags()
	f.BoolVar(&r.DryRun, "dry-run", false, "verify the file and check the cluster, and change nothing")
	f.BoolVar(&r.VerifyOnly, "verify-only", false, "verify the file and list its contents; needs no cluster")
	f.BoolVar(&r.Adapt, "adapt", false,
		"lower replica counts to fit the cluster, drop pins to nodes that it lacks, and accept a weaker pool")
	f.BoolVar(&r.Majority, "majority", false, "wait for a majority of each queue's replicas instead of all")
	f.BoolVar(&r.SkipConnectors, "skip-connectors", false, "create no connectors")
	f.BoolVar(&r.SkipClients, "skip-clients", false, "create no clients")
	f.BoolVar(&r.SkipExchanges, "skip-exchanges", false, "create no exchanges and no bindings")
	f.BoolVar(&r.SkipHistory, "skip-history", false, "leave out the queues' histories and named readers")
	f.BoolVar(&r.NoFinish, "no-finish", false, "let a cluster from init --restore go on refusing applications")
	f.BoolVar(&r.Yes, "yes", false, "go on although a restored policy destroys or weakens something in an existing queue")
	f.BoolVar(&r.Revive, "revive", false, "also restore the clients and issuers that this cluster has revoked")
	f.DurationVar(&r.Timeout, "timeout", remote.RetryTime, "fail if a queue is unavailable for this `TIME`")
	selectionFlags(cmd, &r.Selection)
	singleFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if *finish {
			return finishRestore(cmd, args, asJSON)
		}
		if r.Timeout <= 0 {
			return errors.New("--timeout must be above 0s; nothing was changed")
		}
		report, err := backup.Restore(cmd.Context(), remoteOf(cmd), args[0], r)
		if err != nil {
			return err
		}
		return printReport(os.Stdout, report, asJSON)
	})
}

// finishRestore is restore --finish.
func finishRestore(cmd *cobra.Command, args []string, asJSON bool) (err error) {
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "finish" && f.Name != "output" {
			err = fmt.Errorf("--finish loads nothing, and cannot be used with --%s; nothing was changed", f.Name)
		}
	})
	if err != nil {
		return err
	}
	state, err := backup.Finish(cmd.Context(), remoteOf(cmd), cmp.Or(args...))
	return printResult(state, err, asJSON, func(*status.Restore) error {
		_, err := fmt.Println("the cluster serves applications")
		return err
	})
}
