// Package asynclog keeps a slow, stalled or closed log destination from blocking the program that logs.
//
// Entries wait in a bounded queue for a background goroutine. An entry that does not fit, or that the destination
// refuses, is dropped and counted. The count is reported in the log as soon as the destination takes entries again.
package asynclog
