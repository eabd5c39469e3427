// Package fleet sets up real nodes for the test rigs: keys, node files, data directories and addresses. Each node is
// `weida serve` in its own process, run by package process.
//
// A Fleet belongs to one goroutine. The methods that call the admin API are safe for concurrent use.
package fleet
