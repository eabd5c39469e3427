package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
)

// amqpList describes how `get` lists the connections or the consumers of the AMQP listeners.
type amqpList[T status.AMQPConnection | status.AMQPConsumer] struct {
	plural, filter string
	// page returns the items after a cursor, the next cursor, and the nodes that were asked.
	page  func(a *adminclient.Client, ctx context.Context, name, after string) (*status.AMQPList[T], error)
	print func(w io.Writer, items []T, wide bool)
}

var amqpConnections = amqpList[status.AMQPConnection]{
	plural: "connections", filter: "CLIENT", page: (*adminclient.Client).AMQPConnections, print: printAMQPConnections,
}

var amqpConsumers = amqpList[status.AMQPConsumer]{
	plural: "consumers", filter: "QUEUE", page: (*adminclient.Client).AMQPConsumers, print: printAMQPConsumers,
}

// get runs the command. args may name the client or the queue.
func (l amqpList[T]) get(cmd *cobra.Command, args []string, form string) error {
	switch {
	case len(args) > 1:
		return fmt.Errorf("too many arguments; use `%s get %s [%s]`", wording.Self(), l.plural, l.filter)
	case cmd.Flags().Changed("watch"):
		return fmt.Errorf("--watch does not apply to %s", l.plural)
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	items, nodes, err := l.fetch(cmd.Context(), a, append(args, "")[0])
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Why != "" {
			fmt.Fprintf(os.Stderr, "the %s of node %s are missing: %s\n", l.plural, wording.Word(n.Node), n.Why)
		}
	}
	switch {
	case form == "json" || form == "yaml":
		return printDocuments(items, form, marshal)
	case len(items) > 0:
		w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
		l.print(w, items, form == "wide")
		return w.Flush()
	case slices.ContainsFunc(nodes, func(n status.AMQPNode) bool { return n.Listen != "" || n.Why != "" }):
		fmt.Fprintf(os.Stderr, "no AMQP %s were found\n", l.plural)
	default:
		fmt.Fprintln(os.Stderr, "no node has an AMQP listener; amqp.listen in the node file opens one")
	}
	return nil
}

// fetch reads all pages. It returns the nodes of the first, each with the reason why any page lacks its items.
func (l amqpList[T]) fetch(ctx context.Context, a *adminclient.Client, name string) ([]T, []status.AMQPNode, error) {
	var items []T
	var nodes []status.AMQPNode
	for after := ""; ; {
		page, err := l.page(a, ctx, name, after)
		if err != nil {
			return nil, nil, err
		}
		if items = append(items, page.Items...); after == "" {
			nodes = page.Nodes
		}
		for _, n := range page.Nodes {
			if i := slices.IndexFunc(nodes, func(o status.AMQPNode) bool { return o.Node == n.Node }); i >= 0 && n.Why != "" {
				nodes[i].Why = n.Why
			}
		}
		if after = page.Next; after == "" {
			return items, nodes, nil
		}
	}
}

func printAMQPConnections(w io.Writer, items []status.AMQPConnection, wide bool) {
	fmt.Fprint(w, "NODE\tID\tCLIENT\tFROM\tVHOST\tCHANNELS\tCONSUMERS\tUNACKED\tAGE\tNAME")
	if wide {
		fmt.Fprint(w, "\tTOKEN\tTLS\tHEARTBEAT\tPRODUCT")
	}
	fmt.Fprintln(w)
	word := func(s string) string { return wording.Word(wording.OrDash(s)) }
	for _, c := range items {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%d\t%d\t%d\t%s\t%s", word(c.Node), c.ID, word(c.Client), word(c.From),
			word(c.VirtualHost), c.Channels, c.Consumers, c.Unacked, roughSeconds(float64(c.AgeSeconds)), word(c.Name))
		if wide {
			fmt.Fprintf(w, "\t%s\t%t\t%ds\t%s", word(c.Token), c.TLS, c.Heartbeat, word(c.Product))
		}
		fmt.Fprintln(w)
	}
}

func printAMQPConsumers(w io.Writer, items []status.AMQPConsumer, _ bool) {
	fmt.Fprintln(w, "QUEUE\tTAG\tCLIENT\tNODE\tCONNECTION\tCHANNEL\tPREFETCH\tUNACKED")
	for _, c := range items {
		prefetch := strconv.Itoa(c.Prefetch)
		switch {
		case c.NoAck:
			prefetch = "no-ack"
		case c.Prefetch == 0:
			prefetch = "unlimited"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d\t%s\t%d\n", wording.Word(c.Queue), wording.Word(c.Tag),
			wording.Word(c.Client), wording.Word(c.Node), c.Connection, c.Channel, prefetch, c.Unacked)
	}
}
