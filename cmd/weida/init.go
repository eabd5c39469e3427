package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/setup"
)

func newInit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init --out DIR NAME=HOST:PORT...",
		Short: "write the keys and files of a new cluster",
		Long: "Writes a folder DIR/NAME with a key and a node file for each node, and DIR/admin with the admin's key\n" +
			"and context file, and the cluster's certificate authority. Copy each node's folder to its host, and start it\n" +
			"with serve. Nothing is overwritten.\n\n" +
			"A cluster begins with one node, or at least three. HOST:PORT is where other nodes and clients reach the\n" +
			"node: UDP for messages, TCP for the admin API. Metrics and probes are on TCP port PORT+1. Browsers and\n" +
			"HTTP clients use the https port, PORT+1000, and verify it with DIR/admin/ca.pem.\n\n" +
			"Keep a copy of DIR. With it, --restore writes a cluster that replaces a lost one, and that applications\n" +
			"take for the same. Its nodes keep their keys and settings. The other flags apply to nodes whose folders\n" +
			"were not kept; name all nodes then.",
		Example: "  weida init --out cluster n1=10.0.0.1:7443 n2=10.0.0.2:7443 n3=10.0.0.3:7443\n" +
			"  weida init --out single n1=broker.example.com:7443\n" +
			"  weida init --restore cluster --out restored",
	}
	kept := cmd.Flags().String("restore", "", "replace the lost cluster whose kept folders are in `DIR`")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("restore") {
			return nil
		}
		return cobra.MinimumNArgs(1)(cmd, args)
	}
	layout := addLayoutFlags(cmd, "`DIR` in which to create the folders (required)")
	cmd.Flags().Func("zones", "give the nodes these `ZONES` in turn, such as a,b,c", func(zones string) error {
		layout.Zones = strings.Split(zones, ",")
		return nil
	})
	cmd.Flags().BoolVar(&layout.AMQP, "amqp", false, "give each node an AMQP listener, which is on 5671 if PORT is 7443")
	cmd.Flags().BoolVar(&layout.Redo, "redo", false, "let each node confirm the messages of many queues with one write")
	cmd.Flags().BoolVar(&layout.RabbitMQAPI, "rabbitmq-api", false, "serve RabbitMQ's management API on the https port")
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if layout.RabbitMQAPI && layout.HTTPS.Off && !layout.Loopback {
			return errors.New("--rabbitmq-api needs the https port or --loopback-admin; leave out --no-https")
		}
		write := setup.Init
		if cmd.Flags().Changed("restore") {
			write = func(l *setup.Layout, args []string) (setup.Cluster, error) { return setup.InitRestored(l, *kept, args) }
		}
		written, err := write(layout, args)
		if err != nil {
			return fmt.Errorf("%w; nothing was written", err)
		}
		if written.Cluster != "" && slices.ContainsFunc(written.Nodes, func(n setup.Node) bool { return !n.NewKey }) {
			warnOfFlags(cmd, "on a node whose folder was kept", "data", "loopback-admin", "no-https", "https-port",
				"https-name", "zones", "amqp", "redo", "rabbitmq-api")
		}
		printWarnings(written.Warnings)
		return printResult(written, nil, asJSON, printWritten)
	})
}

func addLayoutFlags(cmd *cobra.Command, outUsage string) *setup.Layout {
	l := new(setup.Layout)
	cmd.Flags().StringVar(&l.Out, "out", "", outUsage)
	cmd.Flags().StringVar(&l.Data, "data", "", "data `DIR` on the node's host; by default $STATE_DIRECTORY, "+
		"or else data beside the node file")
	cmd.Flags().BoolVar(&l.Loopback, "loopback-admin", false, "also serve the admin API without a key, on "+
		"127.0.0.1 at PORT+2")
	cmd.Flags().BoolVar(&l.HTTPS.Off, "no-https", false, "leave out the https port and its certificates")
	addHTTPSFlags(cmd, &l.HTTPS)
	return l
}

// printWritten lists the files and the next steps.
func printWritten(w setup.Cluster) error {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, n := range w.Nodes {
		fmt.Fprintf(table, "wrote %s\tfor %s at %s\n", n.Config, n.Name, strings.TrimSuffix(n.Address+", "+n.HTTPS, ", "))
	}
	fmt.Fprintf(table, "wrote %s\tfor you; its key administers the cluster\n", w.Context)
	if w.CA != "" {
		fmt.Fprintf(table, "wrote %s\tfor browsers and HTTP clients; keep ca.key beside it off the nodes\n", w.CA)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, n := range w.Nodes {
		if n.NewKey {
			fmt.Fprintf(&b, "%s has a new key, so Go programs and clients of the api port need new files\n", n.Name)
		}
	}
	b.WriteString("\nEach folder holds a secret key. Copy each node's folder to its host, and start the node there:\n")
	for _, n := range w.Nodes {
		fmt.Fprintf(&b, "  %s serve --config %s\n", wording.Self(), wording.ShellQuote(n.Config))
	}
	fmt.Fprintf(&b, "\nThen, from any host that has the admin folder:\n  %s status --wait healthy --context %s\n",
		wording.Self(), wording.ShellQuote(w.Context))
	if w.Cluster != "" {
		fmt.Fprintf(&b, "  %s restore FILE --context %s\nThe cluster refuses applications until that has ended.\n",
			wording.Self(), wording.ShellQuote(w.Context))
	}
	_, err := os.Stdout.WriteString(b.String())
	return err
}
