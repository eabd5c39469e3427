package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/messages"
	"weida/internal/lists"
)

// userKind is the subscriptions or the producer ids of a queue. They are not resources: only the queue knows them.
type userKind struct {
	word    string
	plural  status.UserKind
	columns string
}

var (
	subscriptionUsers = userKind{"subscription", status.Subscriptions, "ID\tCLIENT\tSTATE\tUNSETTLED\tIDLE"}
	producerUsers     = userKind{"producer", status.Producers, "ID\tCLIENT\tSTATE\tNEXT SEQ\tMESSAGES\tIDLE"}
)

// userKindOf returns the kind that a command's first argument names.
func userKindOf(word string) (userKind, bool) {
	named := func(k userKind) bool { return word == k.word || word == string(k.plural) }
	return lists.Lookup([]userKind{subscriptionUsers, producerUsers}, named)
}

// getUsers runs `get subscriptions` and `get producers`. args are the queue and, optionally, ids.
func getUsers(cmd *cobra.Command, k userKind, args []string, form string) error {
	switch {
	case len(args) == 0:
		return fmt.Errorf("name the queue: `%s get %s QUEUE`", wording.Self(), k.plural)
	case cmd.Flags().Changed("watch"):
		return fmt.Errorf("--watch does not apply to %s", k.plural)
	}
	if err := messages.CheckNames(args[0], "", ""); err != nil {
		return err
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	list, err := a.Users(cmd.Context(), args[0], k.plural)
	if err != nil {
		return err
	}
	var missing error
	if len(args) > 1 {
		list, missing = pickUsers(list, k, args[0], args[1:])
	}
	switch {
	case form == "json" || form == "yaml":
		err = printDocuments(list, form, func(u adminclient.User) ([]byte, error) { return u.JSON, nil })
	case len(list) > 0:
		err = printUsers(k, list, form == "wide")
	case missing == nil:
		fmt.Fprintf(os.Stderr, "queue/%s has no %s\n", wording.Visible(args[0]), k.plural)
	}
	return errors.Join(err, missing)
}

// pickUsers returns the users with these ids, and an error for the ids that the list lacks.
func pickUsers(list []adminclient.User, k userKind, queue string, ids []string) (picked []adminclient.User, _ error) {
	byID := make(map[string]adminclient.User, len(list))
	for _, u := range list {
		byID[u.ID] = u
	}
	var missing []error
	for _, id := range ids {
		if u, ok := byID[id]; ok {
			picked = append(picked, u)
		} else {
			missing = append(missing, exit.Errorf(exit.Refused, "queue/%s has no %s %q", queue, k.word, id))
		}
	}
	return picked, errors.Join(missing...)
}

func printUsers(k userKind, list []adminclient.User, wide bool) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, k.columns+"\tLAST ACTIVITY")
	for _, u := range list {
		counts := strconv.FormatUint(u.Unsettled, 10)
		if k == producerUsers {
			counts = fmt.Sprintf("%d\t%d", u.NextSeq, u.Messages)
		}
		client := shortClient(u.Client)
		if wide {
			client = wording.OrDash(u.Client)
		}
		idle := "-"
		if u.LastActivity != "" {
			idle = roughSeconds(u.IdleSeconds)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", wording.Word(u.ID), wording.Word(client), userState(u), counts,
			idle, wording.OrDash(u.LastActivity))
	}
	return w.Flush()
}

// shortKeyLength is how much of a fingerprint the narrow table shows.
const shortKeyLength = len("sha256:") + 12

// shortClient returns the name of a client, or the start of its key.
func shortClient(client string) string {
	if strings.HasPrefix(client, "sha256:") {
		return client[:min(len(client), shortKeyLength)] + "…"
	}
	return wording.OrDash(client)
}

// leased reports whether u is the subscription that holds the messages which one client has received over HTTP.
func leased(u adminclient.User) bool {
	return strings.HasPrefix(u.ID, "~lease-") && !u.Attached && u.Unsettled > 0
}

func userState(u adminclient.User) string {
	switch {
	case leased(u):
		return "leased"
	case u.Attached && !u.Active:
		return "standby"
	case u.Attached || u.Connected:
		return "connected"
	}
	return "disconnected"
}

// completeUsers completes the queue, and then the ids of its users. args follow the kind.
func completeUsers(cmd *cobra.Command, k userKind, args []string) []string {
	if len(args) == 0 {
		return namesOf(cmd, control.KindQueue)
	}
	return askForCompletion(cmd, func(ctx context.Context, a *adminclient.Client) (words []string) {
		list, _ := a.Users(ctx, args[0], k.plural) // empty after an error
		for _, u := range list {
			if wording.Word(u.ID) == u.ID {
				words = append(words, u.ID)
			}
		}
		return words
	})
}
