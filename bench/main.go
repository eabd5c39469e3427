package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/bench/internal/runner"
	"weida/bench/internal/scenario"
	"weida/bench/internal/sweep"
)

func main() {
	if err := newRoot().Execute(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "bench",
		Short:         "Start clusters on this machine and measure them",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	for _, b := range append(scenario.All(), new(sweep.Bench)) {
		root.AddCommand(runner.NewCommand(b))
	}
	return root
}
