// Command weida runs a broker node, and is the client and administration tool for a cluster.
//
// Data goes to standard output, and diagnostics to standard error. docs/reference/cli.md describes the commands and
// exit statuses.
package main
