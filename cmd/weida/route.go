package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
)

func newRoute() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "route EXCHANGE [KEY]",
		Short: "show the queues that a routing key reaches",
		Long: "Prints the queues that would get a message with this routing key, one on each line, and publishes nothing.\n" +
			"It follows bindings to other exchanges. It lists only the queues on which you have a permission.",
		Example:           "  weida route orders order.eu.paid\n  weida route orders order.eu.paid -o json",
		Args:              cobra.RangeArgs(1, 2),
		ValidArgsFunction: completeNames(control.KindExchange),
	}
	flags := cmd.Flags().StringArray("header", nil, "a header of the message, as `NAME=VALUE`; can be repeated")
	return runWithAdmin(cmd, func(a *adminclient.Client, args []string, asJSON bool) error {
		exchange, key := exchangeName(args[0]), ""
		if len(args) == 2 {
			key = args[1]
		}
		if exchange == "" {
			return errors.New("the name of the exchange is empty")
		}
		headers, err := parseHeaderFlags(*flags)
		if err != nil {
			return err
		}
		route, err := a.RouteHeaders(cmd.Context(), exchange, key, headers)
		return printResult(route, wording.AsRead(err), asJSON, printRoute)
	})
}

func printRoute(r *status.RouteResponse) error {
	switch {
	case r.TooManyTargets:
		fmt.Fprintf(os.Stderr, "the key %q reaches more queues than this node's release can serve\n", r.Key)
	case !r.Routable:
		fmt.Fprintf(os.Stderr, "the key %q reaches no queue; `%s get exchange %s` shows which bindings route\n",
			r.Key, wording.Self(), wording.ShellQuote(r.Exchange))
	case len(r.Queues) == 0:
		fmt.Fprintf(os.Stderr, "the key %q reaches only queues on which you have no permission\n", r.Key)
	}
	for _, queue := range r.Queues {
		if _, err := fmt.Println(wording.Printable(queue)); err != nil {
			return err
		}
	}
	return nil
}
