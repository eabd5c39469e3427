package queue

import (
	"errors"
	"fmt"
	"slices"

	"weida/broker/control/extension"
	"weida/broker/control/feature"
	"weida/internal/varint"
)

// From cluster version 7 on, a command and a snapshot may end with an extension block. This file lists their fields.

// The cluster versions that added commands.
const (
	claimsVersion      = 2
	deliveryVersion    = 5
	maintenanceVersion = 7
)

// The tags of a command's fields.
const (
	tagToken        extension.Tag = 1
	tagSeen         extension.Tag = 2
	tagSubscription extension.Tag = 3 // of Suspend
	tagRedeliver    extension.Tag = 4 // of a Settle that withdraws
	tagUntraced     extension.Tag = 5 // of a publish: UntracedDigest

	tagTrustedOrigin extension.Tag = 8
	tagAge           extension.Tag = 9
	tagDead          extension.Tag = 10 // of a publish: Attempt and Dead, as packDead joins them
	tagMoveDead      extension.Tag = 11 // MoveRequest.Dead
	tagPolicy        extension.Tag = 12 // of SetPolicy: addedPolicyFields
	tagCompressed    extension.Tag = 13 // of a publish: Codec, Length and Digest
	tagKey           extension.Tag = 14 // of a publish
	tagPriority      extension.Tag = 15 // of a publish
	tagMoveStamp     extension.Tag = 16 // MoveRequest.Stamp, without its flags

	tagMoveFlags extension.Tag = 32 // the flags of MoveRequest.Stamp
	tagRaises    extension.Tag = 33 // RaisesLimits
	tagExclusive extension.Tag = 34
	tagCancels   extension.Tag = 35
	tagError     extension.Tag = 36
	tagGroup     extension.Tag = 37 // of a publish

	tagAssumed      extension.Tag = 48 // of Tick
	tagInOrder      extension.Tag = 49 // of a publish
	tagCopiedTo     extension.Tag = 50 // of a publish
	tagOrdersDeaths extension.Tag = 51 // of Tick

	tagConsumerPriority extension.Tag = 56 // of Attach
	tagOwner            extension.Tag = 57 // of Attach
	tagKeepsActive      extension.Tag = 58 // of Attach
	tagHandsOver        extension.Tag = 59 // of WithdrawCredit

	tagAtOnce     extension.Tag = 60 // of EndUnused
	tagImmediate  extension.Tag = 61 // of a publish
	tagUnroutable extension.Tag = 62 // of EndDead
	tagDeclares   extension.Tag = 63 // of Keep

	tagCompared extension.Tag = 64 // of Tick
	tagRestored extension.Tag = 65 // of a publish

	tagSelection extension.Tag = 66

	tagOrigin extension.Tag = 72 // of CutHistory

	tagScheduled extension.Tag = 80 // of a publish: DueWall
	tagFollows   extension.Tag = 81 // of a publish: SourceDue, and DueWall without Scheduled

	tagRouted      extension.Tag = 88 // of a publish
	tagLeasedAgain extension.Tag = 89 // of SettleLease

	tagTTLByPublish extension.Tag = 96 // of SetPolicy
	tagIfEmpty      extension.Tag = 97 // of EndUnused
	tagIfUnused     extension.Tag = 98 // of EndUnused
	tagSpares       extension.Tag = 99 // of SetPolicy
)

// ClusterVersion returns the lowest cluster version at which the command may be written.
func (c *Command) ClusterVersion() uint32 {
	if c.Kind == SetPolicy && c.Policy != nil {
		return max(c.fieldsVersion(), addedPolicyFields.Newest(c.Policy).Version)
	}
	return c.fieldsVersion()
}

