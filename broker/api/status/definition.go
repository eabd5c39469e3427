package status

import "weida/broker/control"

// Definition is a Definition as the API returns it.
type Definition struct {
	control.Definition
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
}
