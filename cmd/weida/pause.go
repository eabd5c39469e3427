package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
)

func newPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause QUEUE",
		Short: "stop the deliveries of a queue",
		Long: "Stops the deliveries of a queue. Publishes go on, and consumers stay connected. They work on the\n" +
			"messages that they have fetched, unless you close them. Times to live and a maximum length go on\n" +
			"too. The pause outlasts restarts and changes of leader. Pausing a paused queue replaces the end of\n" +
			"its pause. The command needs the permission admin on QUEUE.",
		Example:           "  weida pause orders\n  weida pause orders --for 30m",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	length := cmd.Flags().Duration("for", 0, "resume by itself after `TIME`; without it, only a resume ends the pause")
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if cmd.Flags().Changed("for") && *length <= 0 {
			return errors.New("--for must be above 0s; nothing was changed")
		}
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		r, err := a.Pause(cmd.Context(), args[0], *length)
		return printResult(r, err, asJSON, func(r *status.PauseResponse) error {
			printPause(r, *length)
			return nil
		})
	})
}

func printPause(r *status.PauseResponse, length time.Duration) {
	end := fmt.Sprintf("until `%s resume`", wording.Self())
	if length > 0 {
		end = fmt.Sprint("for ", length)
	}
	fmt.Printf("queue/%s paused %s; consumers still hold %s\n", wording.Visible(r.Queue), end,
		wording.Amount(r.Unsettled, "message"))
	printNotes(r.Notes)
}

func printNotes(notes []string) {
	for _, note := range notes {
		fmt.Fprintln(os.Stderr, " ", wording.Printable(note))
	}
}

func newResume() *cobra.Command {
	cmd := &cobra.Command{
		Use:               "resume QUEUE",
		Short:             "end the pause of a queue",
		Long:              "Lets a paused queue deliver again. Succeeds if the queue is not paused.",
		Example:           "  weida resume orders",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeNames(control.KindQueue),
	}
	yes := yesFlag(cmd)
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		var r *status.PauseResponse
		err := withConsent(cmd.Context(), *yes, "Resume all the same?", func(ctx context.Context) (err error) {
			r, err = a.Resume(ctx, args[0])
			return err
		})
		return printResult(r, err, asJSON, func(r *status.PauseResponse) error {
			result := "resumed"
			if !r.WasPaused {
				result = "was not paused"
			}
			fmt.Printf("queue/%s %s\n", wording.Visible(r.Queue), result)
			return nil
		})
	})
}
