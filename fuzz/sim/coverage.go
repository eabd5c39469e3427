package main

import (
	"fmt"
	"slices"

	"weida/raftstore"
)

// rule is a case that the checker has judged, as the statistics count it.
type rule = string

// The cases. A duration counts when it has ended on time.
const (
	headersDelivered    rule = "headers"
	headersOfLargeBody  rule = "headers of a large body"
	compressedDelivered rule = "compressed body"
	compressedLargeBody rule = "compressed large body"
	bodyKept            rule = "body kept by the node that forwards it"
	priorityPasses      rule = "priority passes an earlier message"
	groupWaitsForRetry  rule = "message group waits for a retry"
	groupAtItsCap       rule = "message group at its concurrency"
	publishDelay        rule = "delay"
	scheduledDelay      rule = "delay of a scheduled message"
	scheduledTTL        rule = "time to live of a scheduled message"
	retryDelay          rule = "delayed retry"
	releaseDelay        rule = "delay of a release"
	backoff             rule = "backoff"
	doubledBackoff      rule = "doubled backoff"
	ackTimeout          rule = "ack timeout"
	restOfTimeout       rule = "rest of an ack timeout"
	extension           rule = "extension"
	leaseTimeout        rule = "timeout of a lease"
	leaseSettled        rule = "settle of a lease"
	messageTTL          rule = "time to live"
	queueTTL            rule = "time to live of the queue"
	expired             rule = "removed as expired"
	exhausted           rule = "removed after maxAttempts"
	droppedOldest       rule = "dropped beyond the maximum length"
	refusedAtLength     rule = "publish refused at the maximum length"
	droppedUnroutable   rule = "unroutable dead letter dropped"
	expiredAtOnce       rule = "expiry at a time to live of 0"
	singleActive        rule = "single active consumer, while another waits"
	deadLettered        rule = "dead letter, " // and its reason
	redriven            rule = "redrive"
	moveRepeated        rule = "repeated move, copy dropped"
	targetFull          rule = "move to a full queue"
	moveLeavesOut       rule = "move that leaves out an unfit dead letter"
	targetLeaderless    rule = "move to a queue without a leader"
	moveTrouble         rule = "a queue says that its move waits"
	policyChanged       rule = "new policy for present messages"
	purged              rule = "purge"
	producerEnded       rule = "producer id ended"
	endedIDRefused      rule = "retry refused after the loss of an id"
	subscriptionEnded   rule = "subscription ended"
	policyAnnounced     rule = "consumer told of a new policy"
	wallForward         rule = "wall clock steps forward"
	wallBack            rule = "wall clock steps back"
	leaderFromMonotonic rule = "new leader during a delay, by its monotonic clock"
	leaderFromWall      rule = "new leader during a delay, by its wall clock"
)

// The cases of withdraw and resume. Those that no list has are rare in random runs, and have a scenario.
const (
	keptAfterCut         rule = "resume keeps a delivery although later ones are undone"
	resumeKeeps          rule = "resume keeps the delivery of a handler"
	resumeWithdraws      rule = "resume withdraws a delivery that no handler has seen"
	resumeAtOwner        rule = "resume with deliveries at an owner"
	resumeOvertakes      rule = "resume before the old stream has ended"
	resumeByOldStream    rule = "resume by a stream that was given up"
	streamSuspended      rule = "suspension under the same leader"
	snapshotInSuspension rule = "snapshot during a suspension"
	notResumed           rule = "end of a suspension without a resume"
	deadlineWaited       rule = "deadline waits for a resume"
	leaseWaited          rule = "deadline of a lease waits for a leader"
	restAfterResume      rule = "rest of an ack timeout after a resume"
	restOfLease          rule = "rest of a lease after a change of leader"
	consumerStopped      rule = "consumer stops in order"
	stopWithdraws        rule = "stop withdraws what was fetched ahead"
	unwrittenWithdrawn   rule = "node withdraws what it has not written"
	leaseWithdrawn       rule = "withdrawal of a lease"
	pollWithdrawn        rule = "withdrawal of a poll with leases"
	pollOvertaken        rule = "withdrawal before its poll"
	settleRepeated       rule = "repeated settle"
	leaseSettleRepeated  rule = "repeated settle of a lease"
	lateSettleRefused    rule = "settle after a timeout is no repeat"
	eventHeld            rule = "event held until the attach is durable"
	tokenLost            rule = "token ended by a data-loss event"
	stoppedInOrder       rule = "node stops in order"
	handedOver           rule = "node hands over its leaderships"
	leaderKilled         rule = "kill -9 of a leader"
	repaired             rule = "replicas of a lost node replaced"
	returnsInRepair      rule = "lost node returns during its repair"
	drained              rule = "node drained"
)

