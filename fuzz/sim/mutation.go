package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/redo"
	"weida/raftstore"
	"weida/wal"
)

// bugName names the deliberate bug around the engine that a run has, or is empty. mutationList explains each.
type bugName string

// mutation is a disabled safety rule or a deliberate bug, which the checks must notice.
type mutation struct {
	name string
	what string // what goes wrong
	rule string // the rule that must notice it, or "" for any
	// directed names a test that notices it. It is empty if random runs notice it within a few seeds.
	directed string
	off      func() (restore func())
	change   func(*options)
}

func replicaRule(name, what, directed string) mutation {
	return mutation{name: name, what: what, directed: directed, off: func() func() { return raftstore.SwitchOff(name) }}
}

// quiesceRule lets a replica quiesce too early.
func quiesceRule(name, rule, what string) mutation {
	m := replicaRule(name, what, "")
	m.rule = rule
	return m
}

// lateFrameOptions let groups quiesce between two messages, and let the next append overtake the quiesce frame.
func lateFrameOptions(o *options) { o.quiet, o.pace, o.latePerMille = true, second, 300 }

func needsLateFrames(m mutation) mutation {
	m.change = lateFrameOptions
	return m
}

func logRule(name, what, directed string) mutation {
	return mutation{name: name, what: what, directed: directed, off: func() func() { return wal.SwitchOff(name) }}
}

// ringTest notices the mutations of the redo file that need a particular fault.
const ringTest = "fuzz/sim: TestRingScenariosNoticeMutations"

func ringRule(name string, off *bool, what, directed string) mutation {
	return mutation{name: name, what: what, directed: directed, change: redoOptions, off: func() func() {
		*off = true
		return func() { *off = false }
	}}
}

// bug is a deliberate bug that plain runs can notice.
func bug(name bugName, what string) mutation { return bugOf(func(*options) {}, name, "", what) }

// bugOf is a deliberate bug that only one kind of run can notice.
func bugOf(kind func(*options), name bugName, rule, what string) mutation {
	return mutation{name: string(name), rule: rule, what: what, change: func(o *options) {
		kind(o)
		o.bug = name
	}}
}

// noticedBy names the directed test of a mutation.
func noticedBy(test string, m mutation) mutation {
	m.directed = test
	return m
}

// blackoutTest notices the mutations that need a loss. Written runs notice them too, but take some seeds.
const blackoutTest = "fuzz/sim: TestBlackoutsNoticeMutations"

// needsLoss makes written runs look for a mutation that shows only when a power cut takes confirmed entries.
func needsLoss(m mutation) mutation {
	change := m.change
	m.directed, m.change = blackoutTest, func(o *options) {
		if writtenOptions(o); change != nil {
			change(o)
		}
	}
	return m
}

