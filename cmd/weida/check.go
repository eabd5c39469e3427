package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
)

func newCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check can-stop NODE|leaderless|under-replicated",
		Short: "run a safety check on all groups",
	}
	stop := newCheckOf(status.CheckCanStop, "NODE", "check that every group keeps a majority if a node stops",
		"Counts committed voters. The check fails if a group is changing its members or its leader does not answer.\n"+
			"Single-replica queues on the node are listed, but do not fail the check.",
		"weida check can-stop n2\n  weida check can-stop --zone eu-1a")
	stop.ValidArgsFunction = completeNames(control.KindNode)
	cmd.AddCommand(stop,
		newCheckOf(status.CheckLeaderless, "", "list groups that have no leader",
			"Includes groups whose leader does not answer.",
			"weida check leaderless"),
		newCheckOf(status.CheckUnderReplicated, "", "list groups that have too few voters in sync",
			"A voter is in sync if it answers its leader and is not catching up.",
			"weida check under-replicated"))
	return cmd
}

// newCheckOf returns the command for one check. arg names its argument, or is "" if it has none.
func newCheckOf(name, arg, short, long, example string) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Short: short, Long: long + "\nThe exit status is 0 if the check passes and 10 if it fails.",
		Example: "  " + example,
		Args:    cobra.NoArgs,
	}
	zone := new(string)
	if arg != "" {
		zone = cmd.Flags().String("zone", "", "check all nodes of this `ZONE` at once, in place of NODE")
		cmd.Use, cmd.Args = name+" "+arg, func(cmd *cobra.Command, args []string) error {
			if *zone != "" {
				return cobra.NoArgs(cmd, args)
			}
			return cobra.ExactArgs(1)(cmd, args)
		}
	}
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		check := name
		if *zone != "" {
			check, args = status.CheckCanStopZone, []string{*zone}
		}
		v, err := a.Check(cmd.Context(), check, args...)
		if err != nil {
			return err
		}
		if asJSON {
			_, err = fmt.Fprintf(os.Stdout, "%s\n", wording.PrintableJSON(v.JSON))
		} else {
			word := "yes"
			if !v.OK {
				word = "no"
			}
			if arg == "" {
				word = wording.Amount(uint64(len(v.Findings)), "group")
			}
			fmt.Println(v.Check + ": " + word)
			printVerdict(os.Stdout, &v.Verdict, pauseAway)
		}
		if err == nil && !v.OK {
			return exit.Silent(exit.Unhealthy)
		}
		return err
	})
}