// workCases must all happen in the work runs.
var workCases = []rule{
	headersDelivered, headersOfLargeBody, publishDelay, releaseDelay, backoff, doubledBackoff, ackTimeout, extension,
	compressedDelivered, compressedLargeBody, priorityPasses, groupWaitsForRetry, groupAtItsCap,
	restOfTimeout, leaseTimeout, leaseSettled, messageTTL, queueTTL, expired, exhausted, singleActive,
	deadLettered + "rejected", deadLettered + "max-attempts", deadLettered + "expired", droppedOldest,
	refusedAtLength, expiredAtOnce, scheduledDelay, scheduledTTL, retryDelay,
	redriven, moveRepeated, targetFull, targetLeaderless, moveTrouble, policyChanged, purged, producerEnded,
	moveLeavesOut, bodyKept,
	endedIDRefused, subscriptionEnded, policyAnnounced, wallForward, wallBack, leaderFromMonotonic, leaderFromWall,
	unwrittenWithdrawn, lateSettleRefused, eventHeld,
}

// The cases of cycle runs.
const (
	diedAgain        rule = "second death in one queue for one reason"
	deadLetterRouted rule = "dead letter through an exchange"
	lifetimeEnded    rule = "end of an unused queue"
	consumerKeeps    rule = "consumer keeps a queue from ending"
	lateUseRefused   rule = "use of a queue that has ended"
	loopOverflows    rule = "move beyond the limit of a full loop"
)

// cycleCases must all happen in the cycle runs.
var cycleCases = []rule{diedAgain, deadLetterRouted, lifetimeEnded, consumerKeeps, lateUseRefused, loopOverflows}

// The cases of fan-out runs.
const (
	severalTargets    rule = "dead letter in several queues"
	copyRecorded      rule = "dead message stays after a copy"
	moveParked        rule = "move set aside for a target that fails"
	endedWithout      rule = "dead message leaves without a further copy"
	subscriberCopy    rule = "dead letter in an exclusive queue"
	subscriberSkipped rule = "exclusive queue ended for a missed copy"
	writtenFlushes    rule = "flush of a copy in a written queue"
)

// fanOutCases must all happen in the fan-out runs.
var fanOutCases = []rule{
	droppedUnroutable,
	severalTargets, copyRecorded, endedWithout, writtenFlushes, moveRepeated, targetFull, targetLeaderless, redriven,
	moveParked, subscriberCopy, subscriberSkipped,
}

// The cases of due runs.
const (
	routedWhenDue rule = "delay in an exchange"
	messageOwed   rule = "message owed to a target that is full"
)

// dueCases must all happen in the due runs.
var dueCases = []rule{routedWhenDue, messageOwed, severalTargets, copyRecorded, moveRepeated, targetFull, moveParked}

// handOverCases must all happen in the hand-over runs.
var handOverCases = []rule{messageMoved, moveRepeated, targetLeaderless}

