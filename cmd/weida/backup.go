package main

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/backup"
	"weida/cmd/weida/internal/remote"
)

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup --out FILE|-",
		Short: "copy the resources and unsettled messages to a file",
		Long: "Copies the pools, queues, exchanges, bindings, connectors and clients of a running cluster, and every\n" +
			"message that is unsettled or in a history. Producers and consumers go on meanwhile. The file appears only\n" +
			"when it is complete and flushed. It needs a key with the role admin.\n\n" +
			"With --out -, it collects the backup in $TMPDIR and then copies it to standard output. The report goes\n" +
			"to standard error.",
		Example: "  weida backup --out cluster.backup\n  weida backup --out orders.backup --queue orders --force",
		Args:    cobra.NoArgs,
	}
	var b backup.Options
	cmd.Flags().StringVar(&b.Out, "out", "", "write the backup to this `FILE`, or to standard output for -")
	cmd.Flags().BoolVar(&b.Force, "force", false, "replace the file if it exists")
	cmd.Flags().BoolVar(&b.AllowStale, "allow-stale", false,
		"use one node's list of resources even if it may be out of date")
	cmd.Flags().BoolVar(&b.SkipHistory, "skip-history", false, "leave out the queues' histories and named readers")
	cmd.Flags().DurationVar(&b.Timeout, "timeout", remote.RetryTime, "fail if a queue is unavailable for this `TIME`")
	selectionFlags(cmd, &b.Selection)
	singleFlag(cmd)
	return runWithOutput(cmd, func(_ []string, asJSON bool) error {
		report, err := backup.Take(cmd.Context(), remoteOf(cmd), b)
		if err != nil {
			return err
		}
		out := os.Stdout
		if b.Out == backup.Standard {
			out = os.Stderr
		}
		if err := printReport(out, report, asJSON); err != nil {
			return err
		}
		return report.Incomplete()
	})
}

// selectionFlags adds --queue and --skip-queue.
func selectionFlags(cmd *cobra.Command, s *backup.Selection) {
	cmd.Flags().StringArrayVar(&s.Only, "queue", nil,
		"take only this `QUEUE`, its pool, its connectors and its bindings; may be repeated")
	cmd.Flags().StringArrayVar(&s.Skip, "skip-queue", nil,
		"leave out this `QUEUE`, its connectors and its bindings; may be repeated")
}

// printReport prints the result of a backup or a restore.
func printReport(out io.Writer, r *backup.Report, asJSON bool) error {
	if asJSON {
		return wording.WriteJSON(out, r)
	}
	var b bytes.Buffer
	for _, line := range r.Resources {
		fmt.Fprintf(&b, "%s/%s %s", adminclient.Word(line.Kind), line.Name, line.Result)
		if line.Messages > 0 {
			fmt.Fprintf(&b, ": %s", wording.Amount(line.Messages, "message"))
		}
		if line.Bindings > 0 {
			fmt.Fprintf(&b, ": %s", wording.Amount(line.Bindings, "binding"))
		}
		for _, note := range line.Notes {
			fmt.Fprintf(&b, "\n  %s", note)
		}
		b.WriteByte('\n')
	}
	fmt.Fprintf(&b, "%s: %s\n", r.Summary, wording.Amount(r.Messages, "message"))
	if r.Next != "" {
		fmt.Fprintln(&b, r.Next)
	}
	_, err := io.WriteString(out, wording.Visible(b.String()))
	return err
}
