// Package examples holds complete programs that use the Go client, and Python and Node programs that use HTTP. Its
// tests run them, the Go programs also in another module that gets weida from a git URL.
package examples
