// Command bench measures weida against simple baselines that run on the same disk, interleaved with it. It refuses
// in-memory file systems, and any failed call ends the run. docs/internals/benchmarks.md gives the methods.
//
// Each subject has a package in bench/internal, which implements runner.Benchmark. These packages are shared:
//
//	runner   flags, the directory of a run, disk probes, imitated volumes and child processes
//	report   the results as text and as JSON, and the targets
//	cluster  nodes on the test bed, the steps of a trial, messages and resource use
//	load     the load of sweep and pub, which is the same for every broker
//	drivers  weida and RabbitMQ as brokers for load; JetStream is the module in bench/nats
//	amqp     the AMQP clients of the drivers and of several subjects
package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
)

func main() {
	root := &cobra.Command{
		Use:           "bench",
		Short:         "Benchmark weida against simple baselines",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddCommand(childCommand(), serveCommand())
	for _, b := range []benchmark{
		new(backupBench), new(besideBench), new(bodyBench), new(boundsBench), new(budgetBench), new(catchUpBench),
		new(coldStartBench), new(exchangeBench), new(failoverBench), new(groupsBench), new(historyBench),
		new(loginsBench), new(placementBench), newPub(pubFull), new(subBench), new(sweepBench),
		new(teamsBench), new(trafficBench), new(volumeBench), newWAL(walFull),
		newCapacity("connections"), newCapacity("delayed"), newCapacity("depth"), newCapacity("keys"),
		newCapacity("scale"),
	} {
		root.AddCommand(newCommand(b))
	}
	if err := root.Execute(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}
