package wal

// off disables rules of the log, so that tests can show that the crash suite fails without each of them. Each comment
// states the rule. Only tests write to it.
var off struct {
	createDirFlush   bool // flush the directory before the manifest names a new segment
	createFileFlush  bool // flush a new segment before the manifest names it
	manifestLast     bool // the manifest names a new segment only after its file is complete
	recoverDirFlush  bool // after an unclean stop the directory is flushed before it counts
	recoverFlush     bool // after an unclean stop the tail is flushed before it counts
	reread           bool // after that flush the tail is dropped from the cache and read again
	cutNewSegment    bool // after a crash cut the log continues in a new segment
	cutManifest      bool // a crash cut is recorded in the manifest
	sealCommit       bool // sealing keeps the commit index of the batches in the manifest
	sealFlush        bool // a segment is flushed before it is sealed
	trimFlushedVoids bool // a trim waits until every truncation is flushed
	trimManifest     bool // the manifest says what is dropped before it is unlinked
	promise          bool // every batch promises what is known to be flushed
	promiseNotOwn    bool // a batch does not promise unflushed batches before it
	truncateRecord   bool // a truncation is a record in the log
	flushedVoid      bool // a flush of a truncated entry does not count
	advanceEarly     bool // a mark counts only when its flush is confirmed
	zeroAfterShort   bool // what a failed write left is overwritten with zeros
	largeFlush       bool // a large body's file is flushed with the batch that names it
	largeDirFlush    bool // so is the file's directory entry
	largeVerify      bool // after an unclean stop large bodies of the tail are read in full
	largeAgain       bool // and again after a cut
	largeUnneeded    bool // an incomplete one that has a tombstone is removed
	repeatFlush      bool // a body that was appended again keeps its older segment until it is flushed
	copyFlush        bool // copies of live bodies are flushed before what they were copied from is dropped
	copyVerify       bool // a body is verified before it is copied
	restoreFirst     bool // nothing is dropped between a leader's snapshot and the next Trim
	passOver         bool // a damaged body does not keep other records from being read
	termFromLog      bool // the recovered term is at least the last entry's

	watermarkFirst    bool // a log has its slot before the unflushed flag is written
	watermarkRecord   bool // the slot follows the writes
	watermarkNeeded   bool // a log with the flag and without a slot may have lost entries
	watermarkCompare  bool // so may one that ends before its slot's position
	watermarkOwner    bool // the file counts only for the incarnation that left it
	watermarkHandOver bool // the file names the next incarnation before that is durable
	watermarkRelease  bool // a log that may have lost entries loses its slot
	watermarkRevoke   bool // a failed write or flush revokes the slot
	doubtGetsNoSlot   bool // a log that may have lost entries gets no slot
	closeClears       bool // Close clears the flag
	closeKeepsDoubt   bool // but not that of a log that may have lost entries
}

// SwitchOff disables a rule of the log until restore is called, so that a test in another package can show that it
// would notice. Only tests call it, and not while a log is open. It panics on an unknown rule.
func SwitchOff(rule string) (restore func()) {
	at, ok := map[string]*bool{
		"truncateRecord": &off.truncateRecord,
		"flushedVoid":    &off.flushedVoid,
		"advanceEarly":   &off.advanceEarly,
		"recoverFlush":   &off.recoverFlush,
		"createDirFlush": &off.createDirFlush,
		"largeFlush":     &off.largeFlush,
		"sealFlush":      &off.sealFlush,

		"sealCommit":       &off.sealCommit,
		"watermarkRecord":  &off.watermarkRecord,
		"watermarkNeeded":  &off.watermarkNeeded,
		"watermarkCompare": &off.watermarkCompare,
	}[rule]
	if !ok {
		panic("bug: wal: no rule is called " + rule)
	}
	*at = true
	return func() { *at = false }
}
