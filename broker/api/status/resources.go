package status

import "weida/broker/control"

// Queue is a queue as the API returns it: the committed resource and its live state.
type Queue struct {
	control.Queue
	Status  QueueStatus `json:"status"`
	Live    *Live       `json:"live"`              // nil: this node does not serve it
	Changed *bool       `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool       `json:"dryRun,omitempty"`  // set in the response to a dry run
	// Warnings, in the response to a change, say why the spec cannot take effect for now, or what it makes weaker.
	Warnings []string `json:"warnings,omitempty"`
}

// QueueStatus is a queue's stored status and its current leader.
type QueueStatus struct {
	control.Status
	Leader string `json:"leader"` // name of the node that leads or owns it, "" if it is not known
	// UntakenDefaults, in the response to a GET of one queue, says why it lacks values of the defaults that match it.
	UntakenDefaults *control.TakenDefaults `json:"untakenDefaults,omitempty"`
}

// Connector is a connector as the API returns it.
type Connector struct {
	control.Connector
	Live    *Live `json:"live"`              // nil: this node does not serve it
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
	// Activity is nil unless the connector's node answers and has started it. It is always nil for a file connector,
	// because earlier releases of the command line refuse to apply a resource with this field.
	Activity *ConnectorActivity `json:"activity,omitempty"`
}

// ConnectorActivity is the live state of a connector, as its node reports it. None of it is in the control log. The
// counters start at zero when the node starts the connector, which it also does after a change of the spec.
type ConnectorActivity struct {
	UID  uint64 `json:"uid"`
	Name string `json:"name"`
	Node string `json:"node"` // name of the node that runs it
	// Phase is current, whereas the resource's status keeps Degraded for a while after repeated errors.
	Phase   control.Phase `json:"phase"`
	Reason  string        `json:"reason"`  // of the error that has stopped it, or ""
	Message string        `json:"message"` // what happened and what to do, or ""

	// Evidence, Losses and Basis are what the connector last found out about the other broker. They are empty before the
	// first connection.
	Evidence string   `json:"evidence"` // what a sink's confirmation certifies, or what a source asks of the queue
	Losses   []string `json:"losses"`   // the values that spec.loss must contain
	Basis    string   `json:"basis"`    // what was found out or assumed

	Messages   uint64 `json:"messages"`   // moved
	Bytes      uint64 `json:"bytes"`      // of their bodies; 0 for a file
	Rejected   uint64 `json:"rejected"`   // the receiving side can never take them
	Duplicates uint64 `json:"duplicates"` // delivered again, and not stored again
	Attempts   uint64 `json:"attempts"`   // the first attempt and the retries
}

func (a *ConnectorActivity) failing() bool { return a.Reason != "" }

// Client is a client as the API returns it.
type Client struct {
	control.Client
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
	// Warnings, in the response to a change, name the bindings, dead letters and connectors that it stops.
	Warnings []string `json:"warnings,omitempty"`
}

// Member is a node as the API returns it: its committed record and its live state.
type Member struct {
	control.Node
	Live    *MemberLive `json:"live"`              // nil: not known
	Changed *bool       `json:"changed,omitempty"` // of a change's answer
	DryRun  *bool       `json:"dryRun,omitempty"`  // set in the response to a dry run
}

// MemberLive is the live state of a node.
type MemberLive struct {
	Reached  bool   `json:"reached"`  // it answered
	Why      string `json:"why"`      // why it did not answer, or ""
	Replicas int    `json:"replicas"` // of queues, open or not
	Leads    int    `json:"leads"`    // groups that it leads or owns
	Disk     *Disk  `json:"disk"`     // nil: not known
	// Dormant counts its replicas that are closed until they are needed.
	Dormant int `json:"dormant,omitempty"`
	// Unopened counts the logs that it has yet to open after its start.
	Unopened int `json:"unopened,omitempty"`
	// Build is left out if the node did not answer.
	Build Version `json:"build,omitzero"`
	// Memory and Process are left out if the node did not answer, or its release does not report them.
	Memory  Memory  `json:"memory,omitzero"`
	Process Process `json:"process,omitzero"`
}

// Trouble returns what is wrong with the node's disk and what to do. It returns "" if the node did not answer.
func (m *Member) Trouble() (what, remedy string) {
	if m.Live == nil || !m.Live.Reached {
		return "", ""
	}
	return m.Live.Disk.problem()
}

// Gone is the answer to a deletion that left nothing.
type Gone struct {
	Kind     control.Kind     `json:"kind"`
	Metadata control.Metadata `json:"metadata"`
	Changed  bool             `json:"changed"`
	DryRun   *bool            `json:"dryRun,omitempty"`
}

// Revoked is the answer to a deletion that leaves nothing to show.
type Revoked struct {
	Gone
	Warnings []string `json:"warnings,omitempty"` // what has gone with the resource
}
