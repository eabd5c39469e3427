// Package hugepages moves the memory of a busy process to huge pages. A node with many queues touches other pages for
// each message, and with small pages nearly every touch misses the processor's cache of address translations.
//
// Only memory that is resident already is moved, so the process hardly grows. No setting of the process changes: new
// memory still gets small pages, and the kernel splits a huge page when Go returns a part of it.
package hugepages
