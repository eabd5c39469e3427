// Package faultfs owns fault injection for an fsync.FS. A test can make the nth call fail, write partially, block, or
// be the last before the process dies. Calls are numbered in one order, so a loop over n covers every case.
//
// Without a rule the wrapper changes nothing. Injected errors are *fsync.Error, like real ones. On memfs a failed Sync
// behaves as in the kernel: the bytes are lost but still readable. After the simulated death every call returns ErrDied
// and has no effect. To simulate a restart, wrap the same disk in a new FS.
//
// An FS is safe for concurrent use, and rules may be added at any time.
package faultfs
