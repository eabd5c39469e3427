// Package history tests the history of queues, and its readers.
package history
