package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"weida/cmd/weida/internal/dev"
	"weida/internal/host/memory"
)

func newDev() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "run a local cluster for development",
		Long: "Runs nodes on the loopback interface, with the same code and authentication as serve, and creates\n" +
			"the queue demo. In a cluster each node is a separate process with its data in DIR/n1, DIR/n2 and so\n" +
			"on, so you can kill one and bring it back with `dev restart`.\n\n" +
			"The first start creates keys, node files and a context file in DIR. Later starts reuse them.\n\n" +
			"Each flag but --container, --reset and --yes can also come from the environment, as WEIDA_DEV_AMQP does\n" +
			"for --amqp.",
		Example: "  weida dev\n  weida dev --data /tmp/try --reset\n" +
			"  weida dev --nodes 1 --amqp 127.0.0.1:5672 --apply queues.yaml",
		Args: cobra.NoArgs,
	}
	dir := cmd.Flags().String("data", dev.DefaultDir, "`DIR` for keys, configuration and data")
	nodes := cmd.Flags().Int("nodes", dev.DefaultNodes,
		"run `N` nodes: 1, or 3 to 9; fixed once the directory exists")
	budget := cmd.Flags().String("memory", "", "give each node a memory budget of `SIZE`, such as 512MiB; 0 removes it")
	redo := cmd.Flags().Bool("redo", false, "confirm the messages of many queues with one write; stays until --redo=false")
	reset := cmd.Flags().Bool("reset", false, "delete DIR, including its keys and messages, before starting")
	yes := cmd.Flags().Bool("yes", false, "do not ask before --reset, and let --apply destroy or weaken")
	inContainer := cmd.Flags().Bool("container", false, "run one node in place of RabbitMQ's image: read its variables "+
		"and files, and open 5672 and 15672 to the network, by default for guest:guest")
	var setup devSetup
	setup.addFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		err := flagsFromEnvironment(cmd, "data", "nodes", "memory", "redo", "listen", "amqp", "user", "password", "apply")
		if err != nil {
			return err
		}
		o := dev.Options{Dir: *dir, Nodes: *nodes, NodesGiven: cmd.Flags().Changed("nodes"), Version: buildVersion()}
		if o.Memory, err = parseMemory(*budget); err != nil {
			return err
		}
		if cmd.Flags().Changed("redo") {
			o.Redo = redo
		}
		if *inContainer {
			return runContainer(cmd, o, setup.files)
		}
		setup.yes = *yes
		if err := setup.complete(&o); err != nil {
			return err
		}
		if setup.password == "" {
			warnOfFlags(cmd, "without --password", "user")
		}
		if *reset {
			if err := dev.Reset(*dir, *yes); err != nil {
				return err
			}
		}
		con := openConsole(cmd, "text")
		defer con.close()
		o.Stdout, o.Stderr = con.out, con.err
		return dev.Run(cmd.Context(), o)
	}
	cmd.AddCommand(newDevRestart())
	return cmd
}

// parseMemory returns the bytes of the flag --memory, or nil if it is empty.
func parseMemory(text string) (bytes *int64, _ error) {
	if text == "" {
		return bytes, nil
	}
	n, err := parseSize(text)
	if err == nil && n != 0 && n < memory.Min {
		err = fmt.Errorf("a node needs at least %dMiB", memory.Min>>20)
	}
	if err != nil {
		return nil, fmt.Errorf("--memory: %w; nothing was started", err)
	}
	return new(int64(n)), nil
}

func newDevRestart() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restart NODE",
		Short: "restart a dev node that has exited",
		Long: "Asks the running `dev` to restart a node with the same ports and data, and waits until the node is\n" +
			"ready.",
		Example: "  weida dev restart n1",
		Args:    cobra.ExactArgs(1),
	}
	dir := cmd.Flags().String("data", dev.DefaultDir, "data `DIR` of the running dev cluster")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := flagsFromEnvironment(cmd, "data"); err != nil {
			return err
		}
		pid, err := dev.Restart(cmd.Context(), *dir, args[0])
		if err == nil {
			fmt.Printf("%s is back, process %s\n", args[0], pid)
		}
		return err
	}
	return cmd
}
