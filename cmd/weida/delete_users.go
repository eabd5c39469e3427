package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/wire"
	"weida/cmd/weida/internal/messages"
)

// userDeletion is one run of `delete subscriptions` or `delete producers`.
type userDeletion struct {
	kind      userKind
	idle      time.Duration
	dry, json bool
	yes       bool

	api   *adminclient.Client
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
	if d.kind == subscriptionUsers {
		v := judgeReturns(cmd, args[0], d.chosen(cmd, args)...)
		if err := consentTo(v, d.yes || d.dry, "Delete all the same?"); err != nil {
			return err
		}
		if d.yes || len(v.Harms) > 0 {
			cmd.SetContext(adminclient.WithConsent(cmd.Context()))
		}
	}
	if d.queue = args[0]; len(args) == 1 {
		if err := d.end(cmd, ""); err != nil {
			return err
		}
		d.noteLeases(cmd)
		return nil
	}
	var unknown []error
	for _, id := range args[1:] {
		err := d.end(cmd, id)
		if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) {
			if len(unknown) > 0 {
				fmt.Fprintln(os.Stderr, errors.Join(unknown...))
			}
			return fmt.Errorf("%s %s: %w", d.kind.word, wording.Word(id), err)
		}
		if err != nil {
			unknown = append(unknown, err)
		}
	}
	return wording.Distinct(unknown...)
}

// chosen returns the ids that the command would delete.
func (d *userDeletion) chosen(cmd *cobra.Command, args []string) []string {
	if len(args) > 1 {
		return args[1:]
	}
	o := adminclient.EndOptions{Idle: d.idle, DryRun: true}
	idle, _ := d.api.EndUsers(cmd.Context(), args[0], d.kind.plural, o) // the deletion reports the error
	return idle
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
	return messages.CheckNames(args[0], "", "")
}

// noteLeases says why idle subscriptions that hold leases were not deleted.
func (d *userDeletion) noteLeases(cmd *cobra.Command) {
	if d.kind != subscriptionUsers {
		return
	}
	list, _ := d.api.Users(cmd.Context(), d.queue, d.kind.plural) // empty after an error; the deletion is done
	for _, u := range list {
		if leased(u) && u.IdleSeconds >= d.idle.Seconds() {
			fmt.Fprintf(os.Stderr, "queue/%s subscription %s stays: its leases end by themselves at their ack timeout; "+
				"delete it by its id to end them now\n", wording.Visible(d.queue), wording.Word(u.ID))
		}
	}
}

// end ends one id, or the idle ones if id is empty, and prints what has ended.
func (d *userDeletion) end(cmd *cobra.Command, id string) error {
	o := adminclient.EndOptions{ID: id, Idle: d.idle, DryRun: d.dry}
	ended, err := d.api.EndUsers(cmd.Context(), d.queue, d.kind.plural, o)
	if err != nil {
		return err
	}
	if len(ended) == 0 {
		fmt.Fprintf(os.Stderr, "queue/%s has no disconnected %s that have been idle for %v\n", wording.Visible(d.queue),
			d.kind.plural, d.idle)
	}
	result := "deleted"
	if d.dry {
		result = "would be deleted"
	}
	for _, id := range ended {
		if d.json {
			err = printJSON("queue", d.queue, d.kind.word, id, "result", result)
		} else {
			_, err = fmt.Printf("queue/%s %s %s %s\n", wording.Visible(d.queue), d.kind.word, wording.Word(id), result)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
