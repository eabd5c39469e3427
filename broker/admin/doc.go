// Package admin owns a node's HTTP API: resources as JSON, cluster status, health and metrics. No messages pass
// through it.
//
// It serves only requests whose Host is the loopback interface. A change must also carry the header X-Weida, which a
// web page from another site cannot send.
//
// # Guarantees
//
//   - A mutation is answered when it is committed, which may be before it has taken effect.
//   - A refusal carries a code from the error table, the current resource, and a remedy.
//   - A queue's leader, term and depth are added when it is read. They are never stored in the registry.
//   - A GET response can be sent back as a request: fields that only the node sets are ignored. All other unknown
//     fields and query parameters are refused.
//   - The size of /metrics does not depend on the number of queues, and its counters never decrease.
//
// # Use
//
// NewHandler takes an open Node, and reads and changes state only through it. It is safe for concurrent use. NewServer
// returns a server with the admin port's limits. The caller listens, serves and shuts down; nothing here starts a
// goroutine or outlives a request.
//
// # Errors
//
// A malformed request is refused before anything is done. A mutation that times out is reported as indeterminate. So
// is one for which the node returns an error, unless the error says that nothing was done.
//
// docs/reference/admin.md documents the API and docs/reference/metrics.md the metrics. Tests compare both with the
// code.
package admin
