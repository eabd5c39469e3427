//go:build system

// Package prove tests `weida verify` and `weida bench` as a user runs them.
//
// The nodes come from `weida init`. Each has a network namespace of its own, and may have a disk of package powercut.
// The commands run in one more namespace, with a key that has only the rights which their help names.
//
// The long tier makes 50 runs of verify under faults, or WEIDA_RUNS. It also imposes limits that bench has to name,
// which needs an idle machine. It imposes them again while it keeps all cores busy.
package prove
