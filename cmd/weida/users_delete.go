package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/admin"
	"weida/broker/wire"
)

// userDeletion is one run of `delete subscriptions` or `delete producers`.
type userDeletion struct {
	kind      userKind
	idle      time.Duration
	dry, json bool

	api   *api
	queue string
}

// run takes the queue and the ids as args.
func (d *userDeletion) run(cmd *cobra.Command, args []string) (err error) {
	if err := d.check(cmd, args); err != nil {
		return err
	}
	if d.api, err = adminOf(cmd); err != nil {
		return err
	}
	if d.queue = args[0]; len(args) == 1 {
		if err := d.end(cmd, "idle", d.idle.String()); err != nil {
			return err
		}
		d.noteLeases(cmd)
		return nil
	}
	var unknown []error
	for _, id := range args[1:] {
		err := d.end(cmd, "id", id)
		if err != nil && !hasCode(err, wire.NoSuchResource) {
			if len(unknown) > 0 {
				fmt.Fprintln(os.Stderr, errors.Join(unknown...))
			}
			return fmt.Errorf("%s %s: %w", d.kind.word, printableWord(id), err)
		}
		if err != nil {
			unknown = append(unknown, err)
		}
	}
	return distinct(unknown...)
}

func (d *userDeletion) check(cmd *cobra.Command, args []string) error {
	for _, flag := range []string{"drain-deadline", "wait", "expected-version"} {
		if cmd.Flags().Changed(flag) {
			return fmt.Errorf("--%s does not apply to %s; nothing was changed", flag, d.kind.plural)
		}
	}
	switch {
	case len(args) == 0 || len(args) > 1 == cmd.Flags().Changed("idle"):
		return fmt.Errorf("use `delete %[1]s QUEUE ID…` or `delete %[1]s QUEUE --idle TIME`; nothing was changed",
			d.kind.plural)
	case d.idle < 0:
		return errors.New("--idle must not be negative; nothing was changed")
	}
	for _, id := range args[1:] {
		if id == "" || len(id) > wire.IDMax {
			return fmt.Errorf("a %s id has %d bytes; it must have 1 to %d; nothing was changed", d.kind.word, len(id),
				wire.IDMax)
		}
	}
	return checkNames(args[0], "", "")
}

// noteLeases says why idle subscriptions that hold leases were not deleted.
func (d *userDeletion) noteLeases(cmd *cobra.Command) {
	if d.kind != subscriptionUsers {
		return
	}
	list, _ := d.api.users(cmd.Context(), d.kind, d.queue) // empty after an error; the deletion is done
	for _, u := range list {
		if u.leased() && u.IdleSeconds >= d.idle.Seconds() {
			fmt.Fprintf(os.Stderr, "queue/%s subscription %s stays: its leases end by themselves at their ack timeout; "+
				"delete it by its id to end them now\n", d.queue, printableWord(u.ID))
		}
	}
}

// end sends one request with the parameter id or idle, and prints what has ended.
func (d *userDeletion) end(cmd *cobra.Command, parameter, value string) error {
	q := dryQuery(d.dry)
	q.Set(parameter, value)
	b, _, err := d.api.do(cmd.Context(), http.MethodDelete, d.kind.path(d.queue), q, nil)
	if err != nil {
		return explainOldNode(err, d.kind)
	}
	var ended admin.EndResponse
	if err := json.Unmarshal(b, &ended); err != nil {
		return d.api.indeterminate(http.MethodDelete, d.api.badResponse(err))
	}
	if len(ended.IDs) == 0 {
		fmt.Fprintf(os.Stderr, "queue/%s has no disconnected %s that have been idle for %v\n", d.queue, d.kind.plural, d.idle)
	}
	result := "deleted"
	if d.dry {
		result = "would be deleted"
	}
	for _, id := range ended.IDs {
		if d.json {
			err = printJSON("queue", d.queue, d.kind.word, id, "result", result)
		} else {
			_, err = fmt.Printf("queue/%s %s %s %s\n", d.queue, d.kind.word, printableWord(id), result)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
