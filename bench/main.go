// Command bench measures weida against simple baselines that run on the same disk, interleaved with it. It refuses
// in-memory file systems, and any failed call ends the run. docs/internals/benchmarks.md gives the methods.
//
//	bench sweep   replicated throughput against queues and body size, beside NATS JetStream and RabbitMQ
//	bench traffic the AMQP traffic of ordinary applications, beside RabbitMQ
//	bench volume  latency and device writes under steady load, on imitated cloud volumes
//	bench wal     the store: flush rounds, appends, memory, reopening after kill -9
//	bench pub     publish rate and latency, compared with the raw disk and with QUIC alone
//	bench sub     consumers that compete for one queue
//	bench scale   many queues and many messages
//	bench depth   messages that pass through a shallow and a deep queue
//	bench catchup a follower that has missed messages, and a new replica
//	bench coldstart  a restart of all nodes with many queues, and the death and return of one
//	bench failover   the pause of producers after their leader is killed or cut off
//	bench placement  repairs, rebalances and slow nodes
//	bench groups  message groups
//	bench history streams: memory, restarts, rates, new replicas and disk use
//	bench delayed many delayed messages
//	bench keys    many idempotency keys
//	bench connections  many idle AMQP connections
//	bench budget  nodes with a memory budget under overload
//	bench bounds  the latency of a small publisher while another AMQP client sends large inputs
//	bench logins  passwords against tokens, and a flood of wrong passwords
//	bench exchange   publishing through an exchange, and the time to route a key
//	bench body    one large body
//	bench backup  the memory and speed of a backup
//	bench teams   the latency of one team while another floods within its limits and its quota
//	bench beside  the latency of one queue while another has a fault
//
// scale, depth, delayed, keys and connections are the rows of a table in capacity.go. Each other command has the files
// that begin with its name, and implements the interface benchmark. The other files are shared:
//
//	run*      flags, the steps of a trial, the directory of a run, disk probes, imitated volumes and child processes
//	report*   the results as text and as JSON, and the targets
//	cluster*  nodes on the test bed, their queues, their messages and their resource use
//	driver*   weida and RabbitMQ as brokers for internal/load, which generates the load of sweep and pub
//	nats      JetStream as a broker for internal/load
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
)

func main() {
	root := &cobra.Command{
		Use:           "bench",
		Short:         "Benchmark weida against simple baselines",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.AddCommand(sweepCommand(), childCommand(), serveCommand())
	for _, b := range []benchmark{
		&walBench{sizes: walFull}, &pubBench{sizes: pubFull}, new(subBench), &besideBench{warm: 2 * time.Second},
		new(coldStartBench), new(failoverBench), new(bodyBench), new(backupBench), new(exchangeBench), new(budgetBench),
		new(catchUpBench), new(trafficBench), new(placementBench), new(groupsBench), new(boundsBench),
		new(historyBench), new(volumeBench), new(teamsBench), new(loginsBench),
	} {
		root.AddCommand(newCommand(b))
	}
	for _, c := range capacityCommands {
		root.AddCommand(newCommand(&capacityBench{capacityCommand: c}))
	}
	if err := root.Execute(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}
