package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"weida/bench/internal/backup"
	"weida/bench/internal/beside"
	"weida/bench/internal/body"
	"weida/bench/internal/bounds"
	"weida/bench/internal/budget"
	"weida/bench/internal/capacity"
	"weida/bench/internal/catchup"
	"weida/bench/internal/coldstart"
	"weida/bench/internal/exchange"
	"weida/bench/internal/failover"
	"weida/bench/internal/groups"
	"weida/bench/internal/history"
	"weida/bench/internal/logins"
	"weida/bench/internal/placement"
	"weida/bench/internal/pub"
	"weida/bench/internal/runner"
	"weida/bench/internal/store"
	"weida/bench/internal/sub"
	"weida/bench/internal/sweep"
	"weida/bench/internal/teams"
	"weida/bench/internal/traffic"
	"weida/bench/internal/volume"
)

func main() {
	root := &cobra.Command{
		Use:           "bench",
		Short:         "Benchmark weida against simple baselines",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddCommand(childCommand(), serveCommand())
	for _, b := range []runner.Benchmark{
		new(backup.Bench), new(beside.Bench), new(body.Bench), new(bounds.Bench), new(budget.Bench), new(catchup.Bench),
		new(coldstart.Bench), new(exchange.Bench), new(failover.Bench), new(groups.Bench), new(history.Bench),
		new(logins.Bench), new(placement.Bench), pub.New(pub.Full), new(sub.Bench), new(sweep.Bench),
		new(teams.Bench), new(traffic.Bench), new(volume.Bench), store.New(store.Full),
		capacity.New("connections"), capacity.New("delayed"), capacity.New("depth"), capacity.New("keys"),
		capacity.New("due"), capacity.New("scale"),
	} {
		root.AddCommand(runner.NewCommand(b))
	}
	if err := root.Execute(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}