// fieldsVersion is ClusterVersion without the added fields of a policy. Its cases are in descending order of version.
func (c *Command) fieldsVersion() uint32 {
	switch {
	case c.TTLByPublish:
		return feature.TTLByPublish
	case c.IfEmpty || c.IfUnused:
		return feature.ConditionalEnds
	case c.Kind == ForgetRouted || c.Routed || (c.Move != nil && c.Move.Stamp.Routed) || IsRoutedMover(c.Producer):
		return feature.HandOver
	case c.LeasedAgain:
		return feature.LeasedAgain
	case c.Kind == Owe:
		return feature.OwedMessages
	case (c.Move != nil && c.Move.Stamp.Due) || isDueMover(c.Producer) || IsRestoredMover(c.Producer):
		return feature.DelayQueues
	case c.Kind == DetachSparing:
		return feature.SparedDeliveries
	case c.Scheduled || c.DueWall|c.SourceDue != 0 || (c.Move != nil && c.Move.Stamp.Delays):
		return feature.DelayedExchanges
	case c.Move != nil && c.Move.Stamp.MarksReturns:
		return feature.MarkedReturns
	case c.Origin != nil:
		return feature.HistoryOrigins
	case c.Kind >= Pause || c.Selection != nil:
		return feature.Levers
	case c.Kind >= StoreIndex || c.Compared || c.Restored != nil:
		return feature.History
	case c.Assumed != 0:
		return feature.AssumedTime
	case c.ConsumerPriority != 0 || c.Owner != "" || c.KeepsActive || c.HandsOver:
		return feature.PacedConsumers
	case c.AtOnce || c.Declares:
		return feature.DeleteOnCancel
	case c.Immediate:
		return feature.ZeroLimits
	case c.Unroutable:
		return feature.UnroutableDrops
	case c.Kind == ParkMove:
		return feature.ParkedMoves
	case c.Kind == SettleLease && c.Token != 0 && c.Verb != Withdraw:
		return feature.PollsInSettles
	case c.OrdersDeaths:
		return feature.DeathOrder
	case c.InOrder:
		return feature.PublishInOrder
	case c.CopiedTo != nil:
		return feature.RestoredCopies
	case c.Kind == EndDead || c.Kind == ForgetTarget || c.moveFlags() != 0 || IsOverflowMover(c.Producer):
		return feature.RoutedDeadLetters
	case c.RaisesLimits || c.Priority > lowPriorityMax:
		return feature.RaisedLimits
	case c.Exclusive || c.Cancels:
		return feature.ExclusiveConsumers
	case c.Error != "":
		return feature.HandlerErrors
	case c.Group != 0:
		return feature.MessageGroups
	case c.Dead == DeadMaxLength:
		return feature.MaxLength
	case c.traced():
		return feature.UntracedRepeats
	case c.Kind > Suspend || c.Verb == Withdraw || c.Token != 0 || c.Seen != nil || c.suspendsOne():
		return maintenanceVersion
	case c.TrustedOrigin || c.Age != 0 || c.Dead != 0 || c.Codec != 0 || c.Move != nil && c.Move.Dead || c.keyed():
		return maintenanceVersion
	case c.Priority != 0 || c.stamped():
		return maintenanceVersion
	case c.Kind > withOptions || c.hasOptions():
		return deliveryVersion
	case c.Kind == Claim || c.Kind == PublishClaimed:
		return claimsVersion
	}
	return 1
}

func (c *Command) suspendsOne() bool { return c.Kind == Suspend && c.Subscription != "" }

func (c *Command) stamped() bool { return c.Move != nil && c.Move.Stamp.hasValues() }

func (c *Command) moveFlags() uint64 {
	if c.Move == nil {
		return 0
	}
	return c.Move.Stamp.flags()
}

func (c *Command) keyed() bool { return c.Key != [16]byte{} }

func (c *Command) publishes() bool {
	return c.Kind == Publish || c.Kind == PublishFrom || c.Kind == PublishClaimed
}

