// Package testbed starts weida nodes as processes for tests, rigs and benchmarks.
//
// Build builds the binary. New creates a Cluster: keys, node files, data directories and addresses. Each Node is `weida
// serve` in a Process, which can be killed and started again. Launch does all of that for a test. A Process can also
// run any other server that prints a line when it is ready, such as `weida dev`.
//
// A Cluster and its processes belong to one goroutine. Alive, Stdout, Dial and each node's API are
// safe for concurrent use. A process dies with its parent, so a killed test leaves no node running.
//
// Package inprocess runs nodes inside a test instead. The other subpackages serve clusters of either kind. For
// example, latency and usage measure them. What only the rigs in fuzz need is in fuzz/internal.
package testbed
