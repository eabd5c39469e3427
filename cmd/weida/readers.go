package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/messages"
	"weida/cmd/weida/internal/remote"
)

func isReaderWord(word string) bool { return word == "reader" || word == "readers" }

// findReaders returns the readers with some names, or all. It can return both an error and those that were found.
func findReaders(cmd *cobra.Command, queue string, names []string) (found []status.Reader, _ error) {
	h, err := messages.History(cmd.Context(), remoteOf(cmd), queue)
	if err != nil {
		return nil, err
	}
	all := status.ReadersOf(h.Readers, h.First, h.End)
	if len(names) == 0 {
		return all, nil
	}
	for _, name := range names {
		if i := slices.IndexFunc(all, func(r status.Reader) bool { return r.Name == name }); i >= 0 {
			found = append(found, all[i])
		} else {
			err = errors.Join(err, exit.Errorf(exit.Refused, "queue/%s has no reader %q", queue, name))
		}
	}
	return found, err
}

// getReaders runs `get readers`. args are the queue and, optionally, names.
func getReaders(cmd *cobra.Command, args []string, form string) error {
	switch {
	case len(args) == 0:
		return fmt.Errorf("name the queue: `%s get readers QUEUE`", wording.Self())
	case cmd.Flags().Changed("watch"):
		return errors.New("--watch does not apply to readers")
	}
	list, err := findReaders(cmd, args[0], args[1:])
	asDocuments := form == "json" || form == "yaml"
	if err == nil || len(list) > 0 {
		details := readerDetails(cmd, args[0])
		details.Complete(list)
		if len(args) == 1 && !asDocuments {
			list = append(list, details.Unnamed...)
		}
	}
	switch {
	case asDocuments:
		return errors.Join(printDocuments(list, form, marshal[status.Reader]), err)
	case len(list) > 0:
		return errors.Join(printReaders(list), err)
	case err == nil:
		fmt.Fprintf(os.Stderr, "queue/%s has no named readers\n", wording.Visible(args[0]))
	}
	return err
}

// readerDetails returns nothing if the admin API does not answer. Listing readers does not need it.
func readerDetails(cmd *cobra.Command, queue string) *status.ReaderDetails {
	ctx, cancel := context.WithTimeout(cmd.Context(), remote.LookupTimeout)
	defer cancel()
	if a, err := adminOf(cmd); err == nil {
		if details, err := a.ReaderDetails(ctx, queue); err == nil {
			return details
		}
	}
	return new(status.ReaderDetails)
}

func printReaders(list []status.Reader) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tSTATE\tOFFSET\tLAG\tMISSED\tCURSOR\tBEHIND\tHOLDER")
	for _, r := range list {
		name, state, behind := wording.Word(r.Name), "stored", "-"
		if r.Name == "" {
			name, state = "-", "unnamed"
		} else if r.Connected {
			state = "connected"
		}
		if r.LagSeconds != nil {
			behind = (time.Duration(*r.LagSeconds) * time.Second).String()
		}
		if r.AtRisk {
			behind += "!"
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\t%s\t%s\n", name, state, r.Offset, r.Lag, r.Missed, r.Cursor, behind,
			wording.OrDash(wording.Printable(r.Holder)))
	}
	return w.Flush()
}

// deleteReaders runs `delete reader`. args are the queue and the names.
func deleteReaders(cmd *cobra.Command, args []string, dry, asJSON bool) error {
	for _, flag := range []string{"drain-deadline", "wait", "expected-version", "take-over", "stop"} {
		if cmd.Flags().Changed(flag) {
			return fmt.Errorf("--%s does not apply to readers; nothing was changed", flag)
		}
	}
	if len(args) < 2 {
		return errors.New("use `delete reader QUEUE NAME…`; nothing was changed")
	}
	queue, result := args[0], "deleted"
	list, failures := findReaders(cmd, queue, args[1:])
	for _, r := range list {
		var err error
		switch {
		case !dry:
			err = messages.Request(cmd.Context(), remoteOf(cmd), queue, func(c *client.Client) error {
				return c.ChangeReader(cmd.Context(), wire.ChangeReader{Queue: queue, Name: r.Name, Action: wire.ReaderDelete})
			})
		case r.Connected:
			err = &wire.Error{Code: wire.ReaderConflict, Detail: fmt.Sprintf("A connected reader has the name %q", r.Name)}
		default:
			result = "would be deleted"
		}
		if err == nil && asJSON {
			err = printJSON("queue", queue, "reader", r.Name, "result", result)
		} else if err == nil {
			fmt.Printf("queue/%s reader %s %s\n", wording.Visible(queue), wording.Word(r.Name), result)
		}
		if failures = errors.Join(err, failures); err != nil && exit.Status(err) != exit.Refused {
			break
		}
	}
	return failures
}