func (c *Command) appendExtensions(dst []byte) []byte {
	w := extension.NewWriter(dst)
	flag := func(tag extension.Tag, set bool) {
		if set {
			w.Uint(tag, 1)
		}
	}
	w.Uint(tagToken, c.Token)
	if c.Seen != nil {
		w.Bytes(tagSeen, appendRising(nil, *c.Seen))
	}
	if c.suspendsOne() {
		w.Bytes(tagSubscription, appendText(nil, c.Subscription))
	}
	flag(tagRedeliver, c.Redeliver)
	if c.traced() {
		w.Bytes(tagUntraced, c.UntracedDigest[:])
	}
	flag(tagTrustedOrigin, c.TrustedOrigin)
	w.Uint(tagAge, c.Age)
	if c.Dead != 0 {
		w.Uint(tagDead, packDead(c.Attempt, c.Dead))
	}
	flag(tagMoveDead, c.Move != nil && c.Move.Dead)
	if c.Kind == SetPolicy && c.Policy != nil {
		w.Bytes(tagPolicy, addedPolicyFields.Append(nil, c.Policy))
	}
	if c.Codec != 0 {
		var value [originalMax]byte
		w.Bytes(tagCompressed, c.appendOriginal(value[:0]))
	}
	if c.keyed() {
		w.Bytes(tagKey, c.Key[:])
	}
	w.Uint(tagPriority, uint64(c.Priority))
	if c.stamped() {
		w.Bytes(tagMoveStamp, c.Move.Stamp.append(nil))
	}
	w.Uint(tagMoveFlags, c.moveFlags())
	flag(tagRaises, c.RaisesLimits)
	flag(tagExclusive, c.Exclusive)
	flag(tagCancels, c.Cancels)
	if c.Error != "" {
		w.Bytes(tagError, []byte(c.Error))
	}
	w.Uint(tagGroup, c.Group)
	w.Uint(tagAssumed, c.Assumed)
	flag(tagInOrder, c.InOrder)
	if c.CopiedTo != nil {
		w.Bytes(tagCopiedTo, appendRising(nil, *c.CopiedTo))
	}
	flag(tagOrdersDeaths, c.OrdersDeaths)
	w.Uint(tagConsumerPriority, uint64(uint32(c.ConsumerPriority)))
	if c.Owner != "" {
		w.Bytes(tagOwner, []byte(c.Owner))
	}
	flag(tagKeepsActive, c.KeepsActive)
	flag(tagHandsOver, c.HandsOver)
	flag(tagAtOnce, c.AtOnce)
	flag(tagImmediate, c.Immediate)
	flag(tagUnroutable, c.Unroutable)
	flag(tagDeclares, c.Declares)
	flag(tagCompared, c.Compared)
	if r := c.Restored; r != nil {
		w.Bytes(tagRestored, varint.AppendBool(varint.Append(nil, r.Offset, uint64(r.Wall)), r.Settled))
	}
	if c.Selection != nil {
		w.Bytes(tagSelection, c.Selection.append(nil))
	}
	if c.Origin != nil {
		w.Bytes(tagOrigin, c.Origin.append(nil))
	}
	if c.Scheduled {
		w.Bytes(tagScheduled, varint.Append(nil, c.DueWall))
	}
	if c.SourceDue != 0 || (c.DueWall != 0 && !c.Scheduled) {
		w.Bytes(tagFollows, varint.Append(nil, c.SourceDue, c.DueWall))
	}
	flag(tagRouted, c.Routed)
	flag(tagLeasedAgain, c.LeasedAgain)
	flag(tagTTLByPublish, c.TTLByPublish)
	flag(tagIfEmpty, c.IfEmpty)
	flag(tagIfUnused, c.IfUnused)
	flag(tagSpares, c.Spares)
	return w.Finish()
}

