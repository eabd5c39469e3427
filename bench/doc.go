// Command bench starts clusters on this machine and measures them.
//
// `bench sweep` compares the throughput of brokers. It only starts their nodes: `weida bench` makes the load and the
// rates. Every other command is a row of the table in bench/internal/scenario, which is where to add one.
//
// The nodes are processes of the weida binary, on loopback and on a real disk. File systems in memory are refused. Any
// failed call ends a run, and no figure is taken after it. An interrupted run removes its processes and its files.
//
// These packages in bench/internal are shared:
//
//	runner   the flags, the directory, the programs and the imitated volumes of a run
//	report   the figures as text and as JSON
//	cluster  the nodes of weida, JetStream and RabbitMQ, their resource use, and `weida bench` on them
//	traffic  the AMQP clients of ordinary applications
//
// The module in bench/nats only fixes the version of nats-server, so that weida does not depend on it.
package main
