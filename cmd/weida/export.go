package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/specset"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/export"
	"weida/cmd/weida/internal/manifest"
)

func newExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "print the resources as manifests for any cluster",
		Long: "Prints the clients, pools, queues, exchanges, bindings and connectors as YAML that `apply` takes in one\n" +
			"go, on any cluster. It has no messages; `backup` copies those.\n\n" +
			"What belongs to this cluster is left out: ids, versions, status, exclusive queues and the names of nodes.\n" +
			"Standard error names the resources that this changes. What has stopped with a client's permissions stays\n" +
			"stopped. An apply of the export removes no binding.",
		Example: "  weida export\n  weida export --replicas 1 | weida apply --context weida-dev -f -",
		Args:    cobra.NoArgs,
	}
	var o export.Options
	cmd.Flags().IntVar(&o.Replicas, "replicas", 0, "give every queue and pool `N` replicas; 0 keeps its own")
	cmd.Flags().BoolVar(&o.Tokens, "tokens", false,
		"keep the hashes of tokens and passwords, so that they work in both clusters")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkReplicas(o.Replicas); o.Replicas != 0 && err != nil {
			return err
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		snapshot, err := export.Read(cmd.Context(), a)
		if err != nil {
			return err
		}
		if o.Tokens && snapshot.Role != control.AdminRole {
			return exit.Errorf(exit.Refused, "--tokens needs the role admin")
		}
		result := snapshot.Portable(o)
		return printSet(&result.Set, result.Notes)
	}
	return cmd
}

// checkReplicas checks the value of --replicas.
func checkReplicas(n int) error {
	if n == 0 {
		n = -1 // in a spec, 0 is the default
	}
	if invalid := control.ValidateQueue("any", control.QueueSpec{Replicas: n}); invalid != nil {
		_, why, _ := strings.Cut(invalid.Message, ": ")
		return fmt.Errorf("--replicas: %s", why)
	}
	return nil
}

// printSet prints manifests, and then the notes about them on standard error.
func printSet(set *specset.Set, notes []string) error {
	text, err := set.YAML()
	if err != nil {
		return err
	}
	if _, err := os.Stdout.Write(text); err != nil {
		return err
	}
	if len(text) == 0 {
		notes = append(notes, "there are no resources to print")
	}
	if warning := manifest.SizeWarning(text); warning != "" {
		notes = append(notes, warning)
	}
	printLines(notes)
	return nil
}