// mutationList lists all mutations. Random runs rarely notice those with a directed test: such a rule only speeds up
// recovery, or other rules cover for it.
var mutationList = []mutation{
	bug("drop", "a message is confirmed and never stored"),
	bugOf(poolOptions, "wrongQueue", "Q1", "a pool gives a message to another queue"),
	bugOf(poolOptions, "releaseNeighbour", "G1", "a queue of a pool also releases the next body, which is another's"),
	bug("swap", "two messages are delivered under each other's offset"),
	bug("twice", "a retry is stored a second time"),
	bug("byte", "a byte of a body changes before it is delivered"),
	bug("early", "a message is delivered at an offset that is still empty"),
	bug("again", "an accept is confirmed, and the message returns"),
	bug("overstate", "the engine is told of one replica too many"),
	bug("unflushed", "a written entry counts as flushed"),
	bug("keepHeld", "a former leader still counts replicas"),
	bug("ignoreFlush", "flushes of segments do nothing"),
	bug("ignoreDirs", "flushes of directories do nothing"),
	bugOf(workOptions, "wallAsMonotonic", "W2", "queue time follows the wall clock"),
	noticedBy("fuzz/sim: TestOwnWallClockIsNoticed",
		bugOf(workOptions, "ownWallClock", "W2", "a node trusts its own wall clock")),
	bugOf(workOptions, "shortDelay", "W2", "the delay of a message is 2 ms too short"),
	bugOf(workOptions, "shortTTL", "W2", "the time to live of a message is halved"),
	bugOf(workOptions, "shortLength", "W12", "a queue drops one message too many"),
	bugOf(workOptions, "shortRelease", "W2", "the delay of a release or an extension is too short"),
	bugOf(workOptions, "shortBackoff", "W2", "the backoff does not double"),
	bugOf(workOptions, "shortTimeout", "W2", "the ack timeout is halved"),
	bugOf(workOptions, "extraAttempt", "W3", "a message gets one attempt too many"),
	bugOf(workOptions, "noDeadLetters", "W4", "dead messages are dropped"),
	bugOf(workOptions, "noSingleActive", "W7", "every consumer is active"),
	bugOf(workOptions, "lowPriority", "W9", "the highest priority counts as the lowest"),
	bugOf(workOptions, "splitGroup", "W13", "some messages of an ordered group get another one"),
	bugOf(workOptions, "wideGroup", "W14", "a group admits one message too many"),
	bugOf(workOptions, "forgetEnded", "Q6", "an ended producer id is forgotten"),
	bugOf(workOptions, "unconfirmedMove", "W5", "a move ends without its confirmations"),
	bugOf(busyWorkOptions, "weakCopy", "W5", "a move asks for too little evidence"),
	bugOf(workOptions, "moveAnew", "W6", "a repeated move has another producer id"),
	bugOf(workOptions, "loseHeader", "W1", "a moved message loses a header"),
	bugOf(leverOptions, "ignorePause", "O1", "a queue ignores a pause"),
	bugOf(leverOptions, "closeFails", "O2", "the messages of a closed consumer use an attempt"),
	bugOf(leverOptions, "revokeFails", "O2", "the messages of a consumer without permission use an attempt"),
	bugOf(leverOptions, "removeDespiteHeld", "O3", "a removal goes on although a message is held or gone"),
	bugOf(fanOutOptions, "firstTarget", "W10", "a dead letter leaves after its first copy"),
	bugOf(fanOutOptions, "forgetCopy", "W6", "a queue does not record a copy"),
	bugOf(quietFanOutOptions, "silentSkip", "W10", "an exclusive queue misses a dead letter, and goes on"),
	bugOf(dueOptions, "earlyDue", "W2", "an exchange routes a message 2 ms before it is due"),
	bugOf(maintenanceOptions, "noResume", "M1", "a queue ignores the token of a consumer"),
	bugOf(maintenanceOptions, "withdrawFails", "M1", "a withdrawal is a release"),
	bugOf(maintenanceOptions, "withdrawSeen", "H2",
		"the withdrawal of a poll includes the leases that its client has seen"),
	bugOf(keysOptions, "ignoreKey", "K1", "a queue ignores idempotency keys"),
	bugOf(keysOptions, "shortKeyWindow", "K1", "the window of keys is halved"),
	bugOf(keysOptions, "fewKeys", "K1", "a queue remembers one key too few"),
	bugOf(keysOptions, "sharedKeys", "K2", "equal keys of two clients match"),
	bugOf(historyOptions, "readPrevious", "S1", "a reader gets the body of the previous offset"),
	bugOf(historyOptions, "silentCut", "S2", "a reader passes a cut without a word"),
	bugOf(historyOptions, "ignoreReplaced", "S2", "a cursor is not compared with the history"),
	bugOf(historyOptions, "shortHistory", "S3", "history keeps nine tenths of its age"),
	bugOf(historyOptions, "smallHistory", "S3", "history keeps nine tenths of its bytes"),
	bugOf(historyOptions, "forgetRuns", "S4", "the snapshot of a stream does not name its bodies"),
	bugOf(exchangeOptions, "partialAsOK", "E1", "a refused copy does not count against a message"),
	bugOf(exchangeOptions, "keyOfNode", "E2", "each node derives another key for a copy"),
	bugOf(exchangeOptions, "staleRoutes", "E3", "a node keeps a route after its binding has ended"),
	bugOf(exchangeOptions, "firstEvidence", "E4", "a message has the evidence of its first copy"),
	bugOf(writtenOptions, "overstateWritten", "Q8",
		"the engine is told that one replica too many has written an entry"),
	bugOf(writtenOptions, "alwaysWritten", "", "an entry with flushed evidence is acknowledged after its write"),
	bugOf(writtenOptions, "noWatermarks", "P4", "a kill counts as a power cut"),
	bugOf(rollbackOptions, "noComparison", "R3", "replicas compare neither the IDs of their terms nor their states"),
	bugOf(closingOptions, "closeWithConsumer", "D1", "a queue closes although it has a consumer"),
	bugOf(closingOptions, "closeWithDeadline", "D2", "a replica closes without regard to its queue's deadline"),
	bugOf(closingOptions, "closeWithDead", "D2", "a queue closes although a dead letter waits"),
	bugOf(laggingOptions, "closeWithLag", "D3", "a leader closes although a member is behind"),
	needsLoss(bug("hideLoss", "a queue does not record a data-loss event")),
	needsLoss(bug("lateLoss", "a data-loss event begins one offset too late")),
	needsLoss(replicaRule("recovery", "a replica takes part at once after a power cut", "")),
	needsLoss(replicaRule("lossJump", "a loss raises no event", "")),
	needsLoss(replicaRule("recoverAll", "the best log is chosen among a majority", "")),
	needsLoss(logRule("watermarkNeeded", "a log without a watermark is trusted", "")),
	needsLoss(logRule("watermarkCompare", "a log that ends before its watermark is trusted", "")),
	ringRule("ringFlush", &redo.Off.Flush, "a round does not flush the ring", ""),
	ringRule("ringReplay", &redo.Off.Replay, "a start skips the replay", ""),
	ringRule("ringOtherFiles", &redo.Off.OtherFiles, "the ring confirms writes that it does not have", ""),
	ringRule("ringRetire", &redo.Off.Retire, "a record retires before its log is flushed", ringTest),
	ringRule("ringKeep", &redo.Off.Keep, "the records of a log that cannot be flushed are dropped", ringTest),
	ringRule("ringDistrust", &redo.Off.Distrust, "a log is trusted after the loss of the ring", ringTest),
	replicaRule("answersWait", "a follower acknowledges an append before its flush", ""),
	logRule("truncateRecord", "a truncation is not in the log", ""),
	logRule("advanceEarly", "the flushed index rises before the flush", ""),
	logRule("largeFlush", "a large body is not flushed with its entry", ""),
	logRule("flushedVoid", "the flush of a truncated entry counts", "wal: TestCrashSuiteFindsEachRule"),
	logRule("sealFlush", "a segment is sealed before it is flushed", "wal: TestSealWaitsForLargeBody"),
	logRule("recoverFlush", "after a kill the tail counts before it is flushed", "wal: TestReopenFlushesTail"),
	replicaRule("hardWait", "a vote is sent before it is flushed", "fuzz/sim: TestScenariosNoticeDisabledRules"),
	replicaRule("truncatedAnswers", "truncated entries are acknowledged", "raftstore: TestConflict"),
	replicaRule("gate", "an entry is appended without its body", "fuzz/sim: TestScenariosNoticeDisabledRules"),
	replicaRule("incarnation", "responses from before a restart count", "fuzz/sim: TestScenariosNoticeDisabledRules"),
	replicaRule("bodyProof", "a body is accepted without a digest check", "fuzz/sim: TestScenariosNoticeDisabledRules"),
	replicaRule("tombstones", "peers are not told that a body is settled", "raftstore: TestTombstones"),
	replicaRule("installBodies", "a snapshot counts without its bodies", "raftstore: TestInstall"),
	replicaRule("installFlush", "a snapshot counts before its bodies are flushed", "raftstore: TestInstallFlush"),
	replicaRule("firstEntry", "a leader serves before its first entry", "raftstore: TestFirstEntry"),
	replicaRule("forgetLeader", "followers wait for a dead quiescent leader", "raftstore: TestQuiescentLeaderDies"),
	needsLateFrames(quiesceRule("quietEqual", "N1", "a follower quiesces with another last entry than its leader's")),
	quiesceRule("quietCommit", "N1", "a follower quiesces without its leader's commit index"),
	quiesceRule("quietWake", "N1", "a follower stays quiescent after an append"),
	quiesceRule("quietCaughtUp", "N2", "a leader quiesces before a member has its log"),
	quiesceRule("quietMajority", "N3", "a leader quiesces without a majority"),
	replicaRule("silence", "followers wait for a silent quiescent leader", "raftstore: TestQuiescentLeaderFallsSilent"),
	replicaRule("handOver", "a removed leader does not transfer leadership", "raftstore: TestLeaderHandsOver"),
	replicaRule("decided", "a committed configuration is not recognized", "raftstore: TestNoOldConfiguration"),
	replicaRule("known", "an outdated candidate is not corrected", "raftstore: TestCandidateLearnsOfJointEnd"),
}

