package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/cmd/weida/internal/setup"
)

func newTLS() *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:   "tls",
		Short: "give nodes the certificates of their https port",
		Long: "The cluster's authority is ca.pem and ca.key beside the admin's context file. It gives each node an\n" +
			"issuer, with which the node signs its own certificates. init, node add and node replace do that too.",
	}, newTLSInit(), newTLSIssue())
}

func newTLSInit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init --out DIR",
		Short: "give an existing cluster an authority and the https port",
		Long: "Makes the authority beside your context file, unless it is there, and writes DIR/NAME/issuer.pem for each\n" +
			"member. If DIR/NAME/node.yaml exists, it gets the https port; otherwise the lines to add are printed.\n" +
			"Copy the files to the hosts, and restart the nodes one at a time.",
		Example: "  weida tls init --out cluster --context cluster/admin/context.yaml",
		Args:    cobra.NoArgs,
	}
	s := &setup.Issuance{Create: true}
	cmd.Flags().BoolVar(&s.Force, "force", false, "go on although the nodes have another authority")
	return runIssuance(cmd, s)
}

func newTLSIssue() *cobra.Command {
	return runIssuance(&cobra.Command{
		Use:   "issue [NODE…] --out DIR",
		Short: "write new issuers, to extend them or to change their names",
		Long: "Writes DIR/NAME/issuer.pem for the named members, or for all. It is valid for 10 years, for the host in\n" +
			"the member's address and for those of --https-name. Copy it over the node's file; no restart is needed.",
		Example:           "  weida tls issue --out cluster\n  weida tls issue n2 --https-name mq.example.com --out cluster",
		ValidArgsFunction: completeNames(control.KindNode),
	}, new(setup.Issuance))
}

func addHTTPSFlags(cmd *cobra.Command, o *setup.HTTPSLayout) {
	cmd.Flags().IntVar(&o.Port, "https-port", 0, "`PORT` for https, or the next one that no node of the host has; by "+
		"default the node's earlier one, or else 1000 above its own")
	cmd.Flags().StringArrayVar(&o.Names, "https-name", nil, "another `HOST` that the certificates name, such as a load "+
		"balancer; can be repeated, and replaces the node's earlier ones")
}

func runIssuance(cmd *cobra.Command, s *setup.Issuance) *cobra.Command {
	cmd.Flags().StringVar(&s.Out, "out", "", "`DIR` for the nodes' folders (required)")
	_ = cmd.MarkFlagDirname("out") // the flag exists
	addHTTPSFlags(cmd, &s.HTTPS)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		s.Nodes = args
		done, err := s.Run(cmd.Context(), remoteOf(cmd))
		return printResult(done, err, asJSON, printIssued)
	})
}

// printIssued lists the files and the next steps.
func printIssued(done setup.Issued) error {
	var b, steps strings.Builder
	if done.Created {
		fmt.Fprintf(&b, "wrote %s for browsers and HTTP clients; keep ca.key beside it off the nodes\n", done.CA)
	}
	for _, n := range done.Nodes {
		fmt.Fprintf(&b, "wrote %s for %s\n", n.Issuer, strings.Join(n.Hosts, ", "))
		switch {
		case n.Serving:
		case n.OwnChain:
			fmt.Fprintf(&b, "  %s serves your own certificate; to use this file, replace certificate in its node file "+
				"with `issuer: issuer.pem`, and restart it\n", n.Name)
		case n.Config != "":
			fmt.Fprintf(&steps, "  %s: copy %s too; it has the port %s\n", n.Name, n.Config, n.URL)
		default:
			fmt.Fprintf(&steps, "  %s: its node file needs these lines above trust, for %s\n", n.Name, n.URL)
			for line := range strings.Lines(n.Lines()) {
				steps.WriteString("    " + line)
			}
		}
	}
	b.WriteString("\nEach issuer.pem holds a secret key. Copy it beside the node file on its host. A node that has one " +
		"takes the new one within seconds.\n")
	if steps.Len() > 0 {
		fmt.Fprintf(&b, "\nThe other nodes need this release, a changed node file and a restart, one at a time:\n%s"+
			"\nThen give each client that uses HTTP its files:\n  %s client https NAME\n", &steps, wording.Self())
	}
	_, err := os.Stdout.WriteString(b.String())
	return err
}
