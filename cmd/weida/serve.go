package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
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
		var setUp <-chan struct{}
		if *child {
			ctx, setUp = followParent(ctx, os.Stdin)
		}
		var file nodefile.File
		err := nodefile.Read(*config, &file)
		con := openConsole(cmd, file.LogFormat)
		defer con.close()
		if err != nil {
			return err
		}
		manager := server.StartService(ctx, con.err)
		defer manager.Close()
		return server.RunFile(ctx, *config, &file, buildVersion(), setUp, func(n *broker.Node, f *nodefile.File) error {
			fmt.Fprintf(con.out, "weida %s is ready at %v, key %v\n", f.Name, n.Addr(), n.Fingerprint())
			announce := func(format string, a net.Addr) {
				if a != nil {
					fmt.Fprintf(con.out, format+"\n", a)
				}
			}
			announce("admin     http://%v", n.AdminAddr())
			announce("api       https://%v", n.APIAddr())
			announce("https     https://%v", n.HTTPSAddr())
			announce("monitor   http://%v/metrics", n.MonitorAddr())
			announce("kafka     %v", n.KafkaAddr())
			announce("amqp      %v", n.AMQPAddr())
			manager.Notify("READY=1")
			return nil
		})
	}
	return cmd
}

// followParent returns a context that is cancelled when r ends, and a channel that is closed at its first byte.
func followParent(ctx context.Context, r io.Reader) (_ context.Context, setUp <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	first := make(chan struct{})
	go func() {
		if _, err := io.CopyN(io.Discard, r, 1); err == nil {
			close(first)
			_, _ = io.Copy(io.Discard, r) // any error also means that the parent is gone
		}
		cancel()
	}()
	return ctx, first
}
