// Package clienttest tests the Go client against mock nodes and real ones, and runs its examples. It has only tests.
// Beside the client's own tests, they would make go test compile the whole broker a second time.
package clienttest
