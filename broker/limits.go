package broker

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/cluster"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/mover"
	"weida/broker/session"
	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/internal/host/memory"
	"weida/raftstore"
	"weida/segment"
)

const messageMaxDefault = 1 << 30

// LimitRow describes one limit: its default, and what happens beyond it.
type LimitRow struct{ Name, Default, Beyond string }

// Limits lists the limits of a node. TestLimitsPage writes the tables of docs/reference/limits.md from it.
func Limits() []LimitRow {
	return slices.Concat(queueLimits(), routingLimits(), nodeLimits(), policyLimits(), kafkaLimits(), amqpLimits())
}

func budgetPart(divisor int) string { return fmt.Sprintf("1/%d of the memory budget", divisor) }

func routingLimits() []LimitRow {
	return []LimitRow{
		{
			"exchanges; bindings in a cluster", fmt.Sprintf("%d; %d", control.ExchangesMax, control.BindingsMax),
			code(wire.RegistryFull),
		},
		{"`QueueDefaults` in a cluster", fmt.Sprint(control.QueueDefaultsMax), code(wire.RegistryFull)},
		{"pools in a cluster", fmt.Sprint(control.PoolsMax), code(wire.RegistryFull)},
		{"quotas in a cluster", fmt.Sprint(control.QuotasMax), code(wire.RegistryFull)},
		{"queues, exchanges and bindings of a team", "none; a `Quota`", code(wire.OverQuota)},
		{
			"key of a binding", fmt.Sprintf("%d bytes of UTF-8 without control characters", wire.RoutingKeyMax),
			code(wire.InvalidResource),
		},
		{"routing key", fmt.Sprintf("%d bytes", wire.RoutingKeyMax), code(wire.BadRoutingKey)},
		{"name of a message group", fmt.Sprintf("%d bytes", wire.GroupMax), code(wire.BadGroup)},
		{
			"message groups of a queue; messages of one group",
			fmt.Sprintf("%d; none, or `limits.groupMessages`", queue.MessageGroupsMax), code(wire.QueueFull),
		},
		{"queues that bindings lead one message to", fmt.Sprint(wire.TargetsMax), code(wire.RegistryFull) + " for the bind"},
		{
			"body of a message to an exchange", size(wire.RoutedBodyMax) + "; a node holds all of it in memory",
			code(wire.TooLarge) + "; a body waits for memory",
		},
		{
			"in flight per producer of an exchange",
			fmt.Sprintf("%d messages and %s", session.ExchangeInFlightMax, size(session.InFlightBytesMax)),
			code(wire.InFlightExceeded) + "; the client library waits",
		},
		{
			"copies that wait on a node for a queue that has not answered for a second",
			fmt.Sprintf("%d, with %s", exchange.StalledCopiesMax, size(exchange.StalledBytesMax)), code(wire.Overloaded),
		},
		{
			"time for a queue to answer any of its copies", fmt.Sprint(exchange.Patience, "; more for large bodies"),
			code(wire.NoQuorum) + "; a copy that was sent is indeterminate",
		},
		{
			"time for a copy's replicas beyond the commit", fmt.Sprint(exchange.CopyWithin, ", unless the message sets one"),
			code(wire.NotReached) + ", with the evidence reached",
		},
		{"priority", fmt.Sprint("0 to ", wire.RaisedPriorityMax), code(wire.OutOfRange)},
	}
}

func policyLimits() []LimitRow {
	return []LimitRow{
		{
			"`maxAttempts` of a delivery policy; its `backoff`, `ackTimeout` and `ttl`",
			fmt.Sprintf("%d; %v to ten years", control.AttemptsMax, control.DelayMin),
			code(wire.InvalidResource),
		},
		{
			"messages in one move to another queue; their bodies in flight",
			fmt.Sprintf("%d; %s, or one message", queue.MoveMax, size(mover.BytesMax)), "the others follow",
		},
	}
}

