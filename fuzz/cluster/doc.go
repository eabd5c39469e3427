// Package cluster has no code of its own: its tests run clusters of real nodes, each `weida serve` in a process of its
// own, and kill, stop and start them while messages are published and consumed.
//
// Package checker checks what was sent, confirmed, delivered and settled. Several tests also read the data directories
// of stopped nodes, to check that as many disks hold each message as its evidence says.
//
//	WEIDA_TIER=system go test -tags system -timeout 30m -v ./fuzz/cluster
//
// WEIDA_TIER=long selects larger sizes. The tests on disks whose power is cut need root. The cluster's design and
// guarantees are in docs/internals/architecture.md and docs/guarantees.md.
//
// TestMaintenance has its own clients, which count the runs of each job during planned events. See
// docs/internals/testing.md.
package cluster
