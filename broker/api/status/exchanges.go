package status

import "weida/broker/control"

// Exchange is an exchange as the API returns it.
type Exchange struct {
	control.Exchange
	// Live is the state of the queue of a delayed exchange. Its delayed messages are not due yet, its dead ones wait for
	// a target, and its dropped ones had no route. It is nil if no node answers for that queue.
	Live    *Live `json:"live,omitempty"`
	Changed *bool `json:"changed,omitempty"` // of a mutation's answer
	DryRun  *bool `json:"dryRun,omitempty"`  // set in the response to a dry run
	// Warnings, of a mutation's answer, say which messages and bindings it loses.
	Warnings []string `json:"warnings,omitempty"`
}

// BindingStatus is a binding as the API lists it. Without the role admin or viewer, a caller finds only its own name in
// CreatedBy.
type BindingStatus struct {
	Source string `json:"source"` // the exchange that it leads from
	control.Binding
	Routes bool   `json:"routes"`
	Why    string `json:"why,omitempty"` // it does not route
}

// BindingsPageMax is the most bindings in one response.
const BindingsPageMax = 2000

// BindingList is one page of bindings. It has only those whose two ends the caller may see.
type BindingList struct {
	ResourceVersion uint64          `json:"resourceVersion"` // of the registry
	Items           []BindingStatus `json:"items"`
	Next            string          `json:"next,omitempty"` // the parameter after of the next page; "" on the last
}

// BindRequest is the body of a bind or an unbind. An unbind ignores creators.
type BindRequest struct {
	Bindings []control.Binding `json:"bindings"`
	// Restore gives each binding the creators in its CreatedBy, or none, instead of the caller. It needs the role admin.
	Restore bool `json:"restore,omitempty"`
}

// BindResponse says what a bind or an unbind has done, or what a dry run would do.
type BindResponse struct {
	Changed         bool     `json:"changed"`
	Count           int      `json:"count"`           // bindings that were added, removed or given another creator
	ResourceVersion uint64   `json:"resourceVersion"` // of the exchange
	DryRun          bool     `json:"dryRun"`
	Warnings        []string `json:"warnings,omitempty"` // what goes with the bindings of an unbind
}

// RouteResponse says where a message with a routing key would go.
type RouteResponse struct {
	Exchange string   `json:"exchange"`
	Key      string   `json:"key"`
	Queues   []string `json:"queues"` // that the key reaches and the caller may see, sorted
	// Routable says that the key reaches at least one queue, seen or not.
	Routable bool `json:"routable"`
	// TooManyTargets is set only by a node of 0.8.0, for more than 1,024 queues. Queues is then empty.
	TooManyTargets bool `json:"tooManyTargets"`
}

// KeyWindowRequest is the body of POST /v1/exchanges/NAME/key-window.
type KeyWindowRequest struct {
	RoutingKeys []string `json:"routingKeys"`
}

// KeyWindow is the shortest time for which any queue that the routing keys reach remembers an idempotency key.
type KeyWindow struct {
	Seconds *float64 `json:"seconds"`        // nil if they reach no queue
	Keys    uint64   `json:"keys,omitempty"` // the fewest keys that one of those queues remembers
}
