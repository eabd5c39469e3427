// Package feature names the cluster version that each feature needs. A node uses a feature only once the cluster has
// reached that version, because an older node could not read its commands, snapshots or frames. A node serves only
// from version 12 on, so only decoders and the replay of old logs use the lower numbers. Package control names the
// features of the versions up to 7.
package feature

const (
	// RoutedDeadLetters lets a dead letter reach any number of queues.
	RoutedDeadLetters = 8
	// OtherSetters lets a dead-letter route or a connector outlast the client that set it, if others have applied it too.
	OtherSetters = 8
	// UntracedRepeats lets a repeat of a key or a sequence have other trace headers than the first publish.
	UntracedRepeats = 8
	// LongTimes lets a time to live, a delay or an expiry exceed one year.
	LongTimes = 8
	// OmitDeliveryCount lets a queue leave x-delivery-count out of its AMQP deliveries.
	OmitDeliveryCount = 8
	// MaxLength lets a queue drop its oldest messages.
	MaxLength = 8
	// RaisedLimits gives a queue more subscriptions, more open deliveries and more priorities.
	RaisedLimits = 8
	// ExclusiveConsumers lets a consumer keep all others from its queue.
	ExclusiveConsumers = 8
	// RoutingOptions are headers exchanges, internal and alternate exchanges, and further routing keys.
	RoutingOptions = 8
	// IgnoredArguments lets a spec record the AMQP arguments that have no effect.
	IgnoredArguments = 8
	// TemporaryQueuesLimit keeps a part of the registry free of temporary queues.
	TemporaryQueuesLimit = 8
	// Placement lets the registry hold the zones of nodes, repairs and rebalances.
	Placement = 8
	// ChosenLeaders lets a leadership stay where an operator has transferred it.
	ChosenLeaders = 9
	// AbandonedPromotions lets the control group take back a change of its voters that cannot be completed.
	AbandonedPromotions = 9
	// HandlerErrors lets a release or a reject carry the error of the handler.
	HandlerErrors = 8
	// MessageGroups lets a queue keep the order of each group of its messages, and give the groups turns.
	MessageGroups = 8

	// DeleteOnCancel lets an auto-delete queue end as soon as its last consumer has left in order.
	DeleteOnCancel = 9
	// TypedBindings lets a binding have the types of its AMQP arguments, in an exchange of any type.
	TypedBindings = 9

	// RestoredClusters lets a cluster replace a lost one, with the same keys and another id.
	RestoredClusters = 9
	// AssumedTime lets a Tick say how much of its time only a wall clock has supplied.
	AssumedTime = 9
	// PacedConsumers lets a consumer limit the bytes that are sent ahead, and name its priority and its owner.
	PacedConsumers = 9
	// ParkedMoves lets a queue set a move aside whose target does not answer.
	ParkedMoves = 9
	// PublishInOrder lets a producer have its later messages refused after a refusal.
	PublishInOrder = 9
	// RestoredCopies lets a restored dead message name the targets that have it already.
	RestoredCopies = 9
	// DeathOrder lets a queue move its dead messages in the order of their deaths, and not of their offsets.
	DeathOrder = 9
	// RejectPublish lets a queue refuse new messages at its maximum length.
	RejectPublish = 9
	// ZeroLimits lets a maximum length or a time to live be 0.
	ZeroLimits = 9
	// PriorityLevels lets a queue have fewer than all priorities.
	PriorityLevels = 9
	// UnroutableDrops lets a queue drop a message that is dead for its maximum length and that no binding matches.
	UnroutableDrops = 9
	// AcceptedArguments lets a spec name AMQP arguments that a declare may state although the queue has other values.
	AcceptedArguments = 9
	// PollsInSettles lets each settle of a lease name its poll, so that a receipt of other data settles nothing.
	PollsInSettles = 9
	// DefaultHostPattern lets a permission cover the default virtual host and no other.
	DefaultHostPattern = 9
	// QueueDefaults lets the registry hold defaults for queues, and lets a queue take them.
	QueueDefaults = 9
	// History lets a queue keep its messages for readers, and be a stream.
	History = 9
	// Levers lets an operator pause a queue, close a consumer or a connection, and search, remove or move messages.
	Levers = 9
	// ExchangeHosts lets an exchange record the virtual host of its declare.
	ExchangeHosts = 9

	// KeptDefaultRoutes lets a queue take a dead-letter queue from defaults although that has fewer replicas.
	KeptDefaultRoutes = 10
	// StreamDefaults lets defaults have values for streams.
	StreamDefaults = 10
	// HistoryOrigins lets a restored history record the queue that was backed up.
	HistoryOrigins = 10
	// MarkedReturns lets a move or a redrive mark the dead letters that return to a queue with a history.
	MarkedReturns = 10
	// Quotas lets the registry hold quotas, and lets nodes ask each other for the sizes of their queues.
	Quotas = 10
	// Issuers lets the registry hold issuers, and lets a node store their keys. An older build would quarantine that file.
	Issuers = 10
	// KeylessClients lets a client have no key.
	KeylessClients = 10
	// Passwords lets a client have passwords.
	Passwords = 10
	// TokenEnds lets a token expire.
	TokenEnds = 10
	// ClientLimits lets a client have limits on its connections, its consumers and its rates.
	ClientLimits = 10

	// IssuerSettings lets an issuer have the settings that some providers need beyond those of the standard.
	IssuerSettings = 11
	// CopyNotes lets the control log name the exclusive queues that may lack a confirmed copy.
	CopyNotes = 11
	// SparedDeliveries lets a leader take back the deliveries of any consumer without using an attempt. It lets the
	// subscription of basic.get name its owner, and lets a consumer send FINISH.
	SparedDeliveries = 11
	// AbsentNodes lets a new queue or binding take the place in a quota of an exclusive queue whose node is unreachable.
	AbsentNodes = 11
	// DelayedExchanges lets an exchange delay a message, and lets a queue hold such a message apart until it is due.
	DelayedExchanges = 11
	// DelayedRetries lets a queue delay a returned message as RabbitMQ's quorum queues do.
	DelayedRetries = 11
	// HashExchanges lets an exchange choose one target by a hash.
	HashExchanges = 11
	// DeclaredArguments lets a queue or an exchange record the arguments that RabbitMQ's management API was given.
	DeclaredArguments = 11
	// Definitions lets the registry hold the virtual hosts, permissions and policies of RabbitMQ's management API.
	Definitions = 11

	// ClosedReplicas lets a node close the replicas of idle queues, and compare their summaries with the other nodes.
	ClosedReplicas = 12
	// ComputedPolicies lets the registry compute what RabbitMQ's policies do, and lets their time to live spare the
	// messages that are present.
	ComputedPolicies = 12
	// BindsByPublish lets a user of RabbitMQ bind what its permission write covers.
	BindsByPublish = 12
	// DelayQueues lets a delayed exchange keep its messages in a queue of its own, and route them when they are due.
	DelayQueues = 12
	// OwedMessages lets a queue record the targets for which a dead message still waits.
	OwedMessages = 12
	// OwnerlessQueues lets the registry name the auto-delete queues that have lost their last consumer.
	OwnerlessQueues = 12
	// HandOver lets such a queue pass the messages that a hash has given it to the queues that have their keys now.
	HandOver = 12
	// LeasedAgain lets a queue recognize the repeated settle of a poll that has got a message again after a close.
	LeasedAgain = 12
	// ManyQueues raises the limits on the queues, exchanges and bindings of a cluster.
	ManyQueues = 12
	// BriefReports lets a node leave out the dormant replicas and the sizes that the asking node knows already.
	BriefReports = 12
	// EmptyQueues lets a node ask the others which of their replicas are dormant and empty.
	EmptyQueues = 12

	// WantedReplicas lets a new queue have a replica on a joining node, and lets a queue grow with its cluster.
	WantedReplicas = 13
	// TTLByPublish lets a message keep the time to live of its publish, whatever the policies have been since.
	TTLByPublish = 13
	// ConditionalEnds lets a queue's log decide whether it is empty or unused for a deletion.
	ConditionalEnds = 13
	// Tunnels lets two nodes that cannot reach each other connect through a third.
	Tunnels = 13
	// ExitNotices lets a node tell its peers why it exits.
	ExitNotices = 13
	// PlacementKeys lets a policy have the keys member-placement-tag and consumer-disconnected-timeout.
	PlacementKeys = 13
	// CountedQueues lets a node tell how many queues each point of its charts covers.
	CountedQueues = 13
	// RoutedDelays lets a delayed message of AMQP record that it had no route to a lasting queue at its publish.
	RoutedDelays = 13
	// Pools lets many queues share one group.
	Pools = 13
)

// Revocations lets the registry record the secrets that were revoked.
const Revocations = 12

// LongTimeMaxMS is the longest time that LongTimes allows, in milliseconds. It is ten years, as in RabbitMQ.
const LongTimeMaxMS = 10 * 365 * 24 * 60 * 60 * 1000