// notice runs seeds from first on until one breaks the mutation's rule. It returns how many it ran, and that problem.
// If only other rules were broken, it returns the first of those problems.
func (m *mutation) notice(first, seeds uint64) (tried uint64, problem string) {
	if m.off != nil {
		defer m.off()()
	}
	for tried < seeds {
		out := runSeed(first+tried, m.change)
		tried++
		for _, found := range out.problems {
			if strings.HasPrefix(found, m.rule) {
				return tried, found
			}
			problem = cmp.Or(problem, found) // a mutation can break another rule first, which ends that run
		}
	}
	return tried, problem
}

// runMutations prints for each mutation how many seeds it took, and which rule was broken. It fails if random runs
// miss a mutation that has no directed test.
func runMutations(first uint64, seeds int, only string, out io.Writer) error {
	var missed []string
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "mutation\tseeds\tnoticed by\twhat goes wrong")
	for _, m := range mutationList {
		if only != "" && !strings.Contains(","+only+",", ","+m.name+",") {
			continue
		}
		tried, problem := m.notice(first, uint64(seeds))
		rule, _, _ := strings.Cut(problem, " ")
		switch {
		case problem != "":
		case m.directed != "":
			rule = m.directed
		default:
			rule = "nothing"
			missed = append(missed, m.name)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\n", m.name, tried, strings.TrimSuffix(rule, ":"), m.what)
		_ = w.Flush() // shows progress; a failed print changes no result
	}
	if len(missed) > 0 {
		return fmt.Errorf("%d seeds did not notice %q", seeds, missed)
	}
	return nil
}