// decodeExtensions reads the rest of d as an extension block.
func (c *Command) decodeExtensions(d *decoder) {
	d.Err = extension.Decode(d.Rest, func(f extension.Field) error {
		value, valid := newDecoder(f.Value), false
		switch f.Tag {
		case tagToken:
			c.Token = value.Uint()
			valid = c.Token != 0 && c.Token != noToken
		case tagSeen:
			c.Seen = new(Offsets(value.rising()))
			valid = c.Kind == WithdrawPoll
		case tagSubscription:
			c.Subscription = value.text()
			valid = c.suspendsOne()
		case tagRedeliver:
			c.Redeliver = value.Uint() == 1
			valid = c.Redeliver && c.Kind == Settle && c.Verb == Withdraw
		case tagUntraced:
			copy(c.UntracedDigest[:], value.Take(digestBytes))
			valid = c.traced() && c.publishes()
		case tagTrustedOrigin:
			c.TrustedOrigin = value.Uint() == 1
			valid = c.TrustedOrigin && c.publishes()
		case tagAge:
			c.Age = value.Uint()
			valid = c.Age != 0 && c.publishes()
		case tagDead:
			c.Attempt, c.Dead = unpackDead(value.Uint())
			valid = c.Dead.possibleAfter(c.Attempt) && c.Delay|c.TTL == 0 && c.publishes()
		case tagMoveDead:
			if valid = value.Uint() == 1 && c.Kind == BeginMove; valid {
				c.Move.Dead = true
			}
		case tagPolicy:
			if valid = c.Kind == SetPolicy; valid {
				addedPolicyFields.Read(&value.Reader, c.Policy)
			}
			if value.Err != nil {
				return fmt.Errorf("policy: %w", value.Err)
			}
		case tagCompressed:
			valid = c.decodeOriginal(&value)
		case tagKey:
			copy(c.Key[:], value.Take(uint64(len(c.Key))))
			valid = c.keyed() && c.publishes()
		case tagPriority:
			priority := value.Uint()
			c.Priority = uint8(priority)
			valid = priority != 0 && priority <= priorityMax && c.publishes()
		case tagMoveStamp:
			valid = c.decodeStamp(&value)
		case tagMoveFlags:
			valid = c.Kind == BeginMove && c.Move.Stamp.setFlags(value.Uint()) && c.Move.Stamp.suits(c.Move.Dead)
		case tagRaises:
			c.RaisesLimits = value.Uint() == 1
			valid = c.RaisesLimits && (c.Kind == Attach || c.Kind == Lease)
		case tagExclusive:
			c.Exclusive = value.Uint() == 1
			valid = c.Exclusive && c.Kind == Attach
		case tagCancels:
			c.Cancels = value.Uint() == 1
			valid = c.Cancels && c.Kind == WithdrawCredit
		case tagError:
			c.Error = string(value.Take(uint64(len(f.Value))))
			valid = c.Error != "" && len(c.Error) <= errorMax && (c.Verb == Release || c.Verb == Reject)
		case tagGroup:
			c.Group = value.Uint()
			valid = c.Group != 0 && c.publishes()
		case tagAssumed:
			c.Assumed = value.Uint()
			valid = c.Assumed != 0 && c.Kind == Tick
		case tagInOrder:
			c.InOrder = value.Uint() == 1
			valid = c.InOrder && c.publishes()
		case tagCopiedTo:
			c.CopiedTo = new(Offsets(value.rising()))
			valid = len(*c.CopiedTo) > 0 && (c.Dead != 0 || c.Kind == Owe)
		case tagOrdersDeaths:
			c.OrdersDeaths = value.Uint() == 1
			valid = c.OrdersDeaths && c.Kind == Tick
		case tagConsumerPriority:
			c.ConsumerPriority = int32(value.uint32())
			valid = c.ConsumerPriority != 0 && c.Kind == Attach
		case tagOwner:
			c.Owner = string(value.Take(uint64(len(f.Value))))
			valid = c.Owner != "" && len(c.Owner) <= ownerMax && c.Kind == Attach
		case tagKeepsActive:
			c.KeepsActive = value.Uint() == 1
			valid = c.KeepsActive && c.Kind == Attach
		case tagHandsOver:
			c.HandsOver = value.Uint() == 1
			valid = c.HandsOver && c.Cancels
		case tagAtOnce:
			c.AtOnce = value.Uint() == 1
			valid = c.AtOnce && c.Kind == EndUnused
		case tagImmediate:
			c.Immediate = value.Uint() == 1
			valid = c.Immediate && c.publishes() && c.Dead == 0
		case tagUnroutable:
			c.Unroutable = value.Uint() == 1
			valid = c.Unroutable && c.Kind == EndDead
		case tagDeclares:
			c.Declares = value.Uint() == 1
			valid = c.Declares && c.Kind == Keep
		case tagCompared:
			c.Compared = value.Uint() == 1
			valid = c.Compared && c.Assumed != 0
		case tagRestored:
			c.Restored = &RestoredPlace{value.Uint(), int64(value.Uint()), value.Bool()}
			valid = c.publishes() && c.Restored.Valid()
		case tagSelection:
			c.Selection = value.selection()
			valid = c.Kind == CloseConsumer || len(c.Selection.Offsets) <= MoveMax &&
				(c.Kind == Remove || c.Kind == BeginMove && !c.Move.Dead && !c.stamped() && len(c.Move.Offsets) == 0)
		case tagOrigin:
			c.Origin = new(decodeOrigin(&value))
			valid = c.Kind == CutHistory && c.Origin.Valid()
		case tagScheduled:
			c.Scheduled = true
			c.DueWall = value.Uint()
			valid = c.publishes() && c.Dead == 0 && !c.Immediate
		case tagFollows:
			before := c.DueWall
			c.SourceDue = value.Uint()
			c.DueWall = value.Uint()
			valid = c.publishes() && c.Dead == 0 && before == 0 && (c.SourceDue == 0) != (c.DueWall == 0) &&
				(c.DueWall == 0 || !c.Scheduled)
		case tagRouted:
			c.Routed = value.Uint() == 1
			valid = c.Routed && c.publishes()
		case tagLeasedAgain:
			c.LeasedAgain = value.Uint() == 1
			valid = c.LeasedAgain && c.Kind == SettleLease
		case tagTTLByPublish:
			c.TTLByPublish = value.Uint() == 1
			valid = c.TTLByPublish && c.Kind == SetPolicy
		case tagSpares:
			c.Spares = value.Uint() == 1
			valid = c.Spares && c.TTLByPublish
		case tagIfEmpty:
			c.IfEmpty = value.Uint() == 1
			valid = c.IfEmpty && c.Kind == EndUnused && !c.AtOnce
		case tagIfUnused:
			c.IfUnused = value.Uint() == 1
			valid = c.IfUnused && c.Kind == EndUnused && !c.AtOnce
		default:
			return f.Unknown()
		}
		if !valid || f.Repeated || value.End() != nil {
			return fmt.Errorf("extension field %d is invalid", f.Tag)
		}
		return nil
	})
}

