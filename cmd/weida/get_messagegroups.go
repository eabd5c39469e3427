package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/messages"
)

const messageGroupsWord = "message-groups"

// withMessageGroups adds the flags of `get message-groups` to the command `get`.
func withMessageGroups(cmd *cobra.Command) *cobra.Command {
	flags, get := cmd.Flags(), cmd.RunE
	flags.Bool("oldest", false, "list the message groups with the oldest messages, not the deepest")
	flags.Int("limit", 20, "list at most `N` message groups, up to 1000")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if (flags.Changed("oldest") || flags.Changed("limit")) && !strings.HasPrefix(args[0], "message-group") {
			return errors.New("--oldest and --limit apply only to " + messageGroupsWord)
		}
		return get(cmd, args)
	}
	return cmd
}

// getMessageGroups runs `get message-groups`. args are the queue and, optionally, one group.
func getMessageGroups(cmd *cobra.Command, args []string, form string) error {
	oldest, _ := cmd.Flags().GetBool("oldest") // both flags exist
	limit, _ := cmd.Flags().GetInt("limit")
	switch {
	case len(args) == 0 || len(args) > 2 || args[len(args)-1] == "":
		return fmt.Errorf("name the queue, and at most one group: `%s get message-groups QUEUE [GROUP]`",
			wording.Self())
	case cmd.Flags().Changed("watch"):
		return errors.New("--watch does not apply to message groups")
	case limit < 1 || limit > status.MessageGroupsMax:
		return fmt.Errorf("--limit %d: must be between 1 and %d", limit, status.MessageGroupsMax)
	}
	if err := messages.CheckNames(args[0], "", ""); err != nil {
		return err
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	query := status.MessageGroupsQuery{Limit: limit, Oldest: oldest}
	if len(args) == 2 {
		query.Name = []byte(args[1])
	}
	list, err := a.MessageGroups(cmd.Context(), args[0], query)
	switch {
	case err != nil:
		return err
	case len(list.Items) == 0 && len(args) == 2:
		return exit.Errorf(exit.Refused, "queue/%s has no message of the group %q", args[0], args[1])
	case form == "json" || form == "yaml":
		return printDocuments(list.Items, form, marshal)
	case len(list.Items) == 0:
		fmt.Fprintf(os.Stderr, "queue/%s has no message groups\n", wording.Visible(args[0]))
		return nil
	}
	if err = printMessageGroups(os.Stdout, list.Items, form == "wide"); len(args) == 1 && list.Total > len(list.Items) {
		fmt.Fprintf(os.Stderr, "%d of %d message groups; see --limit and --oldest\n", len(list.Items), list.Total)
	}
	return err
}

func printMessageGroups(out io.Writer, groups []status.MessageGroup, wide bool) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "GROUP\tWAITING\tUNSETTLED\tOLDEST\tOFFSET\tSTATE")
	for i := range groups {
		g := &groups[i]
		if !wide {
			g.Name = status.Clip(g.Name)
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%d\t%s\n", wording.Word(wording.OrDash(g.Name)), g.Waiting, g.Unsettled,
			roughSeconds(g.OldestAgeSeconds), g.Offset, groupState(g))
	}
	return w.Flush()
}

// groupState says what a group waits for.
func groupState(g *status.MessageGroup) string {
	state := "ready"
	if h := g.Holder; h != nil {
		if state = "held for " + roughSeconds(h.HeldSeconds); h.Subscription != "" {
			state += " by " + wording.Word(h.Subscription)
		}
		if h.From != "" {
			state += " from " + wording.Word(h.From)
		}
	} else if g.DelaySeconds > 0 && g.Attempts > 0 {
		state = "retry in " + roughSeconds(g.DelaySeconds)
	} else if g.DelaySeconds > 0 {
		state = "due in " + roughSeconds(g.DelaySeconds)
	}
	if g.LastError != "" {
		state += fmt.Sprintf("; last error %q", g.LastError)
	}
	return state
}
