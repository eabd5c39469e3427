// Package examples holds complete programs that use the Go client. Its tests build and run them, also in another module
// that gets weida from a git URL.
package examples
