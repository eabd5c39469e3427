package checker

// Rule identifies one guarantee that a history is checked against.
type Rule string

// The rules for every history.
const (
	// Form requires a well-formed history. A violation is a bug in the rig that recorded it.
	Form Rule = "form"
	// Phantom requires that every delivered or stored message was published to that queue, byte for byte.
	Phantom Rule = "Q1"
	// Loss requires that a message that was confirmed or shown stays until it is removed, unless later faults exceed
	// what its evidence covers.
	Loss Rule = "Q2"
	// Silence requires that a permitted loss of a replicated message or settle is reported. So must be the loss of a
	// message of a written queue with one replica.
	Silence Rule = "Q2b"
	// Alarms requires that a data-loss event follows a power cut of a majority, and that its offset is not too low.
	Alarms Rule = "Q2c"
	// Offsets requires that an offset and term name the same message in every answer, delivery, audit and dump.
	Offsets Rule = "Q3"
	// Agreement requires that replicas hold the same entries and that idle replicas hold all of them.
	Agreement Rule = "Q4"
	// Order requires that a producer's messages that were sent once are stored in order, and that a gapless stream
	// skips none. It does not cover the copies that an exchange makes.
	Order Rule = "Q5"
	// DeliveryOrder requires that the first deliveries of each priority within a session have ascending offsets,
	// except those with a delay, and those that another subscription may have withdrawn.
	DeliveryOrder Rule = "Q5b"
	// Duplicates requires that each sequence of a producer id, and each idempotency key, is stored once.
	Duplicates Rule = "Q6"
	// Copies requires that a message without a producer id has at most one copy per send that was not refused.
	Copies Rule = "Q6b"
	// Attempts requires that the deliveries of a message have distinct attempts from 1, and that its count never falls.
	Attempts Rule = "Q6c"
	// Sequences requires that a producer's next sequence is above all stored ones and at most one above all sent ones.
	Sequences Rule = "Q6d"
	// Settles requires that a message does not return after a confirmed settle or after an audit found it gone.
	Settles Rule = "Q7"
	// OneHolder requires that at most one attempt removes a message.
	OneHolder Rule = "Q7b"
	// Purges requires that no more messages survive a purge than it reported as left.
	Purges Rule = "Q7c"
	// Held requires that the outcome of a publish matches its evidence, and that as many disks hold the message as the
	// evidence says.
	Held Rule = "Q8b"
	// Refusals requires that a message is not stored if every send of it was refused.
	Refusals Rule = "Q9"
	// Liveness requires that after the faults every queue stores and delivers again and the cluster reports no problem.
	Liveness Rule = "Q10"
	// Counts requires that a queue's counters match the messages that entered and left it.
	Counts Rule = "Q11"
	// Linear requires that creations, deletions, publishes, deliveries and settles are linearizable.
	Linear Rule = "Q12"
)

// The rules that Options.SingleNode adds.
const (
	// Limit requires that a queue enforces its limits and refuses nothing that is within them.
	Limit Rule = "Q13"
	// Errors requires that every error a client gets has a cause in the history.
	Errors Rule = "Q14"
	// Registry requires that a resource changes only as requested and that its version and generation never fall.
	Registry Rule = "Q15"
)

// The rules for a history with an exchange. The other rules apply to each copy of its messages.
const (
	// Routing requires that a message has a copy for every queue that was bound throughout its send, and none in a queue
	// that was not bound. Its outcome and its evidence must follow from those of its copies.
	Routing Rule = "Q16"
	// Completion requires that after the faults a retry completes every partial or indeterminate message.
	Completion Rule = "Q17"
)

// rules lists all rules in the order of the report's table.
var rules = []struct {
	Rule
	summary  string
	optional bool // it needs events that not every rig records, and has no row if it was never checked
}{
	{Form, "the history is well formed", false},
	{Phantom, "no message is invented or changed", false},
	{Loss, "no confirmed message is lost", false},
	{Silence, "every permitted loss is reported", false},
	{Alarms, "every data-loss event has a cause", true},
	{Offsets, "an offset names one message", false},
	{Agreement, "replicas agree", false},
	{Order, "a producer's order is kept", false},
	{DeliveryOrder, "first deliveries are in order", false},
	{Duplicates, "a sequence or a key is stored once", false},
	{Copies, "at most one copy per send", false},
	{Attempts, "every delivery has a new attempt", false},
	{Sequences, "a producer's sequence is remembered", true},
	{Settles, "a settled message does not return", false},
	{OneHolder, "one attempt removes a message", false},
	{Purges, "a purge removes what it reports", true},
	{Held, "disks hold what the evidence says", false},
	{Refusals, "a refused message is not stored", false},
	{Liveness, "service resumes after the faults", false},
	{Counts, "the queue's counters are right", false},
	{Linear, "operations are linearizable", false},
	{Limit, "limits are enforced exactly", true},
	{Errors, "every error has a cause", true},
	{Registry, "resources change only as requested", true},
	{Routing, "copies go to the bound queues", true},
	{Completion, "a retry adds the missing copies", true},
}