// The cases of written runs.
const (
	writtenEvidence   rule = "written evidence of several replicas"
	durabilityChanged rule = "durability changed to " // and the new one
	allKilled         rule = "kill -9 of all nodes"
	watermarksKept    rule = "power cut that keeps the watermarks"
	cutInRecovery     rule = "power cut of a recovering replica"
	killedInRecovery  rule = "kill -9 of a recovering replica"
	eventWithLoss     rule = "data-loss event with a loss"
	eventWithoutLoss  rule = "data-loss event without a loss"
	eventOfOwner      rule = "data-loss event of an owner"
	replicaReplaced   rule = "replica ahead of the adopted log replaced"
	moveLost          rule = "start of a move lost"
	messageLost       rule = "confirmed message lost and reported"
	settleLost        rule = "confirmed settle lost and reported"
)

// writtenCases must all happen in the written runs.
var writtenCases = []rule{
	writtenEvidence, durabilityChanged + "written", durabilityChanged + "flushed", allKilled, watermarksKept,
	cutInRecovery, killedInRecovery, eventWithLoss, eventWithoutLoss, messageLost, settleLost, tokenLost,
	string(raftstore.RecoveredFromLeader), string(raftstore.RecoveredFromBestLog),
}

// maintenanceCases must all happen in the maintenance runs.
var maintenanceCases = []rule{
	resumeKeeps, resumeWithdraws, resumeAtOwner, streamSuspended, snapshotInSuspension, deadlineWaited, leaseWaited,
	consumerStopped, stopWithdraws, leaseWithdrawn, pollWithdrawn, pollOvertaken, settleRepeated, leaseSettleRepeated,
	resumeOvertakes, resumeByOldStream, stoppedInOrder, handedOver, leaderKilled, repaired, returnsInRepair, drained,
}

// The cases of keys runs.
const (
	keyRepeated             rule = "repeat of a key"
	keyConflict             rule = "key with another body"
	keyOutlivesMessage      rule = "key of a settled message"
	keyEvicted              rule = "key used again beyond the number"
	keyExpired              rule = "key used again after the window"
	repeatWithOtherEvidence rule = "repeat with other evidence than the first copy"
)

// keysCases must all happen in the keys runs.
var keysCases = []rule{keyRepeated, keyConflict, keyOutlivesMessage, keyEvicted, keyExpired, repeatWithOtherEvidence}

// The cases of history runs.
const (
	messageRead     rule = "message read from history"
	indexStored     rule = "index stored as a body"
	cutBySize       rule = "history cut by size"
	cutByAge        rule = "history cut by age"
	cutByAdmin      rule = "history cut by an admin"
	readerOvertaken rule = "reader overtaken by a cut"
	readReplaced    rule = "reader told of replaced messages"
)

// historyCases must all happen in the history runs.
var historyCases = []rule{messageRead, indexStored, cutBySize, cutByAge, cutByAdmin, readerOvertaken, readReplaced}

// The cases of lever runs.
const (
	resumed          rule = "delivery after a resume"
	pauseEnded       rule = "pause that ends by itself"
	consumerClosed   rule = "delivery of a closed consumer"
	consumerRevoked  rule = "consumer loses its permission"
	detachedSparing  rule = "delivery of a named subscription spared"
	leasesClosed     rule = "lease of a closed consumer"
	selectionRefused rule = "selection with a message that is held or gone"
	blockedSelected  rule = "selection with a blocked message"
	messageRemoved   rule = "selected message removed"
	messageMoved     rule = "selected message moved"
	delayMoved       rule = "delay of a selected message moved"
	selectionPutBack rule = "selected message put back"
)

// leverCases must all happen in the lever runs.
var leverCases = []rule{
	resumed, pauseEnded, consumerClosed, leasesClosed, selectionRefused, blockedSelected, messageRemoved, messageMoved,
	delayMoved, moveRepeated, consumerRevoked, detachedSparing,
}

// The cases of redo runs.
const (
	ringRound         rule = "round of the ring"
	ringReplayed      rule = "replay of the ring"
	replayedWithout   rule = "replay by a node without the setting"
	ringDamaged       rule = "damaged ring reported"
	ringCorrected     rule = "flipped bit in the ring corrected"
	installBesideRing rule = "snapshot installed while the ring has records"
)

