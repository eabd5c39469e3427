// Package segment owns weida's record format: the byte layout and checksums of records, batches and footers, and the
// recovery scan that finds the end of a log after a crash.
//
// A record is returned only if it was written for this file and position. A damaged, misplaced or stale record is never
// returned, causes no panic and does not control the size of an allocation. Recover distinguishes a torn tail (an
// unfinished write, which is cut off silently), corruption (never cut off) and an unknown format version.
//
// The package opens no file, starts no goroutine and reads no clock. Its functions are safe for concurrent use. A
// Builder, a Hasher and the values passed to a visitor belong to one goroutine at a time.
//
// A read error is returned wrapped and says nothing about the data. Misuse, such as a batch above BatchMax or a promise
// beyond the batch's own position, panics with a message that begins with "bug: segment".
//
// STORE.md specifies the format and the recovery steps. Step numbers in this package refer to it, and tests compare its
// tables with the code.
package segment
