package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/admin"
)

func newCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check can-stop NODE|leaderless|under-replicated",
		Short: "run a safety check on all groups",
	}
	stop := newCheckOf(admin.CheckCanStop, "NODE", "check that every group keeps a majority if a node stops",
		"Counts committed voters. The check fails if a group is changing its members or its leader does not answer.\n"+
			"Single-replica queues on the node are listed, but do not fail the check.", "weida check can-stop n2")
	stop.ValidArgsFunction = completeNames(nodeKind)
	cmd.AddCommand(stop,
		newCheckOf(admin.CheckLeaderless, "", "list groups that have no leader",
			"Includes groups whose leader does not answer.",
			"weida check leaderless"),
		newCheckOf(admin.CheckUnderReplicated, "", "list groups that have too few voters in sync",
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
	if arg != "" {
		cmd.Use, cmd.Args = name+" "+arg, cobra.ExactArgs(1)
	}
	output := outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		asJSON, err := output()
		if err != nil {
			return err
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		path := "/v1/check/" + name
		for _, node := range args {
			path += "/" + url.PathEscape(node)
		}
		b, _, err := a.do(cmd.Context(), http.MethodGet, path, nil, nil)
		if err != nil {
			return err
		}
		var v admin.Verdict
		if err := json.Unmarshal(b, &v); err != nil {
			return a.badResponse(err)
		}
		if asJSON {
			_, err = fmt.Fprintf(os.Stdout, "%s\n", b)
		} else {
			word := "yes"
			if !v.OK {
				word = "no"
			}
			if arg == "" {
				if word = "1 group"; len(v.Findings) != 1 {
					word = fmt.Sprintf("%d groups", len(v.Findings))
				}
			}
			fmt.Println(v.Check + ": " + word)
			printVerdict(os.Stdout, &v, pauseAway)
		}
		if err == nil && !v.OK {
			return &exitError{status: statusUnhealthy}
		}
		return err
	}
	return cmd
}