func queueLimits() []LimitRow {
	return []LimitRow{
		{"inline body", size(wire.InlineMax), "a larger body gets its own stream"},
		{"medium body", size(segment.MediumMax), "a larger body also gets its own file"},
		{
			"memory for medium bodies on their way from or to clients",
			size(session.ConnectionMediumMax) + " per connection, within the memory budget",
			"a further body gets its own file, or is delivered piece by piece",
		},
		{"shortest body that is compressed", size(compression.SizeMin), "a shorter body stays as it is"},
		{
			"compressed bytes of one body", size(compression.BufferMax) + "; on a node they count as medium bodies",
			"the rest of the body is stored as it is",
		},
		{
			"message size", size(messageMaxDefault) + ", the queue's `messageBytes`, or what its `bytes` can hold",
			code(wire.TooLarge) + ", before the body is read",
		},
		{
			"large body at full speed while the node writes small messages", "its first " + size(session.PacingProbe),
			"it moves at a little under half of that speed, unless the node file has `hurryLargeBodies`",
		},
		{
			"in flight per producer",
			fmt.Sprintf("%d messages and %s", session.InFlightMessagesMax, size(session.InFlightBytesMax)),
			code(wire.InFlightExceeded) + "; the client library waits",
		},
		{"producers with an id per queue", fmt.Sprint(queue.ProducersMax), code(wire.TooManyProducers)},
		{"idempotency key", fmt.Sprintf("%d visible ASCII characters", wire.IdempotencyKeyMax), code(wire.BadKey)},
		{
			"idempotency keys remembered per queue",
			fmt.Sprintf("%d for %.0f minutes, or the queue's `deduplication`: at most %d for 365 days",
				control.DeduplicationKeysDefault, control.DeduplicationWindowDefault.Minutes(), control.DeduplicationKeysMax),
			"the oldest is forgotten, and its repeat is stored again",
		},
		{
			"sequences remembered per producer", fmt.Sprintf("%d from its lowest unresolved one on", queue.SequencesMax),
			code(wire.SequenceTooFar) + ", " + code(wire.SequenceRetired) + " below",
		},
		{
			"messages and bytes of a queue",
			fmt.Sprintf("none; `limits` of the queue, %d bytes more for each message", queue.MessageCost), code(wire.QueueFull),
		},
		{
			"queue name; producer or subscription id", fmt.Sprintf("%d; %d bytes", wire.QueueMax, wire.IDMax),
			code(wire.InvalidResource) + "; " + code(wire.Malformed),
		},
		{"subscriptions per queue", fmt.Sprint(queue.RaisedSubscriptionsMax), code(wire.TooManySubs)},
		{
			"named readers per queue; their names", fmt.Sprintf("%d; %d bytes", queue.ReadersMax, wire.IDMax),
			code(wire.OutOfRange),
		},
		{
			"open deliveries per subscription", fmt.Sprint(queue.RaisedUnsettledMax),
			"no more are made until some are settled",
		},
		{
			"messages in one answer to a peek", fmt.Sprintf("%d, and %d large bodies", session.PeekMax, session.PeekBodiesMax),
			"the client asks again",
		},
		{
			"headers of a message", fmt.Sprintf("%d, with %s in all", wire.HeaderCountMax, size(wire.LargeHeaderBytesMax)),
			code(wire.HeadersTooLarge),
		},
		{"delay or time to live of a message", "ten years", code(wire.OutOfRange)},
		{"delay of a release; extension or ack timeout that a client asks for", "365 days", code(wire.OutOfRange)},
		{
			"messages of one receive; its wait", fmt.Sprintf("%d; %v", wire.ReceiveMax, wire.WaitMax*time.Millisecond),
			code(wire.OutOfRange),
		},
		{
			"exclusive, auto-delete and expiring queues of a cluster",
			fmt.Sprintf("%d%% of the places that the other queues leave", control.TemporaryQueuesPercent),
			code(wire.RegistryFull),
		},
		{"queues; connectors", fmt.Sprintf("%d; %d", control.QueuesMax, control.ConnectorsMax), code(wire.RegistryFull)},
		{"clients", fmt.Sprint(control.ClientsMax), code(wire.RegistryFull)},
		{
			"permissions of a client, on queues and exchanges together",
			fmt.Sprintf("%d, with %s", control.PermissionsMax, size(control.PermissionBytesMax)),
			code(wire.InvalidResource),
		},
		{"replicas of a queue", fmt.Sprintf("1, or 3 to %d", control.ReplicasMax), code(wire.InvalidResource)},
		{
			"nodes of a cluster; voters of the control group",
			fmt.Sprintf("1, or 3 to %d; 1, 3 or %d", control.NodesMax, control.ControlVotersMax),
			code(wire.InvalidResource) + ", also for two nodes; the other nodes are learners",
		},
		{"changes kept for watches", fmt.Sprint(control.HistoryMax), code(wire.WatchCompacted) + ": list again"},
		{"changes of the registry in flight", fmt.Sprint(registry.InFlightMax), "the others wait for them"},
		{
			"time for a change of the registry to be committed", registry.CommitTimeout.String(),
			code(wire.MutationIndeterminate) + "; " + code(wire.NotCommitted) + " where the control group has no leader for " +
				registry.LeaderTimeout.String(),
		},
		{
			"time for a queue's leader to be known", session.LeaderTimeout.String(),
			code(wire.NoQuorum) + "; other queues are not affected",
		},
		{
			"time for replicas beyond the commit",
			fmt.Sprintf("%v; a message may ask for up to %v", engine.WantTimeout, wire.WithinMax*time.Millisecond),
			code(wire.NotReached) + ", with the evidence reached",
		},
		{
			"errors of handlers that a queue keeps",
			fmt.Sprintf("%d bytes each; %d, and as many again for dead messages", wire.SettleErrorMax, queue.ErrorsMax),
			"a longer one is shortened; a further message keeps none",
		},
		{
			"time for a consumer to come back under a new leader", engine.ReattachGrace.String(),
			"what it had not settled is offered to others; up to a minute later while other consumers keep coming back",
		},
		{"redirects that are followed for one request", fmt.Sprint(session.HopsMax), code(wire.LedElsewhere)},
	}
}

