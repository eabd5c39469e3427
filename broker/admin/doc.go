// Package admin owns a node's HTTP API: resources as JSON, cluster status, health and metrics. It also serves the
// message routes of package httpmsg. Package status has the types of its responses and the rules that judge health.
//
// It has four ports. The loopback port serves only requests whose Host is the loopback interface, and treats them as
// an admin's. The API port identifies the caller by the key of its TLS connection, and checks the route's permission
// on each request. The https port has the same handler behind WithPage, and its callers send tokens. The monitor port
// serves only metrics and probes. A change must carry the header X-Weida, which a web page from another site cannot
// send.
//
// A node's own HTTP routes, its metrics and its console belong in this folder. The subfolders are httpapi (what all
// routes share), httpmsg (the routes for messages), page (the console's files) and kafkaquorum (the listener for
// Kafka's admin clients). Tests use admintest and pagetest.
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
// NewPorts takes an open Node, and its handlers read and change state only through it. They are safe for concurrent
// use. NewServer returns a server with a port's limits. The caller listens, serves and shuts down; nothing here
// outlives a request.
//
// # Errors
//
// A malformed request is refused before anything is done. A mutation that times out is reported as indeterminate. So
// is one for which the node returns an error, unless the error says that nothing was done.
//
// # Files
//
//   - server*.go: connections, and their limits and timeouts.
//   - ports.go and router.go: what each port admits, and how a request finds its route.
//   - access_*.go: origin checks, permissions, what a role sees, limits of clients, revocation and the audit log.
//   - routes_*.go: the routes, each declared beside its function. newHandler joins them in one table.
//   - node*.go: what the routes need of a node.
//   - metrics*.go and openapi.go: the two generated documents.
//
// docs/reference/http.md documents the API and docs/reference/metrics.md the metrics. Tests compare both with the
// code.
package admin
