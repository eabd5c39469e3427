package driver

// SpecError says that a field of a spec is invalid. For an unknown policy key, Why begins with "is unknown;" or "has
// the unknown key" and ends with the driver's keys. The connector appends the shared keys.
type SpecError struct {
	Field string // such as spec.policy.topic
	Why   string // continues a sentence that begins with Field, and says what to write
}

func (e *SpecError) Error() string { return e.Field + " " + e.Why }

// UnfitError says that the receiving side can never take one message, although it takes others.
type UnfitError struct{ Err error }

func (e *UnfitError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *UnfitError) Unwrap() error { return e.Err }

// Reason is the cause of a failure in one word, as a connector's condition shows it.
type Reason string

// The reasons.
const (
	Unreachable       Reason = "RemoteUnreachable"
	CredentialsWrong  Reason = "CredentialsRefused"
	PermissionMissing Reason = "RemotePermissionDenied"
	NotFound          Reason = "RemoteNotFound"
	Unroutable        Reason = "Unroutable"
	Refused           Reason = "RemoteRefused"
	// PositionLost means that the other broker has removed or replaced messages that the source has not read.
	PositionLost Reason = "PositionLost"
)

// Error is a failure whose cause the driver knows.
type Error struct {
	Reason Reason
	// Advice says what to do. It contains nothing that changes between attempts, such as a port of this side.
	Advice string
	Err    error
	// Final says that every further attempt of this Remote would fail in the same way. The connector makes none.
	Final bool
}

func (e *Error) Error() string { return e.Err.Error() + "; " + e.Advice }

// Unwrap returns the client library's error.
func (e *Error) Unwrap() error { return e.Err }

// The losses that a Guarantee can name.
const (
	// LossDuplicates means that a failure can repeat a message.
	LossDuplicates = "duplicates"
	// LossPowerCut means that a power cut on the receiving side can lose confirmed messages.
	LossPowerCut = "power-cut"
	// LossRestart means that a restart of the other broker can lose confirmed messages.
	LossRestart = "restart"
	// LossUncleanElection means that a Kafka replica that lacks confirmed messages may become leader.
	LossUncleanElection = "unclean-election"
	// LossCompaction means that Kafka may remove a record before a source reads it, because a later one has its key.
	// For JetStream it covers each removal of an unread message.
	LossCompaction = "compaction"
)
