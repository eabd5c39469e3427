// Package doctor checks whether a machine is fit to run a node, and collects diagnostics for bug reports.
//
// Gather probes the machine and returns Facts. Judge is a pure function from Facts to Checks, so bad machines can be
// tested without having one. Bundle writes an archive without secrets. `weida doctor` is a thin wrapper around them.
//
// The package writes only one temporary probe file and the requested archive. If a node holds the data directory's
// lock, nothing is written to that file system and no port is tested. An archive holds only fields on an allow list.
//
// A probe that fails records the reason in its part of Facts, and its check is skipped with that reason.
//
// All functions are safe for concurrent use. Gather blocks on disks, and for at most a few seconds on each peer.
package doctor
