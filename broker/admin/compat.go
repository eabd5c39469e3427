package admin

import (
	"time"

	"weida/broker/client"
	"weida/broker/internal/access"
	"weida/broker/internal/httpmsg"
	"weida/internal/admin/pubresult"
	"weida/internal/admin/status"
	"weida/raftstore"
)

// The types of requests and responses. Package weida/internal/admin/status declares and documents them.
type (
	Change            = status.Change
	Changes           = status.Changes
	Client            = status.Client
	Cluster           = status.Cluster
	ClusterStatus     = status.ClusterStatus
	ClusterVersion    = status.ClusterVersion
	Connector         = status.Connector
	ConnectorActivity = status.ConnectorActivity
	ConsensusSettings = status.ConsensusSettings
	Counters          = status.Counters
	DataLoss          = status.DataLoss
	Disk              = status.Disk
	Divergence        = status.Divergence
	EndRequest        = status.EndRequest
	EndResponse       = status.EndResponse
	ErrorBody         = status.ErrorBody
	EventType         = status.EventType
	Facts             = status.Facts
	Failure           = status.Failure
	Finding           = status.Finding
	Follower          = status.Follower
	Gone              = status.Gone
	Group             = status.Group
	GroupDamage       = status.GroupDamage
	GroupHealth       = status.GroupHealth
	GroupQuorum       = status.GroupQuorum
	GroupState        = status.GroupState
	Health            = status.Health
	HealthBody        = status.HealthBody
	Histogram         = status.Histogram
	JoinSettings      = status.JoinSettings
	KafkaCounters     = status.KafkaCounters
	KafkaListener     = status.KafkaListener
	LatencyList       = status.LatencyList
	LinkCounters      = status.LinkCounters
	Live              = status.Live
	Load              = status.Load
	LossEvent         = status.LossEvent
	Member            = status.Member
	MemberAddress     = status.MemberAddress
	MemberList        = status.MemberList
	MemberLive        = status.MemberLive
	NodeAnswer        = status.NodeAnswer
	NodeLatency       = status.NodeLatency
	Notice            = status.Notice
	Overview          = status.Overview
	OverviewProblem   = status.OverviewProblem
	Problem           = status.Problem
	Producer          = status.Producer
	ProducerList      = status.ProducerList
	Queue             = status.Queue
	QueueOverview     = status.QueueOverview
	QueueRow          = status.QueueRow
	QueueStatus       = status.QueueStatus
	QuorumInfo        = status.QuorumInfo
	QuorumListener    = status.QuorumListener
	QuorumNode        = status.QuorumNode
	QuorumRequest     = status.QuorumRequest
	QuorumResponse    = status.QuorumResponse
	Rates             = status.Rates
	RecoverReplica    = status.RecoverReplica
	RecoverRequest    = status.RecoverRequest
	RecoverResponse   = status.RecoverResponse
	Recovering        = status.Recovering
	Redrive           = status.Redrive
	RedriveResponse   = status.RedriveResponse
	Registry          = status.Registry
	ReplaceRequest    = status.ReplaceRequest
	Replica           = status.Replica
	ReplicaRow        = status.ReplicaRow
	ReplicaState      = status.ReplicaState
	Replication       = status.Replication
	Role              = status.Role
	ScrubCounters     = status.ScrubCounters
	Status            = status.Status
	Subscription      = status.Subscription
	SubscriptionList  = status.SubscriptionList
	Sums              = status.Sums
	Survey            = status.Survey
	SurveyedGroup     = status.SurveyedGroup
	SurveyedNode      = status.SurveyedNode
	Tail              = status.Tail
	TermStart         = status.TermStart
	TransferRequest   = status.TransferRequest
	TransferResponse  = status.TransferResponse
	TrustedKey        = status.TrustedKey
	UserKind          = status.UserKind
	UsersPage         = status.UsersPage
	Verdict           = status.Verdict
	Version           = status.Version
	VersionHold       = status.VersionHold
)

// The types of the message routes, from package weida/broker/internal/httpmsg.
type (
	BatchMessage     = httpmsg.BatchMessage
	BatchRequest     = httpmsg.BatchRequest
	BatchResults     = httpmsg.BatchResults
	Evidence         = pubresult.Evidence
	Message          = httpmsg.Message
	PeekedMessages   = httpmsg.PeekedMessages
	PublishResult    = pubresult.PublishResult
	ReceivedMessages = httpmsg.ReceivedMessages
	SettleRequest    = httpmsg.SettleRequest
	SettleResult     = httpmsg.SettleResult
	SettleResults    = httpmsg.SettleResults
	Settlement       = httpmsg.Settlement
)

// Keys finds the holder of a key, for Ports.API.
type Keys = access.Keys

// The constants of package status.
const (
	Added                = status.Added
	Changing             = status.Changing
	CheckCanStop         = status.CheckCanStop
	CheckLeaderless      = status.CheckLeaderless
	CheckUnderReplicated = status.CheckUnderReplicated
	ControlName          = status.ControlName
	Degraded             = status.Degraded
	Deleted              = status.Deleted
	Ended                = status.Ended
	Healthy              = status.Healthy
	HeardMaxMS           = status.HeardMaxMS
	ListenerName         = status.ListenerName
	LossOfAll            = status.LossOfAll
	Modified             = status.Modified
	NotServed            = status.NotServed
	Producers            = status.Producers
	Progress             = status.Progress
	QuorumVersion        = status.QuorumVersion
	ReasonDataLoss       = status.ReasonDataLoss
	ReasonDeadLetters    = status.ReasonDeadLetters
	ReasonDiverged       = status.ReasonDiverged
	RoleCandidate        = status.RoleCandidate
	RoleFollower         = status.RoleFollower
	RoleLeader           = status.RoleLeader
	RoleLearner          = status.RoleLearner
	RoleOwner            = status.RoleOwner
	Subscriptions        = status.Subscriptions
	Unavailable          = status.Unavailable
	Unknown              = status.Unknown
	UsersPageMax         = status.UsersPageMax
)

// QueueGroup returns the name of a queue's group.
func QueueGroup(name string) string { return status.QueueGroup(name) }

// GroupOf converts a group's status to its API form. queue is "" for the control group; tick is the duration of a Raft
// tick.
func GroupOf(s raftstore.Status, queue string, tick time.Duration) Group {
	return status.GroupOf(s, queue, tick)
}

// DiskOf converts a disk's status to its API form.
func DiskOf(s raftstore.DiskStatus) Disk { return status.DiskOf(s) }

// LossAfter says what the recovery of a queue from one replica may lose.
func LossAfter(nextOffset, discarded uint64) string { return status.LossAfter(nextOffset, discarded) }

// NextPage returns the Next of a list whose next page begins with id.
func NextPage(id string) string { return status.NextPage(id) }

// PublishResultOf returns the JSON form of a result.
func PublishResultOf(queue string, res client.Result) PublishResult {
	return pubresult.PublishResultOf(queue, res)
}
