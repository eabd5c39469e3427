package status

import (
	"encoding/json"

	"weida/broker/control"
)

// Harm is one way in which a change destroys or weakens something.
type Harm struct {
	Kind HarmKind `json:"kind"`
	Text string   `json:"text"` // a sentence about the resource, without its name
	// Of names the queue or the exchange of a HarmPolicy, as in queue/orders. An input that has it needs no consent.
	Of string `json:"of,omitempty"`
}

// HarmKind says what a Harm costs.
type HarmKind string

// The kinds of harms.
const (
	HarmMessages HarmKind = "messages" // messages leave their queue
	HarmHistory  HarmKind = "history"  // a spec keeps less history
	HarmCopies   HarmKind = "copies"   // messages have fewer replicas or less durability
	HarmOrder    HarmKind = "order"    // messages can be overtaken or repeated
	HarmRoute    HarmKind = "route"    // messages no longer reach a queue
	HarmSecret   HarmKind = "secret"   // a revoked login works again
	HarmPolicy   HarmKind = "policy"   // a policy limits or reroutes the later messages of a queue or an exchange
)

// Review is the answer to a change with review=1.
type Review struct {
	Harms []Harm `json:"harms"`
}

// Manifests is the body of POST /v1/review.
type Manifests struct {
	Items []json.RawMessage `json:"items"` // each as for an apply, with its kind and its name
}

// Reviews has a Review for each of Manifests.
type Reviews struct {
	Items []Review `json:"items"`
}

// Revocations are secrets that no longer work, the oldest first.
type Revocations struct {
	Items []control.Revocation `json:"items"`
}

// Remembered is the answer to POST /v1/revocations.
type Remembered struct {
	Changed bool `json:"changed"`
	DryRun  bool `json:"dryRun,omitempty"`
}
