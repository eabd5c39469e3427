package status

import "weida/broker/control"

// QueueDefaults is a QueueDefaults as the API returns it.
type QueueDefaults struct {
	control.QueueDefaults
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
	// Warnings, in the response to a change, say what cannot take effect for now.
	Warnings []string `json:"warnings,omitempty"`
}

// OutdatedQueues is the response of GET /v1/outdated-queues.
type OutdatedQueues struct {
	Items []control.OutdatedQueue `json:"items"`
}