func nodeLimits() []LimitRow {
	return []LimitRow{
		{"answers that a client has not read", size(session.OutboxMax), "the node reads no more of its requests"},
		{
			"orderly stop", fmt.Sprintf("%v for answers to be given and read", session.StopTimeout),
			"the rest is indeterminate",
		},
		{
			"connections per node; per address, loopback exempt",
			fmt.Sprintf("%d; %d", session.ConnectionsMax, endpoint.OneAddressDefault), "refused before any work for TLS",
		},
		{
			"streams, peeks, frames without effect, deliveries released or far ahead of settles, per key",
			fmt.Sprintf("1/%d of a processor, as estimated", session.ThrottleShare),
			"the key waits; publishing and settling do not",
		},
		{
			"connections per key", fmt.Sprint(session.KeyConnectionsMax),
			code(wire.Overloaded) + ", and closed; other keys go on",
		},
		{
			"unread bytes on one stream of a client",
			fmt.Sprintf("%s, and a share of %s for all streams of all connections",
				size(endpoint.StreamWindowMin), budgetPart(memory.StreamWindowsDivisor)),
			"the sender of that stream waits; other streams go on",
		},
		{
			"streams per connection", fmt.Sprintf("%d and %d bodies", endpoint.StreamsMax, endpoint.BodyStreamsMax),
			"the Go client opens another connection; a body waits",
		},
		{
			"channels per connection",
			fmt.Sprintf("%d, and up to %d; all connections share one for each %s of the memory budget, at least %d",
				session.ChannelsMin, session.ChannelsMax, size(wire.ChannelWindowMin),
				session.ChannelBudget(memory.Budget{Bytes: memory.Min})),
			"the Go client opens another connection",
		},
		{
			"unread bytes on one channel of a client",
			fmt.Sprintf("%s, and up to %s with a share of %s for all channels",
				size(wire.ChannelWindowMin), size(channel.WindowMax), budgetPart(memory.ChannelWindowsDivisor)),
			"the sender of that channel waits; other channels go on",
		},
		{
			"handshake; silent connection; first frame; pace of a large body",
			fmt.Sprintf("%v; %v; %v; %s in %v",
				endpoint.HandshakeIdle, endpoint.IdleMax, session.OpenTimeout, size(session.BodyPace), session.BodyStall),
			"closed; what had no answer is indeterminate",
		},
		{
			"scrub: reading stored data again to find damage",
			fmt.Sprintf("%s and 20 logs per second, or 2 dormant ones while over 1,000 are left; a pass is followed by %d "+
				"times the time that its bytes take at that rate, and the next starts within %dh; "+
				"`scrub` in the node file",
				size(raftstore.ScrubBytesDefault), raftstore.ScrubRest, raftstore.ScrubEveryDefault*tickTime/time.Hour),
			"it takes longer",
		},
		{
			"time for a replica to repair damage",
			fmt.Sprintf("%v as leader, %v in all", raftstore.RepairGraceTicks*tickTime, raftstore.RepairFailTicks*tickTime),
			"the leadership is transferred; the replica is replaced",
		},
		{
			"growth of the heap between collections under load",
			fmt.Sprintf("%s and the memory with pointers, returned within %v after the load; `GOGC` or `GOMEMLIMIT` in the "+
				"environment replaces this rule", size(collectorExtraBytes), (collectorRestIntervals+1)*collectorEvery),
			"the garbage collector runs",
		},
		{
			"election timeout; heartbeat interval",
			fmt.Sprintf("%v to twice that; %v; `consensus` in the node file, the same on all nodes",
				raftstore.ElectionTicksDefault*tickTime, raftstore.HeartbeatTicksDefault*tickTime),
			"another replica leads; invalid settings are refused at the start",
		},
		{
			"Raft exchanges in flight to a node",
			fmt.Sprintf("%d; `consensus.streams` in the node file", endpoint.RaftStreamsDefault),
			"merged; the oldest frames are dropped, as if the network had lost them",
		},
		{
			"replicas of one queue that a node gives up", "one in " + cluster.SetAsideInterval.String(),
			"the next one waits; the queue goes on with the others",
		},
		{
			"free disk space that messages may not use",
			fmt.Sprintf("%s, or 1/%d of a smaller file system", size(raftstore.DiskReserveMax), raftstore.DiskReserveShare),
			code(wire.DiskFull) + " if no voter with free space can lead; settles and other commands go on",
		},
		{
			"disk space of the redo file, with `redo` in the node file",
			size(redoFileBytes) + "; a start needs four times that free",
			"logs are flushed by themselves; nobody waits for room",
		},
		{
			"queue's inbox",
			fmt.Sprintf("%d messages and %s", raftstore.InboxMessagesDefault, size(raftstore.InboxBytesDefault)),
			code(wire.Overloaded) + "; before that, the node stops reading",
		},
	}
}

func code(c wire.Code) string { return fmt.Sprintf("`E%d` %s", uint64(c), c) }

// size formats a number of bytes in the largest binary unit that divides it.
func size(n int64) string {
	for i, unit := range []string{"GiB", "MiB", "KiB"} {
		if one := int64(1) << (30 - 10*i); n >= one && n%one == 0 {
			return fmt.Sprintf("%d %s", n/one, unit)
		}
	}
	return fmt.Sprintf("%d bytes", n)
}
