// Package flushprobe measures the cost of one durable write on a disk. Benchmarks print it as their baseline, and
// `weida doctor` rates a machine by it.
//
// It repeats the store's smallest operation: write 4 KiB into preallocated space, then fdatasync. Every write waits for
// its flush, and every write is counted, including the first.
package flushprobe
