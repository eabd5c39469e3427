package wire

const (
	notStored   = "The message was not stored."
	nothingDone = "Nothing was stored or changed."
)

// Codes is the table of errors, ordered by code. Callers must not change it.
var Codes = []Info{
	{
		UnknownQueue, "unknown_queue", "There is no queue of that name.", nothingDone,
		"Check the name, or create the queue first: publishing and subscribing never create one.", RetryFix,
	},
	{
		TooLarge, "too_large", "The message or batch is larger than the queue takes; its body was not read.",
		notStored, "Send a smaller one, or raise the limit if the detail names a setting.", RetryFix,
	},
	{
		NotOffered, "not_offered", "The queue cannot provide the requested persistence or number of replicas.",
		notStored, "Request evidence that the queue offers; weida never lowers a request.", RetryFix,
	},
	{
		NoLevel, "no_level", "Stored was asked for without a level.", notStored,
		"Ask for stored:written or stored:flushed.", RetryFix,
	},
	{
		InFlightExceeded, "in_flight_exceeded", "The stream has too many unanswered messages or bytes.",
		notStored, "Wait for answers before sending more; the client library does so.", RetryNow,
	},
	{
		BadSequence, "bad_sequence", "The sequence is not above the previous one on its stream.", notStored,
		"Number messages from 1 without going back.", RetryFix,
	},
	{
		SequenceRetired, "sequence_retired", "The sequence is below the producer's lowest unresolved one.",
		"The message was not stored this time; an earlier attempt may have stored it.",
		"The queue no longer remembers it. Continue above the highest sequence used; a producer learns the next one " +
			"when it opens a queue with its id, but not when it opens an exchange.",
		RetryNever,
	},
	{
		UnknownProducer, "unknown_producer", "The queue does not know the producer: it was retired or deleted.", notStored,
		"Open the queue again with the producer's id. Resent messages are then refused if an admin deleted the id, and " +
			"not recognized as duplicates if its owner retired it.", RetryFix,
	},
	{
		TooManyProducers, "too_many_producers", "The queue has reached its limit of producer ids.",
		"Nothing was changed.", "Publish without an id, or let an admin list the ids with `weida get producers QUEUE` and " +
			"free the unused ones with `weida delete producers QUEUE --idle TIME`.", RetryFix,
	},
	{
		ProducerOwned, "producer_owned", "The producer's id belongs to another identity, which used it first.",
		"Nothing was changed.", "Use an id of your own. If that key is out of use, an admin sees it with " +
			"`weida get producers QUEUE` and frees the id with `weida delete producer QUEUE ID`.", RetryFix,
	},
	{
		QueueFull, "queue_full", "The queue holds as many messages or bytes as it may, in all, of one group or by its quota.",
		notStored,
		"Consume or purge messages, or raise the queue's limits. Confirmed messages are never dropped to free space.",
		RetryLater,
	},
	{
		QueueClosing, "queue_closing", "The queue is being deleted and takes no messages.", notStored,
		"Publish to another queue, or create it again after the deletion.", RetryFix,
	},
	{
		SequenceTooFar, "sequence_too_far", "The sequence is too far above the producer's lowest unresolved one.",
		notStored, "Wait for answers, and name the lowest unresolved sequence with each message.", RetryFix,
	},
	{
		NotReached, "not_reached", "Fewer replicas than requested held the message at its deadline.",
		"The message is in the queue, with the evidence that it has reached.",
		"Bring the missing replicas back, or request fewer. Resending it with its key, or its producer id and " +
			"sequence, returns the current evidence and stores no second copy.", RetryLater,
	},
	{
		ProducerFenced, "producer_fenced",
		"This producer is ended: another one opened the queue with the same id, or an admin deleted the id.",
		"Messages that were confirmed are in the queue; those that were refused are not.",
		"Give each process its own producer id. Opening the queue again with this id ends the other producer.", RetryNever,
	},
	{
		SequenceConflict, "sequence_conflict", "The queue has stored a different body under this producer id and sequence.",
		"The message was not stored. The earlier one is unchanged.",
		"Send a new message with a new sequence; repeat a sequence only with the same body.", RetryFix,
	},
	{
		BadHeaders, "bad_headers", "The message's headers are invalid.", notStored,
		"Use each key once, with 1 to 128 of the characters a-z, 0-9, '.', '_' and '-'.", RetryFix,
	},
	{
		HeadersTooLarge, "headers_too_large", "The message has too many headers, or they are too large.", notStored,
		"Send at most 64 headers with 272 KiB in all; put the rest into the body.", RetryFix,
	},
	{
		OutOfRange, "out_of_range", "A time, a count or a length in the request is outside its range.",
		nothingDone, "Correct the value that the detail names.", RetryFix,
	},
	{
		NeedsUpgrade, "needs_upgrade", "The request uses a feature that a node of the cluster does not have.",
		nothingDone,
		"Upgrade every node: `weida status` shows the cluster version. Requests without the feature work.", RetryFix,
	},
	{
		KeyConflict, "key_conflict", "The queue has stored a different body or other headers under this idempotency key.",
		"The message was not stored. The earlier one is unchanged.",
		"Send a new message with a new key; repeat a key only with the same body, headers, priority, exchange and " +
			"routing key.",
		RetryFix,
	},
	{
		BadKey, "bad_key", "The idempotency key is invalid.", notStored,
		"Use 1 to 255 visible ASCII characters, without spaces; a UUID will do.", RetryFix,
	},
	{
		UnknownExchange, "unknown_exchange", "There is no exchange of that name.", nothingDone,
		"Check the name, or create the exchange first: publishing never creates one.", RetryFix,
	},
	{
		Unroutable, "unroutable", "No binding leads from the exchange to a queue for this routing key.", notStored,
		"Check the key with `weida route EXCHANGE KEY`, bind a queue, or allow unroutable messages.", RetryFix,
	},
	{
		PartlyStored, "partly_stored", "Some of the message's queues refused it.",
		"The other queues have the message.",
		"Send it again with its idempotency key, or its producer id and sequence: that adds only the missing copies.",
		RetryLater,
	},
	{
		TooManyTargets, "too_many_targets", "The routing key leads to more than 1,024 queues on a node of 0.8.0.",
		notStored, "Upgrade the node, or remove bindings.", RetryFix,
	},
	{
		BadRoutingKey, "bad_routing_key", "The routing key is invalid.", notStored,
		"Use at most 255 bytes, and only in a message to an exchange.", RetryFix,
	},
	{
		BadGroup, "bad_group", "The message group cannot be used.", notStored,
		"Use a name of at most 255 bytes, and a queue with delivery.groupConcurrency.", RetryFix,
	},
	{
		NoHistory, "no_history", "The queue keeps no history.", "Nothing was read or changed.",
		"Give the queue a spec.history; it then keeps the messages that follow.", RetryFix,
	},
	{
		IsStream, "is_stream", "The queue is a stream, which has readers and no backlog for workers.",
		"Nothing was read or changed.", "Use a reader, such as `weida read`; `weida purge --history` removes messages.",
		RetryFix,
	},
	{
		Malformed, "malformed", "A frame could not be read; the stream is closed.",
		"Messages of this stream without an answer are indeterminate.",
		"Upgrade the node if it is older than the client; otherwise report a bug.", RetryNever,
	},
	{
		BodyMismatch, "body_mismatch", "A body's length or digest is not what was announced.", notStored,
		"Send it again from the start.", RetryNow,
	},
	{
		BodyBroken, "body_broken", "A large body's stream ended before the body was complete.", notStored,
		"Send it again from the start.", RetryNow,
	},
	{
		NotAllowed, "not_allowed", "This identity may not do that.", "Nothing was changed.",
		"Ask an admin for the permission: `weida describe client NAME` shows what a client may do.", RetryFix,
	},
	{
		DiskFull, "disk_full", "The node's disk is full.", notStored,
		"Free space on the node; it then accepts messages and settles again. Reading still works.", RetryLater,
	},
	{
		ReadOnly, "read_only", "The queue takes no messages on this node: a flush of its log failed, or it is damaged.",
		"The message was not stored. Earlier evidence is still valid.",
		"Look at the node's log for the file, repair the disk, and restart the node.", RetryLater,
	},
	{
		Overloaded, "overloaded", "The node has too much work under way.", nothingDone,
		"Try again after a pause.", RetryLater,
	},
	{
		Stopping, "stopping", "The node is stopping.", nothingDone, "Try another node, or wait until it is back.",
		RetryLater,
	},
	{
		StoreFailed, "store_failed", "The node's storage failed while the message was in flight.",
		"The message may or may not be in the queue.",
		"Repair the storage and read the queue, or send it again and expect a second copy.", RetryLater,
	},
	{
		StoreRefused, "store_refused", "The node's storage failed before the message was written.", notStored,
		"Look at the node's log for the file and repair the storage, then send it again.", RetryLater,
	},
	{
		NotReady, "not_ready", "The node cannot serve the request now: it lags or is busy, or the queue is not open yet.",
		nothingDone,
		"Try again later; for a queue, `weida describe queue NAME` shows the reason.", RetryLater,
	},
	{
		NoQuorum, "no_quorum", "The queue has no leader that could commit: too few of its replicas reach each other.",
		nothingDone,
		"Bring nodes back until more than half of the queue's replicas run, or all if they are recovering from a power " +
			"cut; `weida status` says which are missing. Queues that have their majority keep working.", RetryLater,
	},
	{
		LedElsewhere, "led_elsewhere", "Another node leads the queue.", "This node stored and changed nothing.",
		"Ask the node that the redirect names; the client library does so. With --single, this node forwards instead.",
		RetryOther,
	},
	{
		LeaderChanged, "leader_changed", "The queue's leadership moved while the message was in flight.",
		"A message that is indeterminate may or may not be in the queue; one that is refused is not.",
		"Send it again; without a producer id a second copy is possible. A consumer with a subscription id resumes.",
		RetryOther,
	},
	{
		ForwardBroken, "forward_broken", "The node that forwards the request has no connection to the queue's leader.",
		"A refused request was not done; an unanswered one may or may not have been.",
		"Try again; the client library does so. If it lasts, `weida status` names the node that is down. If none " +
			"is, check that a firewall admits UDP from the nodes' port to any port of another node. Without a " +
			"producer id a second copy is possible.", RetryLater,
	},
	{
		Uncommitted, "uncommitted", "Too few of the queue's replicas have the free space to store what its leader wrote.",
		"It is on the leader's disk but not committed. It commits when space is freed, or is lost with the leader.",
		"Free space on the nodes that `weida status` names as full. Sent again with its producer id and sequence, a " +
			"message has no second copy; without an id expect one.", RetryLater,
	},
	{
		StaleSettle, "stale_settle", "The settle does not name the message's current delivery.",
		"Nothing was changed: the message was settled before, or was offered again under a later attempt.",
		"Settle the latest delivery of the message.", RetryNever,
	},
	{
		Superseded, "superseded", "Another consumer attached with the same subscription.",
		"Unsettled messages went to the other consumer.", "Use a subscription of your own.", RetryFix,
	},
	{
		BodyDamaged, "body_damaged", "The message's body on disk is damaged.",
		"The body was not delivered as valid, and nothing was deleted; the queue continues with other messages. " +
			"A replicated queue repairs the body from another replica.",
		"In a replicated queue, release the message to receive the repaired body. With one replica, find the file in " +
			"the node's log and restore it from a copy, or reject the message.", RetryNever,
	},
	{
		TooManySubs, "too_many_subscriptions", "The queue has reached its limit of subscriptions.",
		"Nothing was changed.", "Use an existing subscription, or let an admin list them with `weida get subscriptions " +
			"QUEUE` and free the unused ones with `weida delete subscriptions QUEUE --idle TIME`.", RetryFix,
	},
	{
		QueueDeleted, "queue_deleted", "The queue was deleted.", "Its unsettled messages were deleted too.",
		"Use another queue, or create it again; it starts empty.", RetryFix,
	},
	{
		Unsubscribed, "unsubscribed", "The subscription or the reader was ended by an unsubscribe or by an admin.",
		"Its unsettled messages are delivered again.", "Subscribe or read again.", RetryFix,
	},
	{
		InExclusiveUse, "in_exclusive_use", "The queue has an exclusive consumer, or has consumers and one asked to be " +
			"exclusive.", "Nothing was changed.", "Try again when the other consumers have ended; `weida get subscriptions " +
			"QUEUE` lists them.", RetryFix,
	},
	{
		HistoryGap, "history_gap", "The history has a gap at the reader's position.",
		"The reader misses those messages, or has seen some that the queue has lost.",
		"Go on at the cursor that the detail names; if they were cut, raise spec.history or read faster.", RetryFix,
	},
	{
		ReaderConflict, "reader_conflict", "The named reader is in use elsewhere.", "Its stored position was not changed.",
		"Stop the other reader, or read again from the stored position.", RetryFix,
	},
	{
		ConnectionLost, "connection_lost", "The connection ended before the answer came.",
		"The message may or may not be in the queue.",
		"Send it again; without a producer id a second copy is possible.", RetryNow,
	},
	{
		Untrusted, "untrusted", "A redirect named a node whose key this client does not trust.",
		"Nothing was sent to it.",
		"If the node is one of yours, add its fingerprint to the nodes of the context.", RetryFix,
	},
	{
		Conflict, "conflict", "The resource changed since the version that was expected.", "Nothing was changed.",
		"Get the current resource, and repeat the request with its version.", RetryFix,
	},
	{
		AlreadyExists, "already_exists", "There is a resource of that kind and name.", "Nothing was changed.",
		"Use apply to change a queue, connector, client or an exchange's bindings, or use another name.", RetryFix,
	},
	{
		InvalidResource, "invalid_resource", "The resource is invalid, or this version does not support it.",
		"Nothing was changed.", "Correct the field that the detail names.", RetryFix,
	},
	{
		NoSuchResource, "no_such_resource", "There is no resource of that kind and name.", "Nothing was read or changed.",
		"List the resources; names are compared byte for byte.", RetryFix,
	},
	{
		BeingDeleted, "being_deleted", "The resource is being deleted and cannot be changed.", "Nothing was changed.",
		"Wait until it is gone, then create it again; it starts empty.", RetryLater,
	},
	{
		RegistryFull, "registry_full", "The limit of resources of that kind is reached.", "Nothing was changed.",
		"Delete one that is not used any more.", RetryFix,
	},
	{
		NotCommitted, "not_committed", "The change could not be committed.", "Nothing was changed.",
		"See the detail for the reason; existing queues keep working.", RetryLater,
	},
	{
		MutationIndeterminate, "mutation_indeterminate", "The answer to the change did not come in time.",
		"It may or may not have been made.", "Look at the resource; asking for the same again is safe with apply and delete.",
		RetryNow,
	},
	{
		BadRequest, "bad_request", "The HTTP request is invalid.", "Nothing was changed.",
		"Correct what the detail names.", RetryFix,
	},
	{
		WatchCompacted, "watch_compacted", "The changes after that version are no longer kept.", "Nothing was changed.",
		"List the resources again, and watch from the list's resourceVersion.", RetryFix,
	},
	{
		ChangePending, "change_pending", "A membership change is in progress.", "Nothing was changed.",
		"Try again when the current voters are the committed ones: `weida quorum describe` shows both.", RetryLater,
	},
	{
		Unsafe, "unsafe", "The change is not safe in the cluster's present state.",
		"Nothing was changed.", "Check `weida status` before you try again.", RetryLater,
	},
	{
		NoGroup, "no_group", "The queue has one replica: an owner, and no consensus group.", "Nothing was changed.",
		"Look at it with `weida describe queue NAME`; give it 3 replicas if it is to have a group.", RetryFix,
	},
	{
		NotLeader, "not_leader", "This node does not lead the group.", "Nothing was changed.",
		"Ask the leader if the detail names one; otherwise `weida status` shows why there is none.", RetryOther,
	},
	{
		MessagesDisabled, "messages_disabled", "This port does not serve messages.", "Nothing was read or changed.",
		"Use the TLS port with a key or a token, or enable messages on the loopback port in the node file.", RetryFix,
	},
	{
		SlowRequest, "slow_request", "The request arrived too slowly.", nothingDone,
		"Send it again, without pauses.", RetryNow,
	},
	{
		MessageUnavailable, "message_unavailable", "A selected message cannot be removed or moved.",
		"The request has changed nothing.", "Look at the queue with `weida peek`.", RetryFix,
	},
	{
		OverQuota, "over_quota", "A quota has no room for another queue, exchange or binding.", "Nothing was changed.",
		"`weida get quotas` shows what is in use.", RetryFix,
	},
	{
		NeedsConsent, "needs_consent", "The change would destroy or weaken something.", "Nothing was changed.",
		"If that is meant, repeat it with --yes, or with yes=1 in the admin API.", RetryFix,
	},
}
