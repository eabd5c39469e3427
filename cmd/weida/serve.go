package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"weida/broker"
	"weida/cmd/weida/internal/dev"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/server"
)

func newServe() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve --config FILE",
		Short: "run a node from a configuration file",
		Long: "Runs a node until it is interrupted. The node file has its name, addresses and cluster; init and\n" +
			"node add write one. Queues are not configured there: create them with apply or create, which store\n" +
			"them in the control log.",
		Example: "  weida serve --config weida-dev/n1.yaml",
		Args:    cobra.NoArgs,
	}
	config := cmd.Flags().String("config", "", "node `FILE` (required)")
	child := cmd.Flags().Bool(dev.ChildFlag, false,
		"exit when standard input closes, which means that the parent has exited")
	_ = cmd.Flags().MarkHidden(dev.ChildFlag) // the flag exists
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *config == "" {
			return errors.New("serve needs --config FILE; `weida init` and `weida dev` create one")
		}
		ctx := cmd.Context()
		if *child {
			ctx = untilEOF(ctx, os.Stdin)
		}
		con := openConsole(cmd)
		defer con.close()
		manager := server.StartService(ctx, con.err)
		defer manager.Close()
		return server.Run(ctx, *config, buildVersion(), func(n *broker.Node, f *nodefile.File) error {
			fmt.Fprintf(con.out, "weida %s is ready at %v, key %v\n", f.Name, n.Addr(), n.Fingerprint())
			if a := n.AdminAddr(); a != nil {
				fmt.Fprintf(con.out, "admin     http://%v\n", a)
			}
			if a := n.APIAddr(); a != nil {
				fmt.Fprintf(con.out, "api       https://%v\n", a)
			}
			if a := n.HTTPSAddr(); a != nil {
				fmt.Fprintf(con.out, "https     https://%v\n", a)
			}
			if a := n.MonitorAddr(); a != nil {
				fmt.Fprintf(con.out, "monitor   http://%v/metrics\n", a)
			}
			if a := n.KafkaAddr(); a != nil {
				fmt.Fprintf(con.out, "kafka     %v\n", a)
			}
			if a := n.AMQPAddr(); a != nil {
				fmt.Fprintf(con.out, "amqp      %v\n", a)
			}
			manager.Notify("READY=1")
			return nil
		})
	}
	return cmd
}

// untilEOF returns a context that is cancelled when r ends.
func untilEOF(ctx context.Context, r io.Reader) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, r) // any error also means that the parent is gone
		cancel()
	}()
	return ctx
}