// redoCases must all happen in the redo runs.
var redoCases = []rule{
	ringRound, ringReplayed, replayedWithout, ringDamaged, ringCorrected, installBesideRing,
	string(raftstore.RecoveredFromLeader), eventOfOwner,
}

// The cases of closing runs.
const (
	leaderQuiesced     rule = "leader quiesced"
	followerQuiesced   rule = "follower quiesced"
	leaderClosed       rule = "leader closed"
	followerClosed     rule = "follower closed"
	ownerClosed        rule = "owner closed"
	closedWithDeadline rule = "replica closed before a deadline"
	closedWithNodeDown rule = "replica closed while a member is down"
	closedAtStart      rule = "replica stays closed at a start"
	openedByClient     rule = "replica opened by a client"
	openedByPeer       rule = "replica opened by a message of Raft"
	openedByDeadline   rule = "replica opened by a deadline"
	openedByRecord     rule = "replica opened by a changed record"
	openedByComparison rule = "replica opened by a comparison"
)

// closingCases must all happen in the closing runs.
var closingCases = []rule{
	leaderClosed, followerClosed, ownerClosed, closedWithDeadline, closedWithNodeDown, closedAtStart, openedByClient,
	openedByPeer, openedByDeadline, openedByRecord, openedByComparison, leaderQuiesced, followerQuiesced,
}

// The cases of exchange runs.
const (
	severalCopies           rule = "message in several queues"
	evidenceDiffers         rule = "copies with different evidence"
	copiesBelowRequest      rule = "copies below the request"
	wantNotOffered          rule = "request that a bound queue does not offer"
	unroutableRefused       rule = "unroutable message refused"
	unroutableAllowed       rule = "unroutable message allowed"
	routeThroughExchange    rule = "route through another exchange"
	routeHasCycle           rule = "route with a cycle"
	queueReachedTwice       rule = "two bindings reach one queue"
	bindingSuspended        rule = "binding whose creator lacks the permission"
	routeChangesInAttempt   rule = "route changes during an attempt"
	routeChangesBeforeRetry rule = "route changes before a retry"
	copyToFullQueue         rule = "copy to a full queue"
	copyUnsent              rule = "copy to an unreachable queue"
	leaderDiesAfterCopy     rule = "leader dies after it has confirmed a copy"
	partialCompleted        rule = "retry completes a partial message"
	indeterminateCompleted  rule = "retry completes an indeterminate message"
	missingCopyAdded        rule = "retry adds a missing copy"
	copyRepeatedBySequence  rule = "repeated copy dropped by its sequence"
	copyRepeatedByKey       rule = "repeated copy dropped by its key"
	copyRepeatedByOtherNode rule = "repeated copy from another node"
)

// exchangeCases must all happen in the exchange runs.
var exchangeCases = []rule{
	severalCopies, evidenceDiffers, copiesBelowRequest, wantNotOffered, unroutableRefused, unroutableAllowed,
	routeThroughExchange, routeHasCycle, queueReachedTwice, bindingSuspended, routeChangesInAttempt,
	routeChangesBeforeRetry, copyToFullQueue, copyUnsent, leaderDiesAfterCopy, partialCompleted, indeterminateCompleted,
	missingCopyAdded, copyRepeatedBySequence, copyRepeatedByKey, copyRepeatedByOtherNode, priorityPasses,
}

// unchecked returns those of the cases that never happened.
func (s *stats) unchecked(cases []rule) []rule {
	return slices.DeleteFunc(slices.Clone(cases), func(r rule) bool {
		return s.rules[r]+s.hostEvents[raftstore.EventKind(r)] > 0
	})
}

// exercised fails if one of the cases never happened. Like complete, it judges only enough seeds from 1 on.
func (s *stats) exercised(cases []rule, first uint64, seeds int) error {
	if list := s.unchecked(cases); len(list) > 0 && first == 1 && seeds >= enoughSeeds {
		return fmt.Errorf("these cases never happened in %d seeds: %q", seeds, list)
	}
	return nil
}