// items changes the commands of an entry, in the same way on every replica.
func (m bugName) items(items []raftstore.Item) []raftstore.Item {
	if m == "" {
		return items
	}
	items = slices.Clone(items)
	for i := range items {
		c := commandOf(items[i])
		switch {
		case m == "twice" && (c.Kind == queue.PublishFrom || c.Kind == queue.PublishClaimed):
			c = queue.Command{Kind: queue.Publish}
		case m == "again" && c.Kind == queue.Settle && c.Verb == queue.Accept && c.Offset%20 == 0 && c.Attempt == 1:
			c.Verb = queue.Release
		case (m == "shortDelay" || m == "earlyDue") && items[i].HasBody && c.Delay > 2:
			c.Delay -= 2
		case m == "lowPriority" && c.Priority == wire.PriorityMax:
			c.Priority = 1
		case m == "splitGroup" && c.Group != 0 && c.Seq%5 == 0:
			c.Group++
		case m == "shortTTL" && c.TTL > 1:
			c.TTL /= 2
		case m == "shortRelease" && c.Kind == queue.Settle:
			c.Delay -= c.Delay / 4
		case m == "noResume" && c.Kind == queue.Attach:
			c.Token = 0
		case m == "withdrawFails" && c.Kind == queue.Settle && c.Verb == queue.Withdraw:
			c.Verb = queue.Release
		case m == "withdrawSeen" && c.Kind == queue.WithdrawPoll:
			c.Seen = nil
		case m == "firstTarget" && c.Kind == queue.BeginMove:
			c.Move.Stamp.Keep = false
		case m == "forgetCopy" && c.Kind == queue.EndMove:
			c.Kind = queue.AbortMove
		case m == "ignoreKey":
			c.Key = [16]byte{}
		}
		items[i].Command = c.Append(nil)
	}
	return items
}

