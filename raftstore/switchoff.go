package raftstore

// off lists rules that a test can switch off, to show that it fails without them. Only tests write to it.
var off struct {
	responsesWait      bool // a response waits for the flush of its append, not only for the write
	truncatedResponses bool // if its entries were truncated, it waits for the flush of their replacements
	hardWait           bool // a message waits for the hard state
	gate               bool // an append is stepped only when all its bodies have arrived
	incarnation        bool // a match counts only in the incarnation of the node that acknowledged it
	firstEntry         bool // a leader serves only after it has applied the first entry of its term
	forgetLeader       bool // the followers of a quiescent group forget a leader whose node is gone
	quiesceEqual       bool // a follower quiesces only if its log and term equal the leader's
	quiesceCaughtUp    bool // a leader quiesces only if every member that is up has its whole log
	quiesceMajority    bool // a leader quiesces only if a majority is up
	quiesceCommit      bool // a follower takes the commit index from the quiesce frame
	appendWakes        bool // an append ends a follower's quiescence
	silence            bool // the followers of a quiescent group forget a leader whose node is silent
	tombstones         bool // a leader reports a requested body as settled if it has released it
	bodyProof          bool // a body must have the length and the digest of its commit record
	installBodies      bool // a snapshot is installed only with all its live bodies
	installFlush       bool // those bodies must be flushed first
	knownSnapshot      bool // a follower responds to a snapshot that is older than its commit index
	handOver           bool // a leader that a change removes transfers its leadership before the change ends
	decided            bool // a configuration change counts as committed if another one follows it
	known              bool // a candidate is told which configuration is applied
	stallTransfer      bool // a leader whose flush has stalled transfers its leadership
	degradedTransfer   bool // so does a leader whose disk is full or slow
	caughtUp           bool // a member counts as caught up at the latest time whose log it holds
	urgentSnapshot     bool // on a full disk, a snapshot frees the space of settled bodies
	transferToWorse    bool // the leadership is not transferred to a node with a worse disk
	noSpace            bool // a leader refuses messages that too few voters have space for
	fullLeaderStays    bool // a full leader stays if the next one could not take messages either
	overdue            bool // the machine is told of entries that wait too long for free space
	spend              bool // writes between two polls of the disk count against its free space
	reserve            bool // messages may not use the disk's reserve
	announceStop       bool // a leader that stops tells its followers
	commitOnly         bool // appends that carry only a commit index are not sent
	recordJointEnd     bool // the end of joint consensus is recorded as committed before Status shows it
	noteCommit         bool // the commit index is kept in the watermark file
	repair             bool // damage is repaired
	repairTransfer     bool // a leader that stays damaged transfers its leadership
	forgot             bool // a replica halts if it has lost entries that it acknowledged
	changeFlush        bool // a configuration change is acknowledged only after its flush
	flagFirst          bool // a written entry is acknowledged before its flush only while the unflushed flag is durable
	flagClearedLast    bool // the flag is cleared only when the written entries are flushed
	backgroundFlush    bool // written entries are flushed within HostOptions.FlushTicks
	snapshotFlush      bool // a snapshot is committed only when the log is flushed up to it

	recovery        bool // a replica that may have lost acknowledged entries recovers before it takes part
	recoverToLast   bool // it copies the leader's log up to the last index, not only to the commit index
	recoverConfirm  bool // the leader first confirms its leadership, and its term is not below the replica's
	recoverStepDown bool // a leader whose term is below the replica's steps down
	recoverAll      bool // the best log is chosen among all voters, not among a majority
	recoverByTerm   bool // logs are compared by their last terms, not only by their lengths
	recoverFence    bool // reports and appends of a node's earlier incarnation are dropped
	recoverFlush    bool // the copy is flushed before the recovery ends
	lossJump        bool // the term jumps if a majority was recovering
}

// SwitchOff stops applying a rule until restore is called. Only tests call it, and not while a host runs. It panics on
// an unknown rule.
func SwitchOff(rule string) (restore func()) {
	at, ok := map[string]*bool{ // the keys are part of the API
		"answersWait":      &off.responsesWait,
		"truncatedAnswers": &off.truncatedResponses,
		"hardWait":         &off.hardWait,
		"gate":             &off.gate,
		"incarnation":      &off.incarnation,
		"firstEntry":       &off.firstEntry,
		"forgetLeader":     &off.forgetLeader,
		"quietEqual":       &off.quiesceEqual,
		"quietCaughtUp":    &off.quiesceCaughtUp,
		"quietMajority":    &off.quiesceMajority,
		"quietCommit":      &off.quiesceCommit,
		"quietWake":        &off.appendWakes,
		"silence":          &off.silence,
		"tombstones":       &off.tombstones,
		"bodyProof":        &off.bodyProof,
		"installBodies":    &off.installBodies,
		"installFlush":     &off.installFlush,
		"knownSnapshot":    &off.knownSnapshot,
		"handOver":         &off.handOver,
		"decided":          &off.decided,
		"known":            &off.known,
		"yield":            &off.stallTransfer,
		"ailing":           &off.degradedTransfer,
		"caughtUp":         &off.caughtUp,
		"givesRoom":        &off.urgentSnapshot,
		"wander":           &off.transferToWorse,
		"crowded":          &off.noSpace,
		"stays":            &off.fullLeaderStays,
		"overdue":          &off.overdue,
		"spend":            &off.spend,
		"reserve":          &off.reserve,
		"goodbye":          &off.announceStop,
		"commitOnly":       &off.commitOnly,
		"settle":           &off.recordJointEnd,
		"mend":             &off.repair,
		"mendAside":        &off.repairTransfer,
		"forgot":           &off.forgot,
		"changeFlush":      &off.changeFlush,
		"flagFirst":        &off.flagFirst,
		"flagClearedLast":  &off.flagClearedLast,
		"backgroundFlush":  &off.backgroundFlush,
		"snapshotFlush":    &off.snapshotFlush,
		"recovery":         &off.recovery,
		"recoverToLast":    &off.recoverToLast,
		"recoverConfirm":   &off.recoverConfirm,
		"recoverStepDown":  &off.recoverStepDown,
		"recoverAll":       &off.recoverAll,
		"recoverByTerm":    &off.recoverByTerm,
		"recoverFence":     &off.recoverFence,
		"recoverFlush":     &off.recoverFlush,
		"lossJump":         &off.lossJump,
	}[rule]
	if !ok {
		panic("bug: raftstore: no rule is called " + rule)
	}
	*at = true
	return func() { *at = false }
}
