// Package admin owns a node's HTTP API: resources as JSON, cluster status, health and metrics. Package status has the
// types of its responses and the rules that judge health.
//
// It keeps these rules:
//
//   - A mutation is answered when it is committed, which may be before it has taken effect.
//   - A malformed request is refused before anything is done. A refusal carries a code from the error table, the
//     current resource, and a remedy.
//   - A mutation that times out or fails is indeterminate, unless its error says that nothing was done.
//   - A queue's leader, term and depth are added when it is read. They are never stored in the registry.
//   - A GET response can be sent back as a request: fields that only the node sets are ignored. All other unknown
//     fields and query parameters are refused.
//   - The size of /metrics does not depend on the number of queues, and its counters never decrease.
//
// Begin with routes_loss.go, which has one route and its work. newHandler joins all routes in one table.
//
//   - routes_*.go: the routes, each beside its work on [Operations] and its calls to other nodes.
//   - node*.go: [Node], the registry and the reports that all routes share.
//   - server*.go, ports.go and router.go: connections, what each port admits, and how a request finds its route.
//   - access_*.go: origin checks, permissions, what a role sees, limits of clients, revocation and the audit log.
//   - metrics*.go and openapi.go: the two generated documents. Tests compare the manual with both.
//
// The subfolders are httpapi (what all routes share), httpmsg (the routes for messages), page (the console), activity
// and latency (its charts), and kafkaquorum (the listener for Kafka's admin clients). Tests use admintest and pagetest.
package admin