// misread changes a command that the checker's own state applies. The model sees the true one.
func (m bugName) misread(c queue.Command) queue.Command {
	switch {
	case m == "ignorePause" && c.Kind == queue.Pause:
		c.Kind = queue.Resume
	case m == "closeFails" && c.Kind == queue.CloseConsumer:
		c.Kind = queue.EndSubscriptions
	case m == "removeDespiteHeld" && c.Kind == queue.Remove:
		x := *c.Selection
		x.SkipGone, x.SkipHeld, c.Selection = true, true, &x
	}
	return c
}

// spec changes the spec that the engine gets. The checker sees the true one.
func (m bugName) spec(s control.QueueSpec) control.QueueSpec {
	switch p := &s.Delivery; {
	case m == "shortBackoff":
		p.Backoff.Max = p.Backoff.Initial
	case m == "shortTimeout":
		p.AckTimeout /= 2
	case m == "extraAttempt" && p.MaxAttempts > 0 && p.TTL == 0: // an expiry before the extra attempt would break W4 first
		p.MaxAttempts++
	case m == "noDeadLetters":
		p.DeadLetterQueue = ""
	case m == "shortLength" && p.MaxLength > 1:
		p.MaxLength--
	case m == "wideGroup" && p.GroupConcurrency > 1:
		p.GroupConcurrency++
	case m == "noSingleActive":
		p.SingleActiveConsumer = false
	case m == "shortHistory":
		s.History.Age -= s.History.Age / 10
	case m == "smallHistory":
		s.History.Bytes -= s.History.Bytes / 10
	case m == "shortKeyWindow":
		s.Deduplication.Window /= 2
	case m == "fewKeys" && s.Deduplication.Keys > 0:
		s.Deduplication.Keys--
	}
	return s
}

// asked changes a command of an admin.
func (m bugName) asked(c queue.Command) queue.Command {
	if m == "forgetEnded" && c.Kind == queue.EndProducers {
		return queue.Command{Kind: queue.Retire, Producer: c.Producer, Session: c.Session}
	}
	return c
}

// copyResults changes the results of a message's copies before they are combined.
func (m bugName) copyResults(results []wire.Copy) []wire.Copy {
	switch m {
	case "partialAsOK":
		return slices.DeleteFunc(results, func(c wire.Copy) bool { return c.Answer == wire.TypeRefused })
	case "firstEvidence":
		for i := range results {
			results[i].Evidence = results[0].Evidence
		}
	}
	return results
}

// marks changes the watermarks from which the engine derives evidence. The checker sees the true ones.
func (m bugName) marks(marks raftstore.Marks) raftstore.Marks {
	if m == "overstate" || m == "overstateWritten" && marks.Held[1] > marks.Flushed {
		copy(marks.Held[1:], marks.Held[:])
	}
	if m == "unflushed" {
		marks.Flushed = marks.Written
	}
	return marks
}

// distort changes a delivery before the checker sees it.
func (r *replica) distort(e queue.Effect, b []byte) queue.Effect {
	switch m := r.n.o.bug; {
	case m == "byte" && r.n.chance(30):
		b[r.n.rng.IntN(len(b))] ^= 4
	case m == "swap" && e.Offset%20 == 0:
		e.Offset++
	case m == "swap" && e.Offset%20 == 1:
		e.Offset--
	case m == "early" && r.n.chance(30):
		e.Offset = r.queue.Counts().In
	}
	return e
}

// idleness returns what a queue reports to its closer.
func (m bugName) idleness(q *engine.Queue) engine.Idleness {
	i := q.Idleness()
	switch n := q.Counts(); {
	case m == "closeWithDeadline":
		i.Timed = false
	case m == "closeWithDead" && n.Dead > 0 && q.Consumers() == 0,
		m == "closeWithConsumer" && q.Consumers() > 0 && n.Present() == 0:
		i.Idle = true
	}
	return i
}

// rest returns the status by which a closer judges whether a group is at rest.
func (m bugName) rest(s raftstore.Status) *raftstore.Status {
	if m == "closeWithLag" && s.Role == raftstore.LeaderRole {
		r := *s.Replication
		r.Quiesced = true
		r.Progress = nil
		s.Replication = &r
	}
	return &s
}