// snapshotField describes one tag of a snapshot's extension block.
type snapshotField struct {
	tag  extension.Tag
	name string
	// write passes the field's values to add. It adds nothing for the default.
	write func(s *State, add addValue)
	// read decodes one value, after all fixed parts of the snapshot.
	read reader
}

// addValue takes one value of a field, and reports whether to continue. A value should be at most a few kilobytes
// long, and is valid only during the call.
type addValue func(value []byte) bool

// number adds a value that is one number, unless that is 0.
func (add addValue) number(n uint64) {
	if n != 0 {
		add(varint.Append(nil, n))
	}
}

func (add addValue) flag(set bool) {
	if set {
		add.number(1)
	}
}

// snapshotFields are in the order of their tags.
var snapshotFields = []snapshotField{
	{1, "subscription tokens", func(s *State, a addValue) { s.subs.writeTokens(a) }, (*Restorer).token},
	{2, "polls of leases", func(s *State, a addValue) { s.subs.writePolls(a) }, (*Restorer).poll},
	{3, "settled leases", func(s *State, a addValue) { s.subs.leaseSettles.write(a) }, (*Restorer).leaseSettles},
	{
		4, "acknowledged data-loss events", func(s *State, a addValue) { a.number(s.losses.acknowledged) },
		(*Restorer).acknowledged,
	},
	{5, "seen messages", func(s *State, a addValue) { s.backlog.seen.write(a) }, (*Restorer).seen},
	{6, "untraced digests", func(s *State, a addValue) { a.flag(s.keys.untraced) }, (*Restorer).untraced},
	{8, "trusted origins", func(s *State, a addValue) { s.backlog.trustedOrigins.write(a) }, (*Restorer).origins},
	{9, "ages", func(s *State, a addValue) { s.expiries.writeAges(a) }, (*Restorer).ages},
	{10, "policy", func(s *State, a addValue) { s.policy.writeAdded(a) }, (*Restorer).addedPolicyFields},
	{
		11, "compressed messages", func(s *State, a addValue) { a.number(s.backlog.present.compressed) },
		(*Restorer).compressed,
	},
	{12, "idempotency keys", func(s *State, a addValue) { s.keys.write(a) }, (*Restorer).keys},
	{13, "repeated keys", func(s *State, a addValue) { a.number(s.keys.repeats) }, (*Restorer).repeats},
	{14, "sequences of repeats", func(s *State, a addValue) { s.producers.writeRepeated(a) }, (*Restorer).repeatedSeq},
	{15, "priorities", func(s *State, a addValue) { s.backlog.priorities.write(a) }, (*Restorer).priorityBlock},
	{16, "the stamp of the move", func(s *State, a addValue) { s.moves.stamp.write(a) }, (*Restorer).moveStamp},
	{17, "lifetime", func(s *State, a addValue) { s.lifetime.write(a) }, (*Restorer).lifetime},
	{18, "holds", func(s *State, a addValue) { s.moves.holds.write(a) }, (*Restorer).hold},
	{32, "the flags of the move", func(s *State, a addValue) { a.number(s.moves.stamp.flags()) }, (*Restorer).moveFlags},
	{33, "copies of dead messages", func(s *State, a addValue) { s.backlog.copies.write(a) }, (*Restorer).copies},
	{34, "dropped messages", func(s *State, a addValue) { a.number(s.counts.Dropped) }, (*Restorer).dropped},
	{35, "raised limits", func(s *State, a addValue) { a.flag(s.subs.raised) }, (*Restorer).raisedLimits},
	{36, "roles of subscriptions", func(s *State, a addValue) { s.subs.writeRoles(a) }, (*Restorer).role},
	{37, "errors of handlers", func(s *State, a addValue) { s.backlog.failures.write(a) }, (*Restorer).failure},
	{38, "turns of message groups", func(s *State, a addValue) { s.groups.writeTurns(a) }, (*Restorer).groupTurns},
	{39, "message groups", func(s *State, a addValue) { s.groups.writeGroups(a) }, (*Restorer).messageGroups},
	{40, "messages of groups", func(s *State, a addValue) { s.groups.writeColumns(a) }, (*Restorer).groupColumn},
	{47, "places of the move", func(s *State, a addValue) { s.moves.writePlaces(a) }, (*Restorer).places},
	{48, "parked moves", func(s *State, a addValue) { s.moves.parked.write(a) }, (*Restorer).parkedMove},
	{49, "the order of deaths", func(s *State, a addValue) { s.moves.deaths.write(a) }, (*Restorer).deathOrder},
	{50, "the order of the move", func(s *State, a addValue) { s.moves.writeOrder(a) }, (*Restorer).moveOrder},
	{51, "surplus", func(s *State, a addValue) { s.surplus.write(a) }, (*Restorer).surplus},
	{56, "priorities of consumers", func(s *State, a addValue) { s.subs.writePriorities(a) }, (*Restorer).subPriority},
	{57, "owners of consumers", func(s *State, a addValue) { s.subs.writeOwners(a) }, (*Restorer).owner},
	{60, "rejected sequences", func(s *State, a addValue) { s.producers.writeRejected(a) }, (*Restorer).rejectedSeqs},
	{61, "redeclared", func(s *State, a addValue) { a.flag(s.lifetime.redeclared) }, (*Restorer).redeclared},
	{64, "history", func(s *State, a addValue) { s.history.writeHead(a) }, (*Restorer).historyHead},
	{65, "epochs of the history", func(s *State, a addValue) { s.history.writeEpochs(a) }, (*Restorer).historyEpoch},
	{66, "blocks of the history", func(s *State, a addValue) { s.history.writeBlocks(a) }, (*Restorer).historyBlock},
	{67, "named readers", func(s *State, a addValue) { s.readers.write(a) }, (*Restorer).namedReader},
	{68, "streamed messages", func(s *State, a addValue) { a.number(s.counts.Streamed) }, (*Restorer).streamed},
	{69, "pause", func(s *State, a addValue) { s.pause.write(a) }, (*Restorer).pause},
	{72, "origin of the history", func(s *State, a addValue) { s.history.writeOrigins(a) }, (*Restorer).historyOrigin},
	{80, "schedule times", func(s *State, a addValue) { s.backlog.schedule.writeTimes(a) }, (*Restorer).scheduleTimes},
	{81, "schedule", func(s *State, a addValue) { s.backlog.schedule.writeColumns(a) }, (*Restorer).scheduleColumn},
	{90, "spared messages", func(s *State, a addValue) { s.expiries.spared.write(a) }, (*Restorer).spared},
	{100, "owed messages", func(s *State, a addValue) { s.backlog.owed.targets.write(a) }, (*Restorer).owed},
	{101, "count of owed messages", func(s *State, a addValue) { s.backlog.owed.writeEnd(a) }, (*Restorer).owedEnd},
	{102, "routed messages", func(s *State, a addValue) { s.backlog.routed.write(a) }, (*Restorer).routed},
	{110, "ttl by publish", func(s *State, a addValue) { a.flag(s.expiries.byPublish) }, (*Restorer).ttlByPublish},
}

