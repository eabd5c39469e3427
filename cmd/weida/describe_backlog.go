package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
)

// holdersShown is how many holders `describe` lists.
const holdersShown = 10

// showBacklog prints why a queue has messages, if it has any.
func showBacklog(cmd *cobra.Command, a *adminclient.Client, it *adminclient.Resource) error {
	if it.Kind == control.KindPool || it.Live == nil || it.Live.Present() == 0 {
		return nil
	}
	b, err := a.Backlog(cmd.Context(), it.Metadata.Name)
	switch _, refused := errors.AsType[*adminclient.Error](err); {
	case err == nil:
		return printBacklog(os.Stdout, b)
	case adminclient.HasCode(err, wire.NoSuchResource, wire.NotAllowed): // the queue may be gone by now
		return nil
	case refused:
		fmt.Fprintln(os.Stderr, "who holds its messages is not known:", wording.Error(err))
		return nil
	}
	return err
}

// warnOfNoAck names an AMQP consumer without acks on a queue with message groups.
func warnOfNoAck(cmd *cobra.Command, a *adminclient.Client, it *adminclient.Resource) {
	if it.Kind != control.KindQueue || it.Live == nil || it.Live.Consumers == 0 ||
		adminclient.As[control.Queue](it).Spec.Delivery.GroupConcurrency == 0 {
		return
	}
	for after := ""; ; {
		list, err := a.AMQPConsumers(cmd.Context(), it.Metadata.Name, after)
		if err != nil {
			return // the caller may lack the permission to list consumers
		}
		if i := slices.IndexFunc(list.Items, func(c status.AMQPConsumer) bool { return c.NoAck }); i >= 0 {
			fmt.Printf("\n! the consumer %s of %s takes messages without acks, so it gets the next one of a group while "+
				"it still\n  works on the last; let it acknowledge each message after its work\n",
				wording.Word(list.Items[i].Tag), wording.Word(list.Items[i].Client))
			return
		}
		if after = list.Next; after == "" {
			return
		}
	}
}

func printBacklog(out io.Writer, b *status.Backlog) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	if len(b.Reasons) > 0 {
		fmt.Fprintln(w, "\nWHY MESSAGES WAIT")
	}
	for _, reason := range b.Reasons {
		fmt.Fprintln(w, wording.Printable(reason))
	}
	shown := b.Holders[:min(len(b.Holders), holdersShown)]
	amqp := slices.ContainsFunc(shown, func(h status.Holder) bool { return h.Connection+h.Tag != "" })
	amqpCells := func(connection, tag string) string {
		if !amqp {
			return ""
		}
		return "\t" + wording.Word(wording.OrDash(connection)) + "\t" + wording.Word(wording.OrDash(tag))
	}
	if len(shown) > 0 {
		fmt.Fprintln(w, "\nHOLDER\tCLIENT\tFROM\tSTATE\tMESSAGES\tLONGEST\tOFFSET"+amqpCells("CONNECTION", "TAG"))
	}
	for _, h := range shown {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%s\t%d%s\n", wording.Word(h.Subscription), wording.Word(shortClient(h.Client)),
			wording.Word(wording.OrDash(h.From)), wording.Word(h.State), h.Messages, roughSeconds(h.HeldSeconds), h.Offset,
			amqpCells(h.Connection, h.Tag))
	}
	switch others := uint64(len(b.Holders) - len(shown) + b.OtherHolders); {
	case others > 0 && len(shown) == holdersShown:
		fmt.Fprintf(w, "and %s\n", wording.Amount(others, "more holder"))
	case others > 0:
		fmt.Fprintf(w, "not shown without the permission admin on the queue: %s\n", wording.Amount(others, "holder"))
	}
	return w.Flush()
}
