package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/apply"
	"weida/cmd/weida/internal/exit"
)

func newDiff() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "diff -f FILE|DIR|-",
		Short: "show what apply would change",
		Long: "Runs apply as a dry run and prints a diff between each resource's current spec and its new spec. The\n" +
			"exit status is 0 if there are no differences and 10 if there are.",
		Example: "  weida diff -f orders.yaml\n  weida get queue orders -o yaml | weida diff -f -",
		Args:    cobra.NoArgs,
	}
	files := cmd.Flags().StringArrayP("file", "f", nil,
		"`FILE` or directory to read, or - for standard input; can be repeated")
	cut := cutHistoryFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(*files) == 0 {
			return errors.New("diff needs -f FILE; nothing was changed")
		}
		all, err := readManifests(*files)
		if err != nil {
			return err
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		if all, err = apply.Convert(cmd.Context(), a, all); err != nil {
			return err
		}
		worst, differ, differences := 0, false, apply.NewDiffer(a, all)
		differences.CutHistory = *cut
		differences.Warn = func(text string) { fmt.Fprintln(os.Stderr, "warning: "+wording.Visible(text)) }
		for _, m := range all {
			text, err := differences.Diff(cmd.Context(), m)
			fmt.Print(text)
			if err != nil {
				fmt.Fprintf(os.Stderr, "%s %s: %v\n", wording.Resource(m.Kind, m.Name), failed(err), err)
				worst = exit.Worse(worst, exit.Status(err))
				if exit.Status(err) == exit.Unreachable {
					break
				}
			}
			differ = differ || text != ""
		}
		if worst == 0 && differ {
			worst = exit.Unhealthy
		}
		return exit.Silent(worst)
	}
	return cmd
}