// ClusterVersion returns a cluster version that the commands which produced this state must have reached. It may be 0
// for a state that every serving cluster allows.
func (s *State) ClusterVersion() uint32 {
	return max(s.fieldsVersion(), addedPolicyFields.Newest(&s.policy).Version)
}

// fieldsVersion is ClusterVersion without the added fields of the policy. Its cases are in descending order of version.
func (s *State) fieldsVersion() uint32 {
	switch {
	case s.expiries.byPublish:
		return feature.TTLByPublish
	case s.HasRouted() || s.moves.stamp.Routed:
		return feature.HandOver
	case len(s.expiries.spared) > 0:
		return feature.ComputedPolicies
	case s.backlog.owed.count > 0:
		return feature.OwedMessages
	}
	return 0
}

func (s *State) hasExtensions() (found bool) {
	stop := func([]byte) bool {
		found = true
		return false
	}
	for i := range snapshotFields {
		snapshotFields[i].write(s, stop)
	}
	return found
}

func (w *pieces) extensionBlock(s *State) {
	found := false
	var field *snapshotField
	add := func(value []byte) bool {
		found = true
		w.b = extension.Append(w.b, field.tag, value)
		return w.more()
	}
	for i := range snapshotFields {
		field = &snapshotFields[i]
		field.write(s, add)
	}
	if found {
		w.b = append(w.b, byte(extension.End))
	}
}

func (r *Restorer) extensionField(d *decoder) string {
	f, rest, err := r.block.Next(d.Rest)
	switch {
	case errors.Is(err, extension.ErrShort):
		d.Abort(varint.ErrShort)
		return ""
	case err != nil:
		return err.Error()
	}
	d.Rest = rest
	if f.Tag == extension.End {
		return ""
	}
	i := slices.IndexFunc(snapshotFields, func(field snapshotField) bool { return field.tag == f.Tag })
	if i < 0 {
		return f.Unknown().Error()
	}
	field, value := &snapshotFields[i], newDecoder(f.Value)
	if cause := field.read(r, &value); cause != "" {
		value.Fail(cause)
	}
	if err := value.End(); err != nil {
		return field.name + ": " + err.Error()
	}
	r.expect(1, "", (*Restorer).extensionField)
	return ""
}
